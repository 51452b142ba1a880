package libvirt

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// IncompleteListing is the error of Writers if libvirt does not respond. Its copies are those that the processes of qemu show.
// They can be killed, but their absence proves nothing: libvirt may still have a start to execute.
type IncompleteListing struct {
	Writers Writers
	Cause   error
}

func (e *IncompleteListing) Error() string { return e.Cause.Error() }

func (e *IncompleteListing) Unwrap() error { return e.Cause }

// matchQemu is a pattern of awk for the line of a VM's qemu, in the output of ps with the columns pid, ppid, user and args.
const matchQemu = `$4 ~ /qemu|kvm$/ && / guest=one-/ `

// describeQemu is an action of awk for a line of ps. It prints the PID and the few needed parts of qemu's long command line.
const describeQemu = `{
		parts = ""
		for (i = 5; i <= NF; i++)
			if (match($i, /^guest=one-[0-9]+(,|$)|\/domain-[0-9]+-one-[0-9]+\/master|"pool":"[^"]+","image":"[^"]+"|^file=rbd:[^:,]+|^-tpmdev$/))
				parts = parts " " substr($i, RSTART, RLENGTH)
		print "qemu"; print "copy " $1 parts; next
	}`

var (
	qemuPattern       = regexp.MustCompile(`^copy (\d{1,9}) guest=` + namePrefix + `(0|[1-9]\d{0,8})\b,?(?: /domain-(\d{1,9})-)?`)
	qemuImagesPattern = regexp.MustCompile(`"pool":"([^"]+)","image":"([^"]+)"|file=rbd:(\S+)`)
)

// parseQemuProcesses reads the output of describeQemu. A copy has the disks with which it was started.
func parseQemuProcesses(lines []string) []Copy {
	var all []Copy
	for _, line := range lines {
		match := qemuPattern.FindStringSubmatch(line)
		if match == nil {
			continue
		}
		c := Copy{HasTPM: strings.Contains(line, " -tpmdev")}
		c.PID, _ = strconv.Atoi(match[1]) // the pattern allows only a few digits
		c.VM, _ = strconv.Atoi(match[2])
		c.DomainID, _ = strconv.Atoi(match[3])
		for _, disk := range qemuImagesPattern.FindAllStringSubmatch(line, -1) {
			image := disk[3]
			if image == "" {
				image = disk[1] + "/" + disk[2]
			}
			c.Images = append(c.Images, image)
		}
		all = append(all, c)
	}
	return all
}

// withProcesses returns the copies that libvirt lists with their PIDs, and one more for each other qemu (I3). libvirt gives up on
// a qemu that waits for its storage and so does not exit.
func withProcesses(listed, processes []Copy) []Copy {
	all := slices.Clone(listed)
	for _, p := range processes {
		at := slices.IndexFunc(listed, func(c Copy) bool { return c.VM == p.VM && c.DomainID == p.DomainID })
		if at >= 0 {
			all[at].PID = p.PID
			continue
		}
		p.IsForgotten = true
		all = append(all, p)
	}
	return all
}

const qemuScript = `processes=$(ps -e -ww -o pid= -o ppid= -o user:32= -o args=) || exit
printf '%s\n' "$processes" | awk '` + matchQemu + describeQemu + `' || exit`

// AllVMs is VMs with each VM whose qemu libvirt has forgotten, because that may still write (I3). Only the ID of such a VM is known.
func AllVMs(ctx context.Context, run Exec) ([]VM, error) {
	all, err := VMs(ctx, run)
	if err != nil {
		return nil, err
	}
	lines, err := Host{Run: run}.script(ctx, qemuScript)
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	for _, process := range parseQemuProcesses(lines) {
		if !slices.ContainsFunc(all, func(vm VM) bool { return vm.ID == process.VM }) {
			all = append(all, VM{ID: process.VM})
		}
	}
	return all, nil
}
