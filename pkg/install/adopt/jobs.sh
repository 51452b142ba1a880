# The jobs of cron, anacron and at, and the timers of users. inspect.sh and old.sh both begin with this file.

# housekeeping matches the files that distributions install for the upkeep of a machine. The old machine and the container
# each need them for themselves.
housekeeping='0anacron|0hourly|anacron|apport|apt-compat|aptitude|bsdmainutils|chrony|cracklib-runtime|dnf.*|dpkg|e2scrub_all|exim4-base|fstrim|'\
'logrotate|man-db(\.cron)?|mdadm|[mp]?locate|ntp(sec)?|passwd|popularity-contest|raid-check|rpm|smartmontools|sysstat|update-notifier-common|zfsutils-linux'

# stock_line matches the lines of a table that are no job of the site: comments, variables, and the start of the periodic folders.
stock_line='^[[:space:]]*(#|$|[A-Za-z_][A-Za-z0-9_]*[[:space:]]*=)|run-parts.* /etc/cron\.(hourly|daily|weekly|monthly|yearly)([^A-Za-z0-9/._-]|$)'

# site_jobs prints each file below a root folder that has a job other than housekeeping.
site_jobs() {
	for file in "$1"/etc/crontab "$1"/etc/anacrontab "$1"/var/spool/cron/* "$1"/var/spool/cron/crontabs/* "$1"/var/spool/cron/tabs/*; do
		if [ -f "$file" ] && grep -qvE "$stock_line" "$file"; then printf '%s\n' "${file#"$1"}"; fi
	done
	for file in "$1"/etc/cron.d/* "$1"/etc/cron.hourly/* "$1"/etc/cron.daily/* "$1"/etc/cron.weekly/* "$1"/etc/cron.monthly/* "$1"/etc/cron.yearly/*; do
		if [ -f "$file" ] && ! printf '%s\n' "${file##*/}" | grep -qxE "$housekeeping"; then printf '%s\n' "${file#"$1"}"; fi
	done
	for file in "$1"/var/spool/cron/atjobs/[a-zA-Z]* "$1"/var/spool/at/[a-zA-Z]*; do
		if [ -f "$file" ]; then printf '%s\n' "${file#"$1"}"; fi
	done
	cut -d: -f6 "$1/etc/passwd" 2>/dev/null | sort -u | while read -r home; do
		for file in "$1$home"/.config/systemd/user/*.wants/*.timer; do
			if [ -L "$file" ]; then printf '%s\n' "${file#"$1"}"; fi
		done
	done
}

