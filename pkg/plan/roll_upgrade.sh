# shellcheck shell=sh
set -eu
if ! command -v apt-get >/dev/null; then
  echo 'apt-get is missing: --upgrade needs Debian or Ubuntu'
  exit 1
fi
export DEBIAN_FRONTEND=noninteractive UCF_FORCE_CONFFOLD=1 NEEDRESTART_MODE=l
export APT_LISTCHANGES_FRONTEND=none APT_LISTBUGS_FRONTEND=none
unset LC_ALL LANGUAGE
export LC_MESSAGES=C
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# apt can wait for only one of its locks, and dpkg for none. Their exit codes do not tell a lock from a failure.
when_unlocked() {
  while :; do
    { code=0; "$@" 2>&1 || code=$?; echo "$code" >"$tmp/code"; } | tee "$tmp/output"
    code=$(cat "$tmp/code")
    if [ "$code" = 0 ] || ! grep -Eq '^(E: Could not get lock|dpkg: error: .*locked by another process)' "$tmp/output"; then
      return "$code"
    fi
    echo 'Waiting for another package manager to release its lock'
    sleep 3
  done
}
run_apt() {
  when_unlocked apt-get -q -y -o Dpkg::Options::=--force-confold "$@"
}

# Without Error-Mode a mirror that is down is only a warning.
run_apt -o APT::Update::Error-Mode=any update
# After an interrupted run dpkg may lack packages, which the next command installs.
when_unlocked dpkg --force-confold --configure --pending || true
run_apt --fix-broken --no-remove install
run_apt --with-new-pkgs upgrade

# Debian's kernels do not ask for a reboot themselves.
ticks=$(sed 's/.*) //' /proc/1/stat | cut -d' ' -f20)
booted=$(($(sed -n 's/^btime //p' /proc/stat) + ticks / 100))
if [ -n "$(find /boot -maxdepth 1 -type f -name 'vmlinu[xz]-*' -newerct "@$booted" 2>/dev/null)" ]; then
  touch /run/reboot-required
fi
