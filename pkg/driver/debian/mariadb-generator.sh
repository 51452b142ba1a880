#!/bin/sh
# Installed by keepone. Debian's unit of MariaDB runs a script for Galera before the server, and starts a check of the system tables
# after it. oned would wait for both. Without Galera the script has no effect, and the check can follow oned.
# systemd runs this at each boot, so a unit that has other commands, or that has been replaced, stays as it is.
[ -x /etc/mysql/debian-start ] && [ -r /lib/systemd/system/mariadb.service ] || exit 0
[ -e /etc/systemd/system/mariadb.service ] && exit 0
grep -Rqsi '^[^#]*wsrep[-_]on' /etc/mysql /etc/my.cnf && exit 0
grep -E '^ExecStart(Pre|Post)=' /lib/systemd/system/mariadb.service |
	grep -qviE 'wsrep|galera_recovery|-d (/var)?/run/mysqld$|/etc/mysql/debian-start$' && exit 0

# The name puts this before all other drop-ins, whose commands remain.
mkdir -p "$1/mariadb.service.d" && printf '%s\n' >"$1/mariadb.service.d/00-keepone.conf" \
	'[Unit]' \
	'Wants=keepone-mariadb-check.service' \
	'[Service]' \
	'ExecStartPre=' \
	'ExecStartPost='
printf '%s\n' >"$1/keepone-mariadb-check.service" \
	'[Unit]' \
	'Description=Check the system tables of MariaDB' \
	'BindsTo=mariadb.service' \
	'PartOf=mariadb.service' \
	'After=mariadb.service opennebula.service' \
	'[Service]' \
	'ExecStart=/etc/mysql/debian-start' \
	'RemainAfterExit=yes' \
	'UMask=007'
