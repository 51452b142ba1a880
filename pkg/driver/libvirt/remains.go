package libvirt

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// This file finds out what has become of OpenNebula's operations on a host. The script of a driver keeps running there when
// its front-end is lost.

// Subject is a VM whose operation may have been interrupted.
type Subject struct {
	VM        int
	DeployID  string // its name or UUID in libvirt
	Datastore int    // that contains its directory
}

// Remains is what a host has of some VMs.
type Remains struct {
	VMs map[int]VMRemains
	// OtherWork is the age of the oldest session of a driver whose commands name no VM. It is negative if there is none.
	OtherWork time.Duration
}

// VMRemains is what a host has of one VM.
type VMRemains struct {
	Work     string        // a program or a job of libvirt that still works for it, or ""
	WorkAge  time.Duration // of the program's session; negative for a job
	Exists   bool          // libvirt has a process for it
	IsPaused bool
	Devices  []string // the targets of its disks, and the MAC addresses of its interfaces

	HasDirectory bool
	// MayBeRestored means that OpenNebula's script has got as far as loading its saved memory.
	MayBeRestored bool
}

// Runs reports whether the VM's guest is being executed.
func (r VMRemains) Runs() bool { return r.Exists && !r.IsPaused }

// remainsScript takes the directory of the datastores, and a word VM/DATASTORE for each VM. The processes come first, so that
// a script that exits in between has had its effect. Long words are the XML of a driver's request.
const remainsScript = `echo "own $(ps -o sid= -p $$)"
processes=$(ps -ww -u "$(id -u)" -o pid= -o sid= -o etimes= -o args=) || exit
printf '%%s\n' "$processes" | grep -v ' guest=one-' | sed -E 's/[^ ]{200,}//g; s/^ */process /' | cut -c -600
v='virsh --readonly --quiet --connect qemu:///system'
domains=$($v list --name) || exit
for subject in %[2]s; do
	vm=${subject%%/*} dir=%[1]s/${subject#*/}/${subject%%/*}
	[ ! -d "$dir" ] || echo "vm $vm directory"
	[ ! -e "$dir/checkpoint.xml" ] || echo "vm $vm restored"
	printf '%%s\n' "$domains" | grep -qx "one-$vm" || continue
	state=$($v domstate "one-$vm") && domain=$($v dumpxml "one-$vm") || exit
	echo "vm $vm state $state"
	printf '%%s\n' "$domain" | sed -nE "s/^ *<(target dev|mac address)='([^']+)'.*/vm $vm device \2/p"
	timeout 2 $v domjobinfo "one-$vm" 2>/dev/null | sed -n "s/^Job type: */vm $vm job /p"
done`

// Remains returns what the host has of some VMs. datastores is OpenNebula's DATASTORE_LOCATION. The login must be that of
// OpenNebula's drivers.
func (h Host) Remains(ctx context.Context, datastores string, subjects []Subject) (Remains, error) {
	all := Remains{VMs: map[int]VMRemains{}, OtherWork: -1}
	for some := range slices.Chunk(subjects, describedAtOnce) {
		var words []string
		for _, s := range some {
			words = append(words, fmt.Sprintf("%d/%d", s.VM, s.Datastore))
		}
		lines, err := h.script(ctx, fmt.Sprintf(remainsScript, shell.Join(datastores), strings.Join(words, " ")))
		if err != nil {
			return Remains{}, fmt.Errorf("list processes and VMs: %w", err)
		}
		all.add(lines, some)
	}
	return all, nil
}

// StopSending kills the connections through which the host sends the directories of VMs to another one. OpenNebula's script then
// fails before it deletes the directory. The login must be that of OpenNebula's drivers.
func (h Host) StopSending(ctx context.Context, target string) error {
	pattern := `^[^ ]*ssh (.* )?` + regexp.QuoteMeta(target) + ` .*ta[r] .*-x`
	// pkill exits with 1 if nothing matches.
	if _, err := h.script(ctx, fmt.Sprintf(`pkill -KILL -u "$(id -u)" -f %s || [ $? = 1 ] || exit`, shell.Join(pattern))); err != nil {
		return fmt.Errorf("stop the copies to %s: %w", target, err)
	}
	return nil
}

