# Prints what `keepone adopt` must know about the machine with the old front-end, and changes nothing.
# Each section begins with a line "== name".
export LC_ALL=C PATH=/usr/sbin:/usr/bin:/sbin:/bin:"$PATH"
echo "== user"
id -u
echo "== home"
getent passwd "${SUDO_USER:-$(id -un)}" | cut -d: -f6
echo "== host"
hostname
echo "== release"
cat /etc/os-release
echo "== architecture"
uname -m
echo "== init"
cat /proc/1/comm
systemctl --version | head -n 1
echo "== missing"
for tool in rsync flock ip ss xargs awk sync; do command -v "$tool" >/dev/null || echo "$tool"; done
echo "== rsync"
rsync --version | head -n 1
echo "== ssh"
echo "$SSH_CONNECTION"
echo "== addresses"
ip -o address show scope global
echo "== resolver"
# systemd-resolved gives programs an address of its own.
resolver=/etc/resolv.conf
if grep -qs '^nameserver 127\.0\.0\.5[34]' $resolver && [ -e /run/systemd/resolve/resolv.conf ]; then resolver=/run/systemd/resolve/resolv.conf; fi
cat $resolver
echo "== unlisted name"
# A name server on this machine, such as systemd-resolved, may be all that knows the machine's own name.
grep -qsE '^nameserver[[:space:]]+(127\.|::1)' /etc/resolv.conf && ! getent -s files hosts "$(hostname)" >/dev/null && hostname
echo "== stores"
# Before the mounts, because stat makes an automounter mount the datastore.
location=$(sed -n -E 's/^[[:space:]]*DATASTORE_LOCATION[[:space:]]*=[[:space:]]*("(\/[^"]*)"|(\/[^[:space:]#]*)).*/\2\3/Ip' /etc/one/oned.conf 2>/dev/null | tail -n 1)
location=${location%/}
set -- /var/lib/one/datastores/*
[ "${location:=/var/lib/one/datastores}" = /var/lib/one/datastores ] || set -- "$@" "$location"/*
for store in /var/lib/one/datastores "$location" "$@"; do timeout 20 stat -f "$store" >/dev/null 2>&1; timeout 20 readlink -m "$store"; done
echo "== exports"
cat /var/lib/nfs/etab 2>/dev/null
echo "== auto-nfs"
ONE_AUTH=/var/lib/one/.one/one_auth timeout 20 onedatastore list --xml 2>/dev/null </dev/null | grep -ioE '<NFS_AUTO_ENABLE>(<!\[CDATA\[)?yes'
echo "== mounts"
cat /proc/self/mountinfo
echo "== sizes"
timeout 20 df -P -l -B 1 2>/dev/null
echo "== root"
# The root of a container may be a folder of a larger file system.
[ "$(awk '$5 == "/" { root = $4 } END { print root }' /proc/self/mountinfo)" = / ] || timeout 120 du -s -x -B 1 / 2>/dev/null
echo "== swap"
cat /proc/swaps
echo "== units"
systemctl list-units --type=service,socket,timer --state=active,activating --no-legend --plain | awk '{ print $1 }'
echo "== unit files"
systemctl list-unit-files --type=service,socket,timer --no-legend | awk '{ print $1, $2 }'
echo "== ports"
ss -H -l -t -n 2>/dev/null | awk '{ print $4 }'
# The innermost service or scope of a process. In a container with cgroup v1 the path may begin with units of its host.
unit_of() { grep -E '^0::|name=systemd' "/proc/$1/cgroup" 2>/dev/null | grep -oE '[^/]+\.(service|scope)' | tail -n 1; }
listeners() { # -t or -u
	ss -H -l "$1" -n -p 2>/dev/null | while read -r _ _ _ address _ users; do
		pid=${users#*pid=}
		if [ "$pid" = "$users" ]; then echo "$address"; else echo "$address $(unit_of "${pid%%,*}")"; fi
	done
}
echo "== listeners"
listeners -t
echo "== udp listeners"
listeners -u
echo "== socket units"
systemctl list-sockets --no-legend --full | awk '{ print $1, $2 }'
echo "== connections"
ss -H -t -n state established 2>/dev/null | awk '{ print $3, $4 }'
echo "== ceph monitors"
cat /etc/ceph/*.conf 2>/dev/null | grep -iE '^[[:space:]]*mon[ _-](host|addr)[[:space:]]*='
echo "== timers"
systemctl list-timers --no-legend --full | awk '{ print $(NF - 1), $NF }'
echo "== jobs"
site_jobs ""
echo "== oned units"
for comm in $(grep -lx oned /proc/[0-9]*/comm 2>/dev/null); do unit_of "$(basename "${comm%/comm}")"; done | sort -u
echo "== oned"
# Without passwords and comments. A password may contain #.
sed -e 's/PASSWD *= *"[^"]*"//' -e 's/#.*//' /etc/one/oned.conf 2>/dev/null
echo "== backups"
# A stop of the database would break them. Programs that copy files are not disturbed.
cat /proc/[0-9]*/comm 2>/dev/null | grep -xE 'mysqldump|mariadb-dump|mariabackup|mariadb-backup|xtrabackup|pg_dump|pg_dumpall|pg_basebackup|onedb|sqlite3'
echo "== datastores"
for store; do [ ! -e "$store" ] || timeout 20 du -s -x -B 1 "$store"; done
echo "== databases"
for base in /var/lib/mysql /var/lib/postgresql; do [ ! -d "$base" ] || timeout 20 du -s -x -B 1 "$base"; done
for base in /var/lib/one/one.db; do [ ! -f "$base" ] || du -B 1 "$base"; done
echo "== end"
