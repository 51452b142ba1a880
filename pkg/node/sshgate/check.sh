# keepone has put this file here because the volume was rolled back or restored. ssh runs it before each
# connection, and exits unless it succeeds. Only these callers pass:
#   - OpenNebula's monitoring, which changes no VM
#   - a person who is logged in
#   - keepone and lxc-attach, whose processes have no parent in the container
pid=$$
while [ "$pid" -gt 1 ]; do
	name= parent=1
	while read -r key value; do
		case $key in
		Name:) name=$value ;;
		PPid:) parent=$value ;;
		esac
	done <"/proc/$pid/status"
	case $name in
	oned) break ;;
	onemonitord | sshd | sshd-session | login) exit 0 ;;
	esac
	[ "$parent" != 0 ] || exit 0
	pid=$parent
done
echo "keepone: the front-end was rolled back or restored, so OpenNebula may not log in to hosts until its database is compared with them. See 'keepone status' on a node" >&2
exit 1
