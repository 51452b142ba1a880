// Package libvirt reports which virtual machines of OpenNebula a KVM host runs, and shuts them down. It uses
// virsh, as OpenNebula does.
package libvirt

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// Limit is the timeout for the queries to one host, whose libvirtd may hang.
const Limit = 10 * time.Second

// describedAtOnce VMs are read with one command. Each takes some 10 KiB, and about 1 KiB from a Remote.
const describedAtOnce = 32

// NotFound is the exit code of a shell if there is no such program.
const NotFound = 127

// VM is a virtual machine of OpenNebula that libvirt runs, also if it is paused.
type VM struct {
	ID   int
	UUID string `json:",omitempty"`
	Name string `json:",omitempty"` // in OpenNebula
	// Created is when OpenNebula created the VM, which distinguishes two VMs with the same ID. It is zero if unknown.
	Created time.Time `json:",omitzero"`
	// Disks is nil if the host does not report any, as an older version of keepone does not.
	Disks *Disks `json:",omitempty"`
}

// Disks describes what a VM has open.
type Disks struct {
	Sources []string // of each disk: a file, a device, or the name of a network disk such as POOL/IMAGE
}

// ErrNone means that the host has no libvirt.
var ErrNone = errors.New("it has no libvirt")

// Exec runs a command on a host and returns its output.
type Exec func(ctx context.Context, argv ...string) ([]byte, error)

// Here runs commands on this machine.
func Here(ctx context.Context, argv ...string) ([]byte, error) { return program.Output(ctx, argv...) }

// VMs returns the VMs of OpenNebula that run on a host. It returns within Limit.
func VMs(ctx context.Context, run Exec) ([]VM, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, Limit, fmt.Errorf("libvirt has not responded for %s", Limit))
	defer cancel()
	out, err := virsh(ctx, run, "list", "--name")
	if err != nil {
		return nil, err
	}
	all := []VM{}
	for names := range slices.Chunk(parseNames(string(out)), describedAtOnce) {
		var command strings.Builder
		for _, name := range names {
			fmt.Fprintf(&command, "dumpxml %s;", name)
		}
		described, _ := virsh(ctx, run, command.String()) // it fails if one has just ended
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		vms, err := parseDomains(described)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			id, _ := idOf(name)
			if !slices.ContainsFunc(vms, func(vm VM) bool { return vm.ID == id }) {
				vms = append(vms, VM{ID: id}) // it ran a moment ago
			}
		}
		all = append(all, vms...)
	}
	return all, nil
}

// Domains contains the IDs of the VMs of OpenNebula that have a process on a host. The value is true for one that
// is paused, as at the target of an unfinished migration.
type Domains map[int]bool

// Has reports whether the VM has a process on the host.
func (d Domains) Has(vm int) bool {
	_, has := d[vm]
	return has
}

// pausedEnd stands between the two lists of List.
const pausedEnd = "keepone-paused"

// List returns the VMs of OpenNebula on a host with one command, and so faster than VMs. It returns within Limit.
func List(ctx context.Context, run Exec) (Domains, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, Limit, fmt.Errorf("libvirt has not responded for %s", Limit))
	defer cancel()
	// Of several commands, only the last one gives virsh its exit code. The paused ones come first, so that a VM
	// whose migration finishes between the two lists counts as paused.
	out, err := virsh(ctx, run, "list --name --state-paused; echo "+pausedEnd+"; list --name")
	if err != nil {
		return nil, err
	}
	paused, all, whole := strings.Cut(string(out), pausedEnd)
	if !whole {
		return nil, fmt.Errorf("query libvirt: unexpected response %q", out[:min(len(out), 100)])
	}
	found := Domains{}
	for _, name := range parseNames(all) {
		id, _ := idOf(name)
		found[id] = slices.Contains(parseNames(paused), name)
	}
	return found, nil
}

