#!/bin/sh
# Stands in front of the programs with which OpenNebula's drivers change something on a host. See HoldOperations.
program=${0##*/}
holds=/srv/shared/guests/hold
if [ -e $holds ]; then
	case "$program $* " in
	virsh*' create '* | virsh*' save '* | virsh*' restore '* | virsh*' migrate '* | virsh*' shutdown '* | virsh*' '??tach-* | \
		rbd*' clone '* | rbd*' snap create '* | rbd*' export '* | 'tar -C '*)
		echo "$program $*" >>$holds.log
		while [ -e $holds ]; do sleep 0.2; done
		[ ! -e $holds.abort ] || kill -KILL 0
		;;
	esac
fi
exec "/usr/lib/lab/$program" "$@"
