#!/usr/bin/env bash
# Holds the package to what a user of Debian expects, in a root of its own: test/deb.sh DEB NEWER_DEB. Lintian finds no error;
# installing enables and starts nothing; an upgrade keeps what was edited; a purge leaves nothing behind.
set -euo pipefail
deb=$(realpath "$1") newer=$(realpath "$2")
for tool in mmdebstrap lintian; do
	command -v "$tool" >/dev/null || { echo "test/deb.sh needs $tool: apt-get install --no-install-recommends $tool" >&2; exit 1; }
done
lintian --allow-root --fail-on error "$deb"
# Since Debian 13 a package may have nothing in /lib, which is a link there.
! dpkg-deb -c "$deb" | grep ' \./lib/' || { echo "deb: the package has files in /lib" >&2; exit 1; }

root=$(mktemp -d)
cleanup() { rm -rf --one-file-system "$root"; }
trap cleanup EXIT
trap 'exit 130' INT TERM
sources=()
for file in /etc/apt/sources.list /etc/apt/sources.list.d/debian.sources; do [ -s "$file" ] && sources+=("$file"); done
fail() { echo "deb: $*" >&2; exit 1; }
within() { env -i PATH=/fake:/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive chroot "$root" "$@"; }
installed() { within dpkg-query -W -f '${Version}' keepone; }
# What dpkg knows of and what the package's scripts made, apart from dpkg's own books.
files() { (cd "$root" && find . -xdev \( -path ./var/lib/dpkg -o -path ./var/log -o -path ./var/cache -o -path ./tmp \) -prune -o -print | sort); }
enabled() { find "$root/etc/systemd/system" -name 'keepone*'; }

