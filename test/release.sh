#!/usr/bin/env bash
# Runs lab cases on a Debian release with the programs of the Debian 12 package: release.sh RELEASE 'GLOB …' [DEB].
# Without DEB the package is built first. Nothing that is tested is compiled in the release's root.
set -euo pipefail
cd "$(dirname "$0")/.."
make() { command make --no-print-directory "$@"; }
refuse() {
	echo "$1"
	echo "0 passed, 1 failed, 0 skipped"
	exit 1
}

# install_package runs in a mount namespace of its own. It installs the package in a writable layer above the release's root,
# and copies its programs to where the lab expects them. The cases do not see that layer: some need a node without keepone.
install_package() {
	local layer=/tmp/package root=/tmp/package/root
	mkdir -p $layer/{changes,work,root}
	mount -t overlay overlay -o lowerdir=/,upperdir=$layer/changes,workdir=$layer/work $root
	mount --bind /dev $root/dev
	mount -t proc proc $root/proc
	cp build/tested.deb $root/tmp/
	chroot $root dpkg --install /tmp/tested.deb >$layer/log 2>&1 || { cat $layer/log; return 1; }
	# LD_BIND_NOW: a function that this release's libraries lack must not wait for its first call.
	LD_BIND_NOW=1 chroot $root /usr/sbin/keeponed --version
	mkdir -p build/ocf
	chroot $root dpkg-query --listfiles keepone | while read -r path; do
		case $path in
		/usr/sbin/*) install "$root$path" build/ ;;
		/usr/lib/ocf/resource.d/keepone/*) install "$root$path" build/ocf/ ;;
		esac
	done
}

case ${1:-} in
--install)
	install_package
	exit
	;;
--inside)
	dpkg-query -W -f '${Package} ${Version}\n' libc6 librbd1 lxc pacemaker systemd 2>/dev/null | paste -sd , | sed 's/,/, /g' || true
	unshare --mount test/release.sh --install || refuse "nothing was tested, because the package can't be installed on this release"
	exec test/lab.sh "$2" -vet=off
	;;
esac

release=$1 cases=$2 deb=${3:-}
[[ $release =~ ^[a-z]+$ ]] || refuse "RELEASE is '$release', expected a code name such as trixie"
[ -z "$deb" ] || [ -f "$deb" ] || refuse "DEB is '$deb', which is not a file"
test/deps.sh && make lab-programs || refuse "nothing was tested, because the lab can't be built"
packages=("$deb")
if [ -z "$deb" ]; then
	target=deb from=build version=$(make -s version)
	[[ $cases != vm/* ]] || target=vm-packages
	if [ "$(. /etc/os-release && echo "${VERSION_CODENAME:-}")" = bookworm ]; then
		make $target
	else
		from=build/bookworm
		make packages TARGET=$target
	fi || refuse "nothing was tested, because the package can't be built"
	packages=("$from/keepone_$version"_*.deb)
	[ $target = deb ] || packages+=("$from/keepone_$version.1"_*.deb)
fi
mkdir -p "build/$release"
cp "${packages[0]}" "build/$release/tested.deb"
cp --remove-destination build/keepone-{lab,frontend,browser} "build/$release/"
if [[ $cases == vm/* ]]; then # virtual machines install the packages themselves
	for file in "${packages[@]}"; do
		[ "$file" -ef "build/$release/${file##*/}" ] || cp "$file" "build/$release/"
	done
fi
exec build/keepone-lab release "$release" test/release.sh --inside "$cases"
