package libvirt

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Writers lists everything on a host that writes to the disks of VMs, or may do so later without a new command.
type Writers struct {
	// Boot and Uptime identify the moment of the listing.
	Boot   string
	Uptime int // seconds

	Copies []Copy
	// Exiting are the processes of qemu that have lost their command line, and so their VM's name, but may still have its disks open.
	Exiting []int
	// Deployments are the processes of OpenNebula's driver that are about to start a VM.
	Deployments []int
	// Sessions are the processes of OpenNebula's SSH connections. A command may still be on its way to one of them.
	Sessions []int
	// UnsentTo lists the remote ports of closed TCP connections whose data the kernel is still trying to send.
	UnsentTo []uint16
}

// writersScript prints the boot, the script's own process, each process that may matter, and the connections in the states
// FIN_WAIT1, LAST_ACK and CLOSING that have more than their FIN to send. ps puts the name of a process without a command line in
// brackets. A zombie has closed its files only if it has no other thread.
const writersScript = `echo "boot $(cat /proc/sys/kernel/random/boot_id) $(cut -d. -f1 /proc/uptime) $$"
processes=$(ps -e -ww -o pid= -o ppid= -o user:32= -o args=) || exit
printf '%s\n' "$processes" | awk '
	` + matchQemu + describeQemu + `
	$3 == "oneadmin" || /virsh|\/vmm\// { $1 = $1; print "process", substr($0, 1, 160) }' || exit
processes=$(ps -e -o pid= -o stat= -o nlwp= -o args=) || exit
printf '%s\n' "$processes" | awk '$4 ~ /^\[(qemu|kvm\])/ && !($2 ~ /^Z/ && $3 <= 1) { print "exiting", $1 }' || exit
cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | awk '$4 ~ /^(04|09|0B)$/ && $5 !~ /^0000000[01]:/ { sub(/.*:/, "", $3); print "unsent", $3 }' || exit`

// Writers lists the writers on the host. A host on which no VM has a process needs no working libvirt for that. Otherwise
// a failure of libvirt is an *IncompleteListing.
func (h Host) Writers(ctx context.Context) (Writers, error) {
	// The processes come first, so that a deployment that finishes in between shows as a copy.
	lines, err := h.script(ctx, writersScript)
	if err != nil {
		return Writers{}, fmt.Errorf("list processes: %w", err)
	}
	found, err := parseWriters(lines)
	if err != nil {
		return Writers{}, fmt.Errorf("list processes: %w", err)
	}
	processes := parseQemuProcesses(lines)
	found.Copies, err = h.Copies(ctx)
	if err != nil && (slices.Contains(lines, "qemu") || !h.isLibvirtStopped(ctx)) {
		return Writers{}, &IncompleteListing{Writers: Writers{Boot: found.Boot, Uptime: found.Uptime, Copies: processes}, Cause: err}
	}
	found.Copies = withProcesses(found.Copies, processes)
	return found, nil
}

// isLibvirtStopped reports whether no daemon of libvirt runs. One that hangs may still have a start to execute.
func (h Host) isLibvirtStopped(ctx context.Context) bool {
	lines, err := h.script(ctx, `ps -e -o comm= | sort -u`)
	if err != nil || len(lines) == 0 { // without a list of processes nothing is proven
		return false
	}
	return !slices.Contains(lines, "libvirtd") && !slices.Contains(lines, "virtqemud")
}

// process is a line of ps.
type process struct {
	parent  int
	user    string
	command string
}

var (
	bootPattern       = regexp.MustCompile(`^boot ([0-9a-f-]{36}) (\d{1,10}) (\d{1,9})$`)
	processPattern    = regexp.MustCompile(`^process (\d{1,9}) (\d{1,9}) (\S+) (.*)$`)
	exitingPattern    = regexp.MustCompile(`^exiting (\d{1,9})$`)
	unsentPattern     = regexp.MustCompile(`^unsent ([0-9A-F]{4})$`)
	sessionPattern    = regexp.MustCompile(`^sshd(-session)?: oneadmin(@notty)?$`)
	deploymentPattern = regexp.MustCompile(`^(\S*(sh|ruby) )?\S*/vmm/[^/ ]+/(deploy|restore)\b|^\S*virsh (.* )?(create|restore) `)
)