# Its dependencies come from Debian, as apt resolves them.
mkdir "$root/packages"
cp "$deb" "$newer" "$root/packages/"
depends=$(dpkg-deb -f "$deb" Depends | sed -E 's/ \([^)]*\)//g; s/ \| [^,]*//g; s/, /,/g')
mmdebstrap --quiet --variant=apt --mode=root --skip=check/empty --include="$depends,systemd,systemd-sysv" \
	--aptopt='Apt::Install-Recommends "false"' --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/locale/*' \
	"$(. /etc/os-release; echo "$VERSION_CODENAME")" "$root" "${sources[@]}"
before=$(files)

# The first version comes from a signed repository, as on a node.
mkdir "$root/new"
cp "$deb" "$root/new/"
PACKAGES=$root/new XDG_DATA_HOME=$root/key packaging/apt/repo.sh "$root/repository" file:/repository '' "$(dpkg-deb -f "$deb" Version)" >/dev/null
cp "$root/repository/stable.sources" "$root/etc/apt/sources.list.d/keepone.sources"
from=(-o Dir::Etc::sourcelist=sources.list.d/keepone.sources -o Dir::Etc::sourceparts=-)
said=$(within apt-get "${from[@]}" update 2>&1) && ! grep -E '^[WE]:' <<<"$said" || fail "apt does not accept the repository: $said"
within apt-get "${from[@]}" install -q -y --no-install-recommends keepone >/dev/null 2>&1 || fail "apt can't install keepone from the repository"
rm -rf "$root"/{new,repository,key,etc/apt/sources.list.d/keepone.sources} "$root"/var/lib/apt/lists/{_repository*,auxfiles}
for path in usr/sbin/{keeponed,keepone,keepone-guard,keepone-web,keepone-notify,keepone-host,fence_keepone} usr/lib/ocf/resource.d/keepone/{rbd,container,controller} \
	etc/needrestart/conf.d/keepone.conf usr/lib/systemd/system/{keeponed,keepone-guard,keepone-shutdown}.service etc/default/keepone usr/lib/sysusers.d/keepone.conf \
	usr/share/bash-completion/completions/keepone usr/share/keepone/monitoring/keepone.{rules.yml,dashboard.json}; do
	[ -e "$root/$path" ] || fail "/$path is missing"
done
for unit in rbdmap blk-availability lxcfs; do
	grep -qE "^After=(.* )?$unit\.service( |$)" "$root/usr/lib/systemd/system/keepone-shutdown.service" || fail "at shutdown $unit does not wait for the container's stop"
done
for text in "github.com/hashicorp/raft@" "Mozilla Public License, version 2.0"; do
	grep -qF "$text" <(zcat "$root/usr/share/doc/keepone/third-party-notices.txt.gz") || fail "the notices of what the programs contain lack $text"
done
for page in CHANGELOG.md about.md $(cd docs && find . -type f); do
	[ -f "$root/usr/share/doc/keepone/$page" ] || fail "the manual in the package lacks $page"
done
for path in $(grep -rohE --exclude='*_test.go' --exclude='*.sh' --exclude-dir=testdata '/usr/share/doc/keepone/[a-z/-]+\.(md|toml|json|txt)(\.gz)?' cmd pkg packaging | sort -u); do
	[ -f "$root$path" ] || fail "a message or manual page names $path, which is not in the package"
done
within getent group keepone >/dev/null || fail "there is no group keepone"
[ -z "$(enabled)" ] || fail "installing enabled $(enabled)"
for program in "keeponed --version" "keepone --version" "fence_keepone -o metadata" "/usr/lib/ocf/resource.d/keepone/rbd meta-data"; do
	within $program >/dev/null || fail "$program does not run"
done

# The packages for Debian 12 up to 0.2.0 had the units in /lib. That is the same directory under another name, and the
# upgrade below must not remove them as obsolete.
earlier=$root/packages/earlier
dpkg-deb --raw-extract "$deb" "$earlier"
mkdir "$earlier/lib"
mv "$earlier/usr/lib/systemd" "$earlier/lib/"
sed -i 's|  usr/lib/systemd/|  lib/systemd/|' "$earlier/DEBIAN/md5sums"
dpkg-deb -Znone --build "$earlier" "$earlier.deb" >/dev/null
within dpkg -i /packages/earlier.deb >/dev/null
rm -r "$earlier" "$earlier.deb"

# Upgrade where the daemon runs: what an administrator chose stays, and systemd is told of the new units before a restart is advised.
within systemctl enable keeponed.service >/dev/null 2>&1 || fail "keeponed.service can't be enabled"
echo 'KEEPONED_OPTS="--node-file /etc/keepone/node.toml"' >"$root/etc/default/keepone"
mkdir -p "$root/etc/keepone" "$root/var/lib/keepone"
echo 'name = "n1"' >"$root/etc/keepone/node.toml"
edited=$(cat "$root/etc/default/keepone")
mkdir -p "$root/fake" "$root/run/systemd/system"
printf '#!/bin/sh\necho "$*" >>/fake/asked\n' >"$root/fake/systemctl"
chmod +x "$root/fake/systemctl"
said=$(within dpkg -i "/packages/$(basename "$newer")")
asked=$(cat "$root/fake/asked")
rm -r "$root/fake"
(cd "$root" && rmdir -p --ignore-fail-on-non-empty run/systemd/system)
[ "$asked" = $'--system daemon-reload\nis-active --quiet keeponed.service' ] || fail "the upgrade asked this of systemd: $asked"
grep -q "systemctl restart keepone-guard keeponed" <<<"$said" || fail "the upgrade does not say how to restart: $said"
[ "$(installed)" != "$(dpkg-deb -f "$deb" Version)" ] || fail "still version $(installed) after the upgrade"
within keepone --version | grep -q "$(installed)" || fail "the program is not of version $(installed)"
[ "$(cat "$root/etc/default/keepone")" = "$edited" ] || fail "the upgrade changed /etc/default/keepone"
[ -e "$root/etc/keepone/node.toml" ] || fail "the upgrade removed the node file"
for unit in keeponed keepone-guard keepone-shutdown; do
	[ -f "$root/usr/lib/systemd/system/$unit.service" ] || fail "the upgrade removed $unit.service"
done
within test -e "$(enabled | head -1 | sed "s|^$root||")" || fail "after the upgrade the link that enables keeponed leads nowhere"
[ "$(enabled | wc -l)" = 1 ] || fail "after the upgrade this is enabled: $(enabled)"

# After an upgrade was finalized, an older package is refused before any file is replaced.
echo 99 >"$root/var/lib/keepone/level"
was=$(installed)
said=$(within dpkg -i "/packages/$(basename "$deb")" 2>&1) && fail "an older package was installed after the upgrade was finalized"
grep -q "has finalized an upgrade" <<<"$said" || fail "the refusal does not say why: $said"
[ "$(installed)" = "$was" ] && within keepone --version | grep -q "$was" || fail "the refused package left version $(installed)"

within dpkg -r keepone >/dev/null
[ -e "$root/etc/keepone/node.toml" ] && [ -e "$root/etc/default/keepone" ] || fail "removing the package removed its configuration"
[ ! -e "$root/usr/sbin/keeponed" ] || fail "removing left the daemon"
within dpkg -P keepone >/dev/null
left=$(diff <(echo "$before") <(files) | grep '^>' | grep -vE '^> \./etc/(group|gshadow)-?$' || true)
[ -z "$left" ] || fail "a purge leaves: $left"
echo "deb: $(basename "$deb"): installed, upgraded to $(basename "$newer"), removed and purged"
