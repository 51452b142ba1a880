# Installed by "keepone opennebula setup". The scripts of OpenNebula's transfer driver read this first,
# because BASH_ENV names it. Their function lcm_state starts Ruby twice to read one number, for each VM
# that moves. keepone-host reads the same number from oned in a fraction of the time. If keepone-host
# fails, OpenNebula's function is used.
if [[ $0 == */remotes/tm/*/mv ]]; then
	keepone_host=${BASH_ENV%/*}/keepone-host
	keepone_wrap_lcm_state() {
		eval "keepone_own_$(declare -f lcm_state)"
		lcm_state() {
			"$keepone_host" lcm-state "${1:-$VMID}" 2>/dev/null || keepone_own_lcm_state "$@"
		}
	}
	# The script defines the function later, so it is replaced before the first command after that.
	trap 'if declare -F lcm_state >/dev/null; then keepone_wrap_lcm_state; trap - DEBUG; fi' DEBUG
fi
