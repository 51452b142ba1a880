# The part of `keepone adopt` on the machine with the old front-end. It stops the front-end for the
# last copy, starts it again if keepone stays silent or this machine reboots, and keeps it off once
# it has moved. `sh old.sh undo` starts it again by hand: first make sure that keepone's is stopped.
# In an HA zone of OpenNebula, each server has this script.
#
# Exit codes: 0 done, 1 failed, 6 not in the state that the command needs.
set -eu
export LC_ALL=C PATH="$PATH":/usr/sbin:/usr/bin:/sbin:/bin
umask 022
dir=$(dirname "$0")
root=${dir%/etc/keepone-adopt} # empty, except in tests
run=$root/run/keepone-adopt
systemd=$root/etc/systemd/system

say() { printf '%s\n' "$*"; }
fail() {
	printf '%s\n' "$2" >&2
	exit "$1"
}

# One command at a time: the timer may fire during an order of keepone.
lock() {
	mkdir -p "$run"
	exec 9>"$run/lock"
	flock -w 60 9 || fail 1 "another keepone adopt command is still running on this machine"
}

# write replaces a file with standard input. Its content and name are on disk afterwards.
write() {
	cat >"$1.new"
	sync "$1.new"
	mv "$1.new" "$1"
	sync "$(dirname "$1")"
}

# copy copies a file or link with its owner and mode. The copy is on disk afterwards.
copy() {
	mkdir -p "${2%/*}"
	cp -a --remove-destination "$1" "$2"
	[ -L "$2" ] || sync "$2"
	sync "${2%/*}"
}

boot() { cat /proc/sys/kernel/random/boot_id; }
in_zone() { [ -e "$dir/floating" ]; }
moved() { [ -e "$dir/moved" ]; }
# paused is true only in the boot in which the front-end was stopped.
paused() { [ -e "$run/paused" ] && [ "$(cat "$dir/paused" 2>/dev/null)" = "$(boot)" ]; }

runs_again() {
	fail 6 "the old front-end was started again: keepone did not contact this machine for too long, or the machine was rebooted"
}

# enable is on disk when it returns.
enable() { # unit, target
	systemctl -q enable "$1"
	sync "$systemd/$2.wants" "$systemd"
}

# with runs a command with the lines of a file as its last arguments.
with() {
	file=$1
	shift
	xargs -r -d '\n' "$@" <"$file"
}

active() {
	while read -r unit; do
		state=$(systemctl show -p ActiveState "$unit")
		case $state in
		ActiveState=inactive | ActiveState=failed) ;;
		*) say "$unit" ;;
		esac
	done <"$1"
}

# without_jobs omits the units that are running a job. An undo must not wait for them, and their timers start them again.
without_jobs() {
	while read -r unit; do
		[ "$(systemctl show -p ActiveState -p Type "$unit" | sort | xargs)" = "ActiveState=activating Type=oneshot" ] || say "$unit"
	done
}

# forget_key ends keepone's access to this machine.
forget_key() {
	keys=$root$(cat "$dir/home" 2>/dev/null || say /root)/.ssh/authorized_keys
	rm -f "$root/etc/sudoers.d/keepone-adopt"
	[ ! -e "$keys" ] || sed -i "/ keepone-adopt-$(cat "$dir/id")\$/d" "$keys"
}

# announce makes the kernel send a gratuitous ARP for each address of a device. Otherwise other
# hosts would send to keepone for up to a minute. It does so when the hardware address is set.
announce() {
	echo 1 >"/proc/sys/net/ipv4/conf/$1/arp_notify" || true
	ip link set dev "$1" address "$(cat "/sys/class/net/$1/address")" || true
}

# taken prints the addresses of a list that this machine still has: device and prefix.
taken() { # addresses or floating
	while read -r address; do
		[ -z "$address" ] || ip -o address show to "$address" | awk '{ print $2, $4 }'
	done <"$dir/$1"
}

# stop_schedulers keeps jobs from starting while the front-end is stopped, because a backup would be empty.
stop_schedulers() {
	if [ ! -e "$dir/schedulers" ]; then
		printf '%s\n' cron.service crond.service anacron.timer atd.service | active /dev/stdin | write "$dir/schedulers"
	fi
	with "$dir/schedulers" systemctl stop
}

start_schedulers() {
	[ -e "$dir/schedulers" ] || return 0
	with "$dir/schedulers" systemctl start --no-block
	rm "$dir/schedulers"
}

# user_timer starts or stops a user's timer. It does nothing for other jobs. A user's systemd that is not running needs no command.
user_timer() { # start or stop, and the link that enables the timer
	case $2 in */.config/systemd/user/*.timer) ;; *) return 0 ;; esac
	awk -F: -v home="${2%/.config/systemd/user/*}" '$6 == home { print $1, $3 }' "$root/etc/passwd" | while read -r user id; do
		[ -d "$root/run/user/$id/systemd" ] || continue
		runuser -u "$user" -- env XDG_RUNTIME_DIR="/run/user/$id" systemctl --user "$1" "${2##*/}" </dev/null || [ "$1" = start ]
	done
}

