#!/usr/bin/env bash
# Makes a signed apt repository from the package of `make packages`: repo.sh DIRECTORY URL KEY VERSION
# Any web server can serve the directory. Packages that are there from earlier releases stay. PACKAGES is the directory with
# the new packages.
set -euo pipefail
cd "$(dirname "$0")/../.."
repo=$1 url=$2 key=$3 version=$4
fail() { echo "make apt-repo: $*" >&2; exit 1; }
for tool in apt-ftparchive gpg; do
	command -v "$tool" >/dev/null || fail "$tool is missing: apt-get install --no-install-recommends apt-utils gpg"
done
[[ $url =~ ^(https?|file):/[^[:space:]]+$ ]] || fail "set URL to the address at which the nodes will find the repository, such as URL=https://packages.example.org/keepone"
if [ -z "$key" ]; then
	export GNUPGHOME=${XDG_DATA_HOME:-$HOME/.local/share}/keepone/apt-key
	key="keepone packages"
	if ! gpg --batch --list-secret-keys "$key" >/dev/null 2>&1; then
		mkdir -p "$GNUPGHOME" && chmod 700 "$GNUPGHOME"
		gpg --batch --quiet --passphrase '' --quick-generate-key "$key" ed25519 sign never 2>/dev/null || fail "gpg could not make a key in $GNUPGHOME"
		echo "created the key that signs the repository, in $GNUPGHOME. Back it up: nodes accept updates from this key only"
	fi
fi
public=$(gpg --batch --armor --export "$key")
[ -n "$public" ] || fail "gpg has no key $key. KEY names a key of your keyring; without KEY, one is made"
packages=("${PACKAGES:-build/bookworm}"/keepone_"$version"_*.deb)
[ -e "${packages[0]}" ] || fail "there is no package of version $version: run make packages first"
mkdir -p "$repo"
repo=$(realpath "$repo")
# All systems use the suite stable. Version 0.2.0 had a suite for each release of Debian: if the repository has those, they
# get the package too, because nodes still use them.
suites=(stable)
for suite in bookworm trixie; do
	[ ! -d "$repo/dists/$suite" ] || suites+=("$suite")
done
for suite in "${suites[@]}"; do
	pool=$repo/pool/$suite dist=$repo/dists/$suite
	mkdir -p "$pool" "$dist"
	cp "${packages[@]}" "$pool/"
	architectures=$(for file in "$pool"/*.deb; do dpkg-deb -f "$file" Architecture; done | sort -u)
	for architecture in $architectures; do
		index=$dist/main/binary-$architecture
		mkdir -p "$index"
		(cd "$repo" && apt-ftparchive --arch "$architecture" packages "pool/$suite") >"$index/Packages"
		gzip -9nkf "$index/Packages"
	done
	rm -f "$dist"/{Release,Release.gpg,InRelease} # the new one must not list them
	apt-ftparchive -o APT::FTPArchive::Release::Origin=keepone -o APT::FTPArchive::Release::Label=keepone \
		-o APT::FTPArchive::Release::Suite="$suite" -o APT::FTPArchive::Release::Codename="$suite" \
		-o APT::FTPArchive::Release::Components=main -o APT::FTPArchive::Release::Architectures="${architectures//$'\n'/ }" \
		release "$dist" >"$dist/Release.new"
	mv "$dist/Release.new" "$dist/Release"
	gpg --batch --yes --quiet --local-user "$key" --armor --detach-sign --output "$dist/Release.gpg" "$dist/Release"
	gpg --batch --yes --quiet --local-user "$key" --clear-sign --output "$dist/InRelease" "$dist/Release"
	{
		printf 'Types: deb\nURIs: %s\nSuites: %s\nComponents: main\nSigned-By:\n' "$url" "$suite"
		sed 's/^$/./; s/^/ /' <<<"$public"
	} >"$repo/$suite.sources"
done
echo "$repo is a signed repository with the suites: ${suites[*]}"
echo "Copy it to $url. On each node:"
echo "  wget -O /etc/apt/sources.list.d/keepone.sources $url/stable.sources"
echo "  apt update && apt install keepone"
