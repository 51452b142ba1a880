package libvirt

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Copy is one run of a VM on a host.
type Copy struct {
	VM       int
	DomainID int      // libvirt's number of this run. The next start of the VM gets another one
	Images   []string // its disks on Ceph, as POOL/IMAGE
	HasTPM   bool
	PID      int // of its qemu; 0: not known. Only Writers sets it
	// IsForgotten means that libvirt does not list its qemu, which may be unable to exit. Its DomainID may belong to another VM.
	IsForgotten bool
}

// IsBrokenWithoutCeph reports whether the copy has lost a disk if its host is cut off from Ceph, and can be destroyed
// without a further loss. libvirt would delete the state of a TPM.
func (c Copy) IsBrokenWithoutCeph() bool { return len(c.Images) > 0 && !c.HasTPM }

// describeScript takes commands of virsh. It keeps only the needed lines, because a front-end's container returns little
// output.
const describeScript = `virsh --readonly --quiet --connect qemu:///system '%s' 2>/dev/null |
grep -e '^<domain ' -e '^  <name>' -e "^ *<source protocol='rbd'" -e '^    <tpm '`

// Copies returns the VMs of OpenNebula that have a process on the host. It fails if one of them stops meanwhile.
func (h Host) Copies(ctx context.Context) ([]Copy, error) {
	domains, err := List(ctx, h.Run)
	if err != nil {
		return nil, err
	}
	var commands []string
	for vm := range domains {
		commands = append(commands, fmt.Sprintf("dumpxml %s%d;", namePrefix, vm))
	}
	slices.Sort(commands)
	var all []Copy
	for some := range slices.Chunk(commands, describedAtOnce) {
		lines, err := h.script(ctx, fmt.Sprintf(describeScript, strings.Join(some, "")))
		if err != nil {
			return nil, fmt.Errorf("read the domains of libvirt: %w", err)
		}
		all = append(all, parseCopies(lines)...)
	}
	if len(all) != len(domains) {
		return nil, fmt.Errorf("libvirt lists %d VMs, and describes %d", len(domains), len(all))
	}
	return all, nil
}

var (
	domainIDPattern = regexp.MustCompile(`^<domain .*\bid='(\d{1,9})'`)
	namePattern     = regexp.MustCompile(`^  <name>` + namePrefix + `(\d{1,9})</name>`)
	imagePattern    = regexp.MustCompile(`^ *<source protocol='rbd'.* name='([^']+)'`)
)

// parseCopies reads the output of describeScript. It leaves out a domain that does not run, or that has another name.
func parseCopies(lines []string) []Copy {
	const unknown = -1
	number := func(pattern *regexp.Regexp, line string) int {
		match := pattern.FindStringSubmatch(line)
		if match == nil {
			return unknown
		}
		value, _ := strconv.Atoi(match[1]) // the pattern allows only a few digits
		return value
	}
	var all []Copy
	for _, line := range lines {
		if strings.HasPrefix(line, "<domain ") {
			all = append(all, Copy{VM: unknown, DomainID: number(domainIDPattern, line)})
		}
		if len(all) == 0 {
			continue
		}
		last := &all[len(all)-1]
		if last.VM == unknown {
			last.VM = number(namePattern, line)
		}
		if match := imagePattern.FindStringSubmatch(line); match != nil {
			last.Images = append(last.Images, match[1])
		}
		if strings.HasPrefix(line, "    <tpm ") {
			last.HasTPM = true
		}
	}
	return slices.DeleteFunc(all, func(c Copy) bool { return c.VM == unknown || c.DomainID == unknown })
}