# set_jobs_aside moves the site's jobs into the folder jobs. The system's tables keep their stock lines.
set_jobs_aside() {
	[ ! -e "$dir/jobs-aside" ] || return 0
	site_jobs "$root" | while read -r job; do
		copy "$root$job" "$dir/jobs$job"
		user_timer stop "$job"
		case $job in
		/etc/crontab | /etc/anacrontab) { grep -E "$stock_line" "$dir/jobs$job" || true; } | write "$root$job" ;;
		*) rm "$root$job" && sync "$root${job%/*}" ;;
		esac
	done
	: | write "$dir/jobs-aside"
}

# restore_jobs reverts set_jobs_aside. A file that was written meanwhile stays beside the restored one, with ~ after its name.
restore_jobs() {
	rm -f "$dir/jobs-aside"
	[ -d "$dir/jobs" ] || return 0
	(cd "$dir/jobs" && find . ! -type d) | while read -r job; do
		job=${job#.}
		saved=$dir/jobs$job
		if [ -f "$root$job" ] && ! cmp -s "$saved" "$root$job" && ! grep -E "$stock_line" "$saved" | cmp -s - "$root$job"; then
			mv "$root$job" "$root$job~"
		fi
		copy "$saved" "$root$job"
		user_timer start "$job"
		rm "$saved"
	done
	rm -r "$dir/jobs"
}

case ${1:-} in
install) # ID, unit names, -- and addresses to give away, and in a zone -- and those that a Raft hook adds
	shift
	lock
	if moved; then fail 6 "the front-end of this machine has already moved"; fi
	if [ -e "$dir/id" ] && [ "$(cat "$dir/id")" != "$1" ]; then
		fail 6 "another adoption of this machine has begun: $(cat "$dir/id")"
	fi
	printf '%s\n' "$1" | write "$dir/id"
	[ -z "${SUDO_USER:-}" ] || [ -n "$root" ] || getent passwd "$SUDO_USER" | cut -d: -f6 | write "$dir/home"
	shift
	: >"$dir/units.new"
	while [ $# -gt 0 ] && [ "$1" != -- ]; do
		printf '%s\n' "$1" >>"$dir/units.new"
		mkdir -p "$systemd/$1.d"
		# The first file decides for ever. The second one is gone after a reboot.
		printf '[Unit]\nConditionPathExists=!/etc/keepone-adopt/moved\nConditionPathExists=!/run/keepone-adopt/paused\n' |
			write "$systemd/$1.d/keepone-adopt.conf"
		shift
	done
	mv "$dir/units.new" "$dir/units"
	[ $# -eq 0 ] || shift
	addresses=
	while [ $# -gt 0 ] && [ "$1" != -- ]; do
		addresses="$addresses $1"
		shift
	done
	# shellcheck disable=SC2086 # one address on each line
	printf '%s\n' $addresses | write "$dir/addresses"
	if [ $# -gt 0 ]; then
		shift
		printf '%s\n' "$@" | write "$dir/floating"
	fi
	write "$systemd/keepone-adopt.service" <<-END
		[Unit]
		Description=Start the front-end again if its adoption was interrupted
		After=network-online.target
		[Service]
		ExecStart=/bin/sh /etc/keepone-adopt/old.sh recover
		Restart=on-failure
		RestartSec=5
		[Install]
		WantedBy=multi-user.target
	END
	write "$systemd/keepone-adopt-address.service" <<-END
		[Unit]
		Description=Leave the address of the front-end to keepone
		DefaultDependencies=no
		After=local-fs.target
		Before=network-pre.target shutdown.target
		Wants=network-pre.target
		Conflicts=shutdown.target
		ConditionPathExists=/etc/keepone-adopt/moved
		[Service]
		ExecStart=/bin/sh /etc/keepone-adopt/old.sh yield
		Restart=always
		[Install]
		WantedBy=sysinit.target
	END
	sync "$systemd" "$root/etc"
	systemctl daemon-reload
	;;
pause) # seconds without an order of keepone after which the front-end starts again, and "kill" to end oned at once
	lock
	if moved; then fail 6 "the front-end of this machine has already moved"; fi
	write "$systemd/keepone-adopt.timer" <<-END
		[Unit]
		Description=Limit for the last copy of keepone adopt
		[Timer]
		OnActiveSec=$2
		AccuracySec=1
	END
	if ! paused; then active "$dir/units" | without_jobs | write "$dir/started"; fi
	systemctl daemon-reload
	enable keepone-adopt.service multi-user.target
	boot | write "$dir/paused"
	systemctl restart keepone-adopt.timer
	: >"$run/paused"
	stop_schedulers
	if [ "${3:-}" = kill ]; then
		# The stop comes first, because systemd would otherwise try to restart oned. It may have exited since.
		with "$dir/units" systemctl stop --no-block
		systemctl kill --kill-who=main --signal=KILL opennebula.service 2>/dev/null || true
	fi
	with "$dir/units" systemctl stop
	left=$(active "$dir/units")
	[ -z "$left" ] || fail 1 "these units did not stop: $left"
	# A leader that was killed has not run its hook, and the next leader may be another server.
	if in_zone; then sh "$0" drop floating; fi
	;;
renew)
	lock
	paused || runs_again
	systemctl restart keepone-adopt.timer
	;;
move) # the switch: from now on the front-end does not start on this machine
	lock
	if ! moved; then
		paused || runs_again
		left=$(active "$dir/units")
		[ -z "$left" ] || fail 6 "these units were started during the last copy: $left"
		date -u +%FT%TZ | write "$dir/moved"
	fi
	set_jobs_aside
	start_schedulers
	systemctl stop keepone-adopt.timer
	systemctl -q disable keepone-adopt.service
	if [ -s "$dir/addresses" ] && [ -n "$(cat "$dir/addresses")" ]; then
		enable keepone-adopt-address.service sysinit.target
		systemctl start keepone-adopt-address.service
		for _ in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20; do
			left=$(taken addresses)
			[ -n "$left" ] || break
			sleep 0.2
		done
		[ -z "$left" ] || fail 1 "this machine still has the address of the front-end: $left"
	fi
	say moved
	;;
drop) # remove the addresses of a list, and remember where they were
	taken "${2:-addresses}" | while read -r device prefix; do
		# An undo leaves a floating address to the hook of the next leader.
		if ! grep -qsxF "${prefix%/*}" "$dir/floating" && ! grep -qsxF "$device $prefix" "$dir/taken"; then
			printf '%s\n' "$device $prefix" >>"$dir/taken"
		fi
		routes=$(ip route show default)
		# Otherwise the kernel removes the other addresses of the same network too.
		echo 1 >"/proc/sys/net/ipv4/conf/$device/promote_secondaries" || true
		ip address delete "$prefix" dev "$device" || true
		[ -n "$(ip route show default)" ] || printf '%s\n' "$routes" | sed 's/ src [^ ]*//' | while read -r route; do
			# shellcheck disable=SC2086 # these are ip's own words
			[ -z "$route" ] || ip route replace $route || true
		done
	done
	;;
