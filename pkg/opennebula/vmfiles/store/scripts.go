package store

// This file contains the scripts that read and write a VM's files on its host.
//
// Each file of a state has a mark beside it, which names the copies from which it descends. The mark moves whenever OpenNebula moves
// the file. So a state without the mark of the newest copy was created empty, or was left by an earlier stay of the VM.

const (
	markSuffix = ".keepone-mark"

	// TPMScript is the script with which OpenNebula 7 saves the state of a TPM in the directory of a VM, and restores it at each start.
	TPMScript = "/var/tmp/one/vtpm_setup"
	// RestoresTPM is the condition on which OpenNebula runs TPMScript. Otherwise it starts a VM with an empty TPM and reports no
	// error, even if oneadmin may run every command.
	RestoresTPM = "sudo -n -l | grep -q vtpm_setup"
	// NoTPMRestore describes a host on which that condition fails.
	NoTPMRestore = "the rules of sudo for oneadmin do not name " + TPMScript + ", so OpenNebula would not restore a TPM"
	requireTPM   = RestoresTPM + ` || { echo "` + NoTPMRestore + `" >&2; exit 1; }`
	// TPMStates contains the state of each running VM's TPM, by its UUID.
	TPMStates = "/var/lib/libvirt/swtpm"
	tpmFile   = "tpm2-00.permall"
)

// readScript takes a path and its stamp. It fails if the guest has written meanwhile, because the copy could be inconsistent.
const readScript = `cat "$1"
[ "$(stat -L -c '` + stampFormat + `' "$1")" = "$2" ] || { echo the file has changed during the copy >&2; exit 1; }`

// saveTPM is a function that takes File.Path and File.Live of a TPM. TPMScript overwrites its target in place, so it gets another
// directory. Otherwise a power loss could leave half of a state for the next start.
const saveTPM = `save_tpm() {
	` + requireTPM + `
	uuid=${2%/tpm2/*} saved=${1%/tpm/*}/.keepone-tpm
	mkdir -p "$saved" # otherwise it would belong to root
	sudo -n ` + TPMScript + ` backup "${uuid##*/}" "$saved" >&2
	chmod 600 "$saved/tpm/` + tpmFile + `"
	sync "$saved/tpm/` + tpmFile + `"
	mkdir -p "${1%/*}"
	mv -f "$saved/tpm/` + tpmFile + `" "$1"
	rm -rf "$saved"
}
`

// readTPMScript takes File.Path and File.Live. The saved state also serves a start after a crash, at which libvirt deletes its own.
// swtpm replaces its file atomically.
const readTPMScript = saveTPM + `save_tpm "$1" "$2"; cat "$1"`

// markScript takes a path and the content of its mark.
const markScript = `sync "$1"; echo "$2" >"$1.keepone"; sync "$1.keepone"; mv -f "$1.keepone" "$1` + markSuffix + `"; sync "${1%/*}"`

// incomingScript takes the name of a domain. It prints a line if its qemu has got its memory from a migration or a checkpoint, and
// with it the variables and the TPM.
const incomingScript = `ps -e -ww -o args= | awk -v name="guest=$1," '$1 ~ /qemu|kvm$/ && index($0, name) && / -incoming / { print "yes" }'`

// writeScript takes File.Path, the checksum, the VM's name in libvirt, File.Live, and "state" for a file with a mark. It never
// replaces the file of a VM that runs, or a state that descends from the copy. Another state is kept beside the new one.
const writeScript = saveTPM + `running=$(timeout 10 virsh --readonly --quiet --connect qemu:///system list --name)
for name in $running; do [ "$name" != "$3" ] || { echo the VM runs there >&2; exit 1; }; done
[ -z "$4" ] || ` + requireTPM + `
mkdir -p "${1%/*}"
umask 077
if [ -s "$1" ] && grep -qsF "$2" "$1` + markSuffix + `"; then
	cat >/dev/null
	[ ! -s "$4" ] || [ ! "$4" -nt "$1" ] || save_tpm "$1" "$4"
else
	cat >"$1.keepone"
	[ "$(sha256sum <"$1.keepone")" = "$2  -" ] || { rm -f "$1.keepone"; echo the copy has arrived damaged >&2; exit 1; }
	[ -n "$4" ] || chmod 660 "$1.keepone"
	[ -z "$5" ] || [ ! -e "$1" ] || mv -f "$1" "$1.before-keepone"
	mv -f "$1.keepone" "$1"
	[ -z "$5" ] || { ` + markScript + `; }
fi`
