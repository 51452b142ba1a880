# shellcheck shell=bash
# What test/run.sh and test/demo.sh do first. They source this file in the root of the checkout.
make() { command make --no-print-directory "$@"; }
suite=$PWD/build/test-suite

# inspect_machine sets no_lab to the reason why no lab can run here, or to nothing. It installs nothing.
inspect_machine() {
	test/deps.sh --go || return
	mkdir -p build
	if [ ! -w build ]; then
		echo "$(id -un) can't write to $PWD/build. If root has created it, remove it as root" >&2
		return 1
	fi
	CGO_ENABLED=0 go build -o "$suite" ./test/internal/cmd/suite || return
	no_lab=$("$suite" machine)
	if [ -z "$no_lab" ] && ! command -v apt-get >/dev/null; then
		no_lab="the lab can't run here: it needs Debian's packages, and this machine has no apt-get"
	fi
}

# install_and_build 'TARGET …' SET… builds targets of the Makefile while apt installs the sets of test/deps.sh. keeponed
# follows the installation, because it needs the headers of Ceph and LXC.
install_and_build() {
	local targets
	read -ra targets <<<"$1"
	make -s -j2 SETS="${*:2}" daemon-after-deps "${targets[@]}"
}
