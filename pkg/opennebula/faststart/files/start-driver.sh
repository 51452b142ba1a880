# Installed by "keepone opennebula setup". The script of each driver of OpenNebula reads this first,
# because BASH_ENV names it. keepone-host tells oned that the driver is ready, so that oned starts
# the next one while this one loads. If keepone-host fails, oned waits for the driver as usual.
read -r keepone_parent 2>/dev/null <"/proc/$PPID/comm"
if [[ $keepone_parent == oned || $keepone_parent == onemonitord ]]; then
	keepone_host=${BASH_ENV%/*}/keepone-host
	keepone_transfer=${BASH_ENV%/*}/transfer.sh
	unset BASH_ENV # not for the scripts that the driver runs
	"$keepone_host" start-driver $$ "$0" "$@" 2>/dev/null
	if [[ $0 == */one_hm ]]; then # its events wait until opennebula-hem has subscribed to them
		exec < <("$keepone_host" hold-hooks $$ >/dev/null 2>&1; exec cat)
	fi
	if [[ $0 == */one_tm ]]; then
		export BASH_ENV=$keepone_transfer
	fi
fi
unset keepone_parent keepone_host keepone_transfer
