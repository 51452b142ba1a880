package opennebula

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file contains the requests and results of `keepone vm start` and `keepone vm return`.

const (
	// MethodStartVMs starts VMs that wait or are off: StartVMsRequest → Progress lines → VMResults.
	MethodStartVMs = "opennebula-start-vms"
	// MethodReturnVMs migrates the VMs back that keepone has moved: ReturnRequest → Progress lines → VMResults.
	MethodReturnVMs = "opennebula-return-vms"
)

// StartVMsRequest names the VMs to start.
type StartVMsRequest struct {
	Service core.ServiceName `json:",omitempty"` // may be empty if there is only one front-end
	VMs     []int
	Host    string       `json:",omitempty"` // empty: keepone chooses
	Copy    CopyDecision `json:",omitempty"`
}

// CopyDecision says what becomes of keepone's copy of a VM's UEFI variables and TPM.
type CopyDecision string

// The values of CopyDecision.
const (
	UseCopy  CopyDecision = "use"
	DropCopy CopyDecision = "drop"
)

// ReturnRequest names the host whose VMs are to return.
type ReturnRequest struct {
	Service core.ServiceName `json:",omitempty"` // may be empty if there is only one front-end
	Host    string           `json:",omitempty"` // empty: all hosts
}

// VMResults is the output of `keepone vm start` and `keepone vm return`.
type VMResults struct {
	Schema  int        `json:"schema"`
	Service string     `json:"service"`
	VMs     []VMResult `json:"vms"` // sorted by ID
}

// VMResult is what a command has done with one VM.
type VMResult struct {
	ID     int       `json:"id"`
	Name   string    `json:"name"`   // may be empty
	Result VMOutcome `json:"result"` // "started", "already-running", "migrated" or "refused"
	Host   string    `json:"host"`   // on which it runs now, or empty
	Reason string    `json:"reason"` // why it was refused, or empty
}

// VMOutcome is the kind of a VMResult.
type VMOutcome string

// The values of VMOutcome.
const (
	VMStarted        VMOutcome = "started"
	VMAlreadyRunning VMOutcome = "already-running"
	VMMigrated       VMOutcome = "migrated"
	VMRefused        VMOutcome = "refused"
)

// NewVMResults returns the results in order.
func NewVMResults(service core.ServiceName, vms []VMResult) VMResults {
	sorted := append([]VMResult{}, vms...)
	slices.SortFunc(sorted, func(a, b VMResult) int { return cmp.Compare(a.ID, b.ID) })
	return VMResults{Schema: status.Schema, Service: string(service), VMs: sorted}
}

// Count returns the number of VMs with an outcome.
func (r VMResults) Count(outcome VMOutcome) int {
	count := 0
	for _, vm := range r.VMs {
		if vm.Result == outcome {
			count++
		}
	}
	return count
}

// Text returns a sentence without a full stop.
func (r VMResult) Text() string {
	vm := fmt.Sprint("VM ", r.ID)
	if r.Name != "" {
		vm = fmt.Sprintf("%s (%d)", nameVMs([]string{shortName(r.Name)}, 1), r.ID)
	}
	switch {
	case r.Result == VMStarted:
		return vm + " runs on " + r.Host
	case r.Result == VMAlreadyRunning:
		return vm + " is already running on " + r.Host
	case r.Result == VMMigrated:
		return vm + " is back on " + r.Host
	case r.Host != "":
		return fmt.Sprintf("%s stays on %s: %s", vm, r.Host, r.Reason)
	}
	return fmt.Sprintf("%s was not started: %s", vm, r.Reason)
}

// NothingToReturn is the output of `keepone vm return` without a VM.
const NothingToReturn = "No VM is away from the host from which keepone has moved it"

// VMResultsText writes a line for each VM.
func VMResultsText(w io.Writer, results VMResults, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	if len(results.VMs) == 0 {
		p.Line("%s.", NothingToReturn)
	}
	for _, vm := range results.VMs {
		if vm.Result == VMRefused {
			p.Problem(vm.Text(), "")
		} else {
			p.Wrap("", "  ", vm.Text()+".", 0)
		}
	}
	return p.Print(w)
}

// ChooseFrontEnd returns the given service, or the only one, if `keepone opennebula setup` has been run for it.
func ChooseFrontEnd(s *core.State, service core.ServiceName) (core.ServiceName, error) {
	known := slices.DeleteFunc(s.ServiceNames(), func(name core.ServiceName) bool {
		_, isSetUp := Setups.Get(s, string(name))
		return !isSetUp || (service != "" && name != service)
	})
	switch {
	case len(known) == 1:
		return known[0], nil
	case len(known) > 1:
		return "", fmt.Errorf("there are several front-ends: choose one, such as --service %s", known[0])
	case service != "" && s.Spec.Service(service) == nil:
		return "", fmt.Errorf("there is no service %q: `keepone service list` shows them", core.Truncate(string(service), maxNameLen))
	}
	return "", errors.New("keepone does not manage the VMs yet: run `keepone opennebula setup`")
}

// HostNamed returns OpenNebula's name of the host that has a name there, or in the cluster document. hosts contains all of
// OpenNebula's names.
func HostNamed(s *core.State, hosts []string, name string) (string, error) {
	if slices.Contains(hosts, name) {
		return name, nil
	}
	ofMachine := slices.DeleteFunc(slices.Clone(hosts), func(host string) bool {
		machine, _ := MachineOf(s, host)
		return string(machine) != name
	})
	if len(ofMachine) != 1 {
		return "", fmt.Errorf("OpenNebula has no host %q: `keepone host list` shows them", core.Truncate(name, maxNameLen))
	}
	return ofMachine[0], nil
}