// parseWriters reads the output of writersScript. It ignores other lines, such as a greeting of the login shell.
func parseWriters(lines []string) (Writers, error) {
	var found Writers
	var self int
	processes := map[int]process{}
	for _, line := range lines { // the patterns allow only numbers that can be converted
		if match := bootPattern.FindStringSubmatch(line); match != nil {
			found.Boot = match[1]
			found.Uptime, _ = strconv.Atoi(match[2])
			self, _ = strconv.Atoi(match[3])
		}
		if match := processPattern.FindStringSubmatch(line); match != nil {
			pid, _ := strconv.Atoi(match[1])
			parent, _ := strconv.Atoi(match[2])
			processes[pid] = process{parent: parent, user: match[3], command: match[4]}
		}
		if match := exitingPattern.FindStringSubmatch(line); match != nil {
			pid, _ := strconv.Atoi(match[1])
			found.Exiting = append(found.Exiting, pid)
		}
		if match := unsentPattern.FindStringSubmatch(line); match != nil {
			port, _ := strconv.ParseUint(match[1], 16, 16)
			found.UnsentTo = append(found.UnsentTo, uint16(port))
		}
	}
	if found.Boot == "" {
		return Writers{}, errors.New("the host does not report its boot ID")
	}
	own := lineage(processes, self)
	// The script's own connection may be shared with OpenNebula's drivers. Their commands have arrived before this one.
	isOtherSession := func(pid int) bool {
		p := processes[pid]
		return p.user == "oneadmin" && sessionPattern.MatchString(p.command) && !slices.Contains(own, pid)
	}
	for _, pid := range slices.Sorted(maps.Keys(processes)) {
		switch {
		case deploymentPattern.MatchString(processes[pid].command) && !strings.Contains(processes[pid].command, scratchPrefix):
			found.Deployments = append(found.Deployments, pid)
		case slices.ContainsFunc(lineage(processes, pid), isOtherSession):
			found.Sessions = append(found.Sessions, pid)
		}
	}
	return found, nil
}

// lineage returns a process and its known ancestors.
func lineage(processes map[int]process, pid int) []int {
	var all []int
	for pid != 0 && !slices.Contains(all, pid) {
		all = append(all, pid)
		pid = processes[pid].parent
	}
	return all
}

// listingValid is the age in seconds up to which Kill accepts a listing. Later, its numbers may belong to new processes.
const listingValid = 30

// killScript takes the boot, the latest uptime, process IDs and domain IDs.
const killScript = `[ "$(cat /proc/sys/kernel/random/boot_id)" = %s ] && [ "$(cut -d. -f1 /proc/uptime)" -le %d ] || { echo the listing is outdated >&2; exit 1; }
for pid in %s; do kill -KILL "$pid" 2>/dev/null; done
for id in %s; do timeout 8 virsh --quiet --connect qemu:///system destroy "$id" >/dev/null 2>&1 & done
wait`

// Kill kills the processes and destroys the copies of a recent listing. Only the next listing shows whether they are gone.
func (h Host) Kill(ctx context.Context, w Writers) error {
	var pids, domains []string
	for _, pid := range slices.Concat(w.Sessions, w.Deployments) {
		pids = append(pids, strconv.Itoa(pid))
	}
	for _, c := range w.Copies {
		if !c.IsForgotten {
			domains = append(domains, strconv.Itoa(c.DomainID))
		}
		if c.PID > 0 { // libvirt may hang. It is still needed where qemu runs as another user
			pids = append(pids, strconv.Itoa(c.PID))
		}
	}
	_, err := h.script(ctx, fmt.Sprintf(killScript, w.Boot, w.Uptime+listingValid, strings.Join(pids, " "), strings.Join(domains, " ")))
	if err != nil {
		return fmt.Errorf("destroy old copies: %w", err)
	}
	return nil
}