// virsh runs commands against the system instance of libvirt, which OpenNebula uses.
func virsh(ctx context.Context, run Exec, command ...string) ([]byte, error) {
	out, err := run(ctx, append([]string{"virsh", "--readonly", "--quiet", "--connect", "qemu:///system"}, command...)...)
	var failed *program.Error
	switch {
	case err == nil:
		return out, nil
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, exec.ErrNotFound), errors.As(err, &failed) && failed.Code == NotFound:
		return nil, ErrNone
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	}
	return out, fmt.Errorf("query libvirt: %w", err)
}

// namePrefix begins the names of OpenNebula's VMs in libvirt. Their ID follows.
const namePrefix = "one-"

// idOf returns the ID of a VM of OpenNebula, or false for other machines.
func idOf(name string) (int, bool) {
	number, ours := strings.CutPrefix(name, namePrefix)
	id, err := strconv.Atoi(number)
	isCanonical := err == nil && id >= 0 && strconv.Itoa(id) == number // no sign, no leading zeros
	return id, ours && isCanonical
}

// parseNames returns the names of OpenNebula's VMs in the output of `virsh list --name`.
func parseNames(text string) []string {
	var names []string
	for name := range strings.FieldsSeq(text) {
		if _, ours := idOf(name); ours {
			names = append(names, name)
		}
	}
	return names
}

// parseDomains reads the output of any number of `virsh dumpxml`.
func parseDomains(text []byte) ([]VM, error) {
	var all []VM
	decoder := xml.NewDecoder(bytes.NewReader(text))
	for {
		var domain struct {
			XMLName xml.Name `xml:"domain"`
			Name    string   `xml:"name"`
			UUID    string   `xml:"uuid"`
			VM      struct {
				Name    string `xml:"name"`
				Created int64  `xml:"stime"`
			} `xml:"metadata>vm"`
			Sources []diskSource `xml:"devices>disk>source"`
			// Remote drops the elements around each source.
			BareSources []diskSource `xml:"source"`
		}
		err := decoder.Decode(&domain)
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read a domain of libvirt: %w", err)
		}
		id, ours := idOf(domain.Name)
		if !ours {
			continue
		}
		vm := VM{ID: id, UUID: domain.UUID, Name: strings.TrimSpace(domain.VM.Name)}
		if domain.VM.Created > 0 {
			vm.Created = time.Unix(domain.VM.Created, 0)
		}
		vm.Disks = disksOf(append(domain.Sources, domain.BareSources...))
		all = append(all, vm)
	}
}

// diskSource is the element source of a disk. One of its attributes is set.
type diskSource struct {
	File   string `xml:"file,attr"`
	Device string `xml:"dev,attr"`
	Name   string `xml:"name,attr"`
}

// disksOf returns nil if there is no source.
func disksOf(sources []diskSource) *Disks {
	if len(sources) == 0 {
		return nil
	}
	disks := &Disks{}
	for _, source := range sources {
		disks.Sources = append(disks.Sources, cmp.Or(source.Name, source.File, source.Device))
	}
	return disks
}

// keepNeededLines filters the XML of domains. It closes each source, because it drops the lines inside of it.
const keepNeededLines = `grep -e '<domain ' -e '</domain>' -e '<name>' -e '<uuid>' -e 'metadata>' -e 'one:' ` +
	`-e '<source protocol=' -e '<source file=' -e '<source dev=' | sed '/<source /s|/*>$|/>|'`

// Remote returns an Exec for a host that is reached by a shell on it. It keeps only the lines of a
// domain that are needed, because a front-end's container returns little output.
func Remote(run func(ctx context.Context, script string) ([]byte, error)) Exec {
	return func(ctx context.Context, argv ...string) ([]byte, error) {
		script := shell.Join(argv...) + " "
		if strings.HasPrefix(argv[len(argv)-1], "dumpxml ") {
			script += "2>/dev/null | " + keepNeededLines
		}
		return run(ctx, script)
	}
}
