#!/usr/bin/env bash
# Installs the missing Debian packages of one or more sets. Without an argument: --lab.
#   --go             none. It only checks the version of Go, as all others do
#   --build          what the programs need to compile
#   --deb            that, and what builds the package
#   --demo           --build, and a lab with Ceph, LXC and BMCs
#   --pacemaker      corosync and Pacemaker on the lab's nodes
#   --guests         real virtual machines on the lab's nodes
#   --frontend       that, and what a real OpenNebula needs on its hosts. With FRONTEND, every set for a lab includes it
#   --short          what `make test` needs
#   --lab            what most lab cases need, including the stock stack and nodes that are virtual machines
#   --test           everything
#   --list RELEASE   installs nothing, and prints the packages for the lab in a clean root of that release
set -euo pipefail
cd "$(dirname "$0")/.."
release=$(. /etc/os-release && echo "${VERSION_CODENAME:-}")
[ "${1:-}" != --list ] || release=$2
case $release in
bookworm) fence_agents=(fence-agents) ;; # all agents are one package there
*) fence_agents=(fence-agents-ipmilan fence-agents-redfish) ;;
esac
building=(
	gcc libc6-dev pkg-config         # cgo
	librados-dev librbd-dev lxc-dev  # what go-ceph and go-lxc bind
)
nodes=(
	ceph-common ceph-mon ceph-osd lxc                # real Ceph and LXC
	openipmi                                         # ipmi_sim
	busybox-static e2fsprogs iproute2 nftables kmod  # containers, file systems and networks of the lab
)
pacemaker=(corosync pacemaker pacemaker-cli-utils)
short=(
	"${nodes[@]}" "${pacemaker[@]}"
	ipmitool                              # a second opinion on ipmi_sim
	libxml2-utils resource-agents strace  # xmllint, ocf-tester and a count of forks, for the resource agents
	spin                                  # checks the model of the leases
	restic                                # a place for backups
	rsync                                 # keepone adopt copies with it
	netbase cpio xz-utils                 # the names of protocols for nft, and the tools for an initrd
	nut-server libnss3-tools              # a UPS, and its certificate
	xfsprogs                              # the other file system
)
lab=(
	"${short[@]}"
	ceph-mgr                                              # tells a roll that Ceph has caught up
	openvswitch-switch                                    # the other kind of bridge
	apparmor                                              # its parser, for the tests of pkg/driver/apparmor
	crmsh pcs                                             # the shells of Pacemaker
	"${fence_agents[@]}" psmisc rbd-fuse                  # the stock stack's agents, what they call, and its block device without krbd
	qemu-system-x86 qemu-utils mmdebstrap openssh-client  # the lab's virtual machines
	ansible-core python3-apt                              # installs a cluster with the role in packaging/
	libfaketime                                           # their slow motion
)
packaging=(debhelper lintian apt-utils gpg) # the package, its checks, and its repository
guests=(libvirt-clients libvirt-daemon libvirt-daemon-driver-qemu qemu-block-extra qemu-system-x86 qemu-utils ovmf swtpm swtpm-tools sudo)
[ "$release" = bookworm ] || guests+=(libvirt-daemon-driver-secret) # for the key of Ceph
frontend=("${guests[@]}" ceph-mgr ruby ruby-sqlite3 sudo openssh-client rsync iptables ipset pciutils jq libxml2-utils binutils)
browser=(chromium curl ca-certificates) # curl downloads the accessibility check
rest=(prometheus tgt)                   # promtool tests the alert rules, and tgt is an iSCSI target

if [ "${1:-}" = --list ]; then
	# The package is built on Debian 12 and only installed on other releases. Its libraries are not named here, so
	# that the installation shows whether the release has them under the names that the package asks for.
	read -ra depends < <(sed -n 's/^Depends: //p' packaging/deb/control | sed -E 's/\$\{[^}]*\}|\([^)]*\)|\|[^,]*//g; s/,/ /g')
	packages=("${depends[@]}" "${lab[@]}" "${guests[@]}" make ca-certificates procps)
	[ "$release" != bookworm ] || packages+=("${building[@]}" "${packaging[@]}")
	printf '%s\n' "${packages[@]}" | LC_ALL=C sort -u
	exit 0
fi
packages=()
for set in "${@:---lab}"; do
	case $set in
	--go) ;;
	--build) packages+=("${building[@]}") ;;
	--deb) packages+=("${building[@]}" debhelper) ;;
	--demo) packages+=("${building[@]}" "${nodes[@]}") ;;
	--pacemaker) packages+=("${pacemaker[@]}") ;;
	--guests) packages+=("${guests[@]}") ;;
	--frontend) packages+=("${frontend[@]}") ;;
	--short) packages+=("${building[@]}" "${short[@]}" "${browser[@]}") ;;
	--lab) packages+=("${building[@]}" "${lab[@]}" "${packaging[@]}") ;;
	--test) packages+=("${building[@]}" "${lab[@]}" "${packaging[@]}" "${guests[@]}" "${browser[@]}" "${rest[@]}") ;;
	*)
		echo "test/deps.sh: unknown argument $set. The top of this file lists the sets" >&2
		exit 2
		;;
	esac
	[[ -z ${KEEPONE_LAB_FRONTEND:-} || $set =~ ^--(go|build|deb)$ ]] || packages+=("${frontend[@]}")
done
# Debian 12 has no Go that is new enough. Said before anything is installed; a go that fetches what go.mod asks for is one.
want=$(sed -n 's/^go //p' go.mod)
have=$(go env GOVERSION 2>&1) || true
if [[ $have != go1* ]] || ! printf 'go%s\n%s\n' "$want" "$have" | sort -V -C; then
	echo "Go $want or later is needed, on the PATH of $(id -un); here it is: ${have:-none}" >&2
	echo "Debian 12 has none: https://go.dev/doc/install, then export PATH=\$PATH:/usr/local/go/bin" >&2
	exit 1
fi
missing=()
for package in "${packages[@]}"; do
	dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'ok installed' || missing+=("$package")
done
[ ${#missing[@]} -eq 0 ] && exit 0
if [ "$(id -u)" -ne 0 ] || ! command -v apt-get >/dev/null; then
	echo "missing Debian packages: ${missing[*]}" >&2
	echo "run as root on Debian, or: apt-get install --no-install-recommends ${missing[*]}" >&2
	exit 1
fi
echo "installing from Debian: ${missing[*]}"
log=$(mktemp)
trap 'rm -f "$log"' EXIT
export DEBIAN_FRONTEND=noninteractive
# policy-rc.d keeps the packages' own services from starting: the lab starts its own.
made=
if [ ! -e /usr/sbin/policy-rc.d ]; then
	printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
	chmod 755 /usr/sbin/policy-rc.d
	made=1
fi
trap 'rm -f "$log"; [ -z "$made" ] || rm -f /usr/sbin/policy-rc.d' EXIT
if ! { apt-get update -q && apt-get install -q -y --no-install-recommends "${missing[@]}"; } >"$log" 2>&1; then
	tail -20 "$log" >&2
	echo "apt-get could not install: ${missing[*]}" >&2
	exit 1
fi
# The package enables tgtd, which would listen on every address after the next boot. The tests start their own.
if [[ " ${missing[*]} " == *" tgt "* ]]; then
	update-rc.d tgt disable >"$log" 2>&1 || true # without an init script there is only the unit
	if command -v systemctl >/dev/null; then SYSTEMCTL_SKIP_SYSV=1 systemctl --quiet disable tgt.service; fi
	if [ -d /run/systemd/system ]; then systemctl stop tgt.service; fi # a policy-rc.d of this machine may have allowed its start
fi