yield) # for as long as the front-end runs elsewhere
	sh "$0" drop
	ip -o monitor address | {
		sleep 0.2
		sh "$0" drop
		while read -r _; do sh "$0" drop; done
	}
	;;
recover | undo)
	lock
	if [ "$1" = recover ] && moved; then exit 0; fi
	if [ -e "$dir/committed" ]; then fail 6 "the adoption was committed and can't be undone"; fi
	if ! moved && [ ! -e "$dir/paused" ]; then
		say running
		exit 0
	fi
	if moved; then
		stop_schedulers # atd reads its folder when it starts
		restore_jobs
		systemctl -q disable keepone-adopt-address.service
		systemctl stop keepone-adopt-address.service
		if [ -e "$dir/taken" ]; then
			while read -r device prefix; do
				ip address replace "$prefix" dev "$device"
				announce "$device"
			done <"$dir/taken"
			rm "$dir/taken"
		fi
		rm "$dir/moved"
		sync "$dir"
	fi
	rm -f "$run/paused"
	if [ -e "$dir/started" ]; then
		# In a zone, oned starts as a follower. Its hook cancels the start of OneFlow and others, which is no failure.
		if [ "$1" = recover ] || in_zone; then
			with "$dir/started" systemctl start --no-block
		else
			with "$dir/started" systemctl start
		fi
	fi
	start_schedulers
	rm -f "$dir/paused"
	systemctl -q disable keepone-adopt.service
	[ "$1" = recover ] || systemctl stop keepone-adopt.timer 2>/dev/null || true
	say running
	;;
commit)
	lock
	moved || fail 6 "the front-end of this machine has not moved"
	: | write "$dir/committed"
	with "$dir/units" systemctl -q disable
	forget_key
	;;
state)
	if [ -e "$dir/committed" ]; then
		say committed
	elif moved; then
		say moved
	elif paused; then
		say paused
	else
		say running
	fi
	;;
remove) # after an adoption that was given up
	lock
	if moved || paused; then fail 6 "the old front-end is stopped: undo first"; fi
	while read -r unit; do
		rm -f "$systemd/$unit.d/keepone-adopt.conf"
		rmdir "$systemd/$unit.d" 2>/dev/null || true
	done <"$dir/units"
	rm -f "$systemd/keepone-adopt.service" "$systemd/keepone-adopt.timer" "$systemd/keepone-adopt-address.service"
	systemctl daemon-reload
	forget_key
	rm -r "$dir"
	;;
*) fail 1 "unknown command: ${1:-}" ;;
esac