// add reads the output of remainsScript.
func (r *Remains) add(lines []string, subjects []Subject) {
	sessions := driverSessions(lines)
	for _, s := range subjects {
		vm := parseVMRemains(marked(lines, fmt.Sprintf("vm %d ", s.VM)))
		isNamedIn := s.Matcher()
		for _, session := range sessions {
			for _, command := range session.commands {
				if isNamedIn(command) {
					vm.Work = programOf(command)
					vm.WorkAge = session.age
				}
			}
		}
		r.VMs[s.VM] = vm
	}
	for _, session := range sessions {
		// A driver keeps a shell without a command between two steps.
		isWorking := len(session.commands) > 1 && strings.HasSuffix(session.commands[0], "sh -s")
		if isWorking && !slices.ContainsFunc(session.commands, anyVM.MatchString) {
			r.OtherWork = max(r.OtherWork, session.age)
		}
	}
}

func parseVMRemains(facts []string) VMRemains {
	var vm VMRemains
	for _, fact := range facts {
		switch kind, value, _ := strings.Cut(strings.TrimSpace(fact), " "); kind {
		case "directory":
			vm.HasDirectory = true
		case "restored":
			vm.MayBeRestored = true
		case "state":
			vm.Exists = true
			vm.IsPaused = value != "running"
		case "device":
			vm.Devices = append(vm.Devices, value)
		case "job":
			if value != "None" {
				vm.Work = "a job of libvirt"
				vm.WorkAge = -1
			}
		}
	}
	return vm
}

// session is the processes of one login. Its first command is that of the leader.
type session struct {
	age      time.Duration
	commands []string
}

var (
	sessionProcess = regexp.MustCompile(`^(\d{1,9}) +(\d{1,9}) +(\d{1,9}) (.*)$`)
	// notOfADriver matches the commands of OpenNebula's monitoring, and those of keepone.
	notOfADriver = regexp.MustCompile(`/im/|keepone-| --readonly --quiet `)
	// anyVM matches the ways in which a command names a VM.
	anyVM = regexp.MustCompile(`\bone-(\d+-\d+-\d+|sys-\d+-\d+)\b|(^|\s)one-\d+(\s|$)|/\d+/+\d+\b|\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-`)
)

// driverSessions returns the sessions in which a driver may run commands. The helpers of a running VM, such as swtpm, also
// name the VM, but each leads a session of its own.
func driverSessions(lines []string) []session {
	own := strings.TrimSpace(strings.Join(marked(lines, "own "), ""))
	var ids []string
	leaders, members := map[string]session{}, map[string][]string{}
	for _, line := range marked(lines, "process ") {
		match := sessionProcess.FindStringSubmatch(strings.TrimSpace(line))
		if match == nil || match[2] == own {
			continue
		}
		pid, id, command := match[1], match[2], strings.TrimSpace(match[4])
		if pid != id {
			members[id] = append(members[id], command)
			continue
		}
		if slices.Contains([]string{"bash", "sh", "tar", "rsync"}, firstWord(command)) {
			seconds, _ := strconv.Atoi(match[3]) // the pattern allows only a few digits
			leaders[id] = session{age: time.Duration(seconds) * time.Second, commands: []string{command}}
			ids = append(ids, id)
		}
	}
	var all []session
	for _, id := range ids {
		s := leaders[id]
		s.commands = append(s.commands, members[id]...)
		if !slices.ContainsFunc(s.commands, notOfADriver.MatchString) {
			all = append(all, s)
		}
	}
	return all
}

func firstWord(command string) string {
	word, _, _ := strings.Cut(command, " ")
	return path.Base(word)
}

// programOf returns the name of the program or script of a command. Its arguments may contain secrets.
func programOf(command string) string {
	_, rest, _ := strings.Cut(command, " ")
	if slices.Contains([]string{"bash", "sh", "ruby"}, firstWord(command)) && strings.HasPrefix(rest, "/") {
		return firstWord(rest)
	}
	return firstWord(command)
}

// Matcher returns a function that reports whether a command of a driver, on a host or in the front-end, is about the VM.
func (s Subject) Matcher() func(command string) bool {
	forms := []string{
		`(^|[\s'"])one-%[1]d([\s'"]|$)`,   // its domain
		`\bone-(\d+|sys)-%[1]d-\d+\b`,     // one of its RBD images
		`/\d+/+%[1]d([/\s'"]|$)`,          // its directory
		`/(vmm|vnm|tm)/\S+ .* %[1]d \S+$`, // the last arguments of a script
		`\btar .* - %[1]d( |$)`,           // the copy of its directory
	}
	pattern := regexp.MustCompile(fmt.Sprintf(strings.Join(forms, "|"), s.VM))
	return func(command string) bool {
		hasDeployID := s.DeployID != "" && slices.Contains(strings.Fields(command), s.DeployID)
		return hasDeployID || pattern.MatchString(command)
	}
}
