package adopt

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
)

// VMLocation is the location of a VM according to a front-end.
type VMLocation struct {
	Host    string
	Created int64 // Unix time; it tells two VMs with the same ID apart
}

// ErrVMs is returned if the old front-end could start a VM a second time. Nothing was changed.
var ErrVMs = errors.New("the old front-end could start virtual machines a second time, which destroys their disks")

// errNoPlaces is for an adoption that an older version of keepone has switched.
var errNoPlaces = errors.New("keepone has no record of where its VMs ran at the time of the switch")

// parseVMs returns the VMs of a pool that are active, suspended or powered off. OpenNebula chooses a new host
// for the others.
func parseVMs(text string) (map[int]VMLocation, error) {
	const active, suspended, poweroff = 3, 5, 8
	var pool struct {
		VMs []struct {
			ID      int      `xml:"ID"`
			State   int      `xml:"STATE"`
			Created int64    `xml:"STIME"`
			Hosts   []string `xml:"HISTORY_RECORDS>HISTORY>HOSTNAME"`
		} `xml:"VM"`
	}
	if err := xml.Unmarshal([]byte(text), &pool); err != nil {
		return nil, fmt.Errorf("response is not a list of VMs: %w", err)
	}
	all := map[int]VMLocation{}
	for _, vm := range pool.VMs {
		if len(vm.Hosts) > 0 && slices.Contains([]int{active, suspended, poweroff}, vm.State) {
			all[vm.ID] = VMLocation{Host: vm.Hosts[len(vm.Hosts)-1], Created: vm.Created}
		}
	}
	return all, nil
}

// compareVMs returns ErrVMs unless each host runs only the VMs that the old front-end expects there (I3).
// The old front-end's database dates from the switch.
func (a *Adoption) compareVMs(ctx context.Context) error {
	var elsewhere, failures, unasked []string
	// Without the hosts of the old front-end's VMs, no running VM can be shown to be where it belongs.
	lacksPlaces := a.Before.Guests == nil && len(a.Before.Pools["VMs"]) > 0
	for _, host := range a.hosts(ctx) {
		if slices.Contains(a.Checked, host) {
			continue
		}
		a.Say("list the virtual machines on %s", host)
		vms, err := a.machine().vmsOn(ctx, host)
		if err == nil && len(vms) > 0 && lacksPlaces {
			vms, err = nil, errNoPlaces
		}
		if err != nil {
			failures = append(failures, fmt.Sprintf("%s (%v)", host, err))
			unasked = append(unasked, host)
		}
		for _, vm := range vms {
			had := a.Before.Guests[vm.ID]
			// Both front-ends hand out the same IDs, so only the time of creation tells two VMs apart.
			isAnotherVM := !vm.Created.IsZero() && vm.Created.Unix() != had.Created
			if had.Host != host || isAnotherVM {
				elsewhere = append(elsewhere, fmt.Sprintf("one-%d on %s", vm.ID, host))
			}
		}
	}
	switch {
	case len(elsewhere) > 0:
		return fmt.Errorf("%w. It does not know that these VMs are running: %s. Shut them down, or migrate them back to the hosts where they ran before the switch. Then repeat the command",
			ErrVMs, strings.Join(elsewhere, ", "))
	case len(unasked) > 0:
		return fmt.Errorf("%w. These hosts can't be compared: %s. Run `virsh list` there, and shut down the VMs that were started or moved since the switch. Then add --checked %s",
			ErrVMs, strings.Join(failures, ", "), strings.Join(slices.Concat(a.Checked, unasked), ","))
	}
	return nil
}

// hosts returns the names of the old front-end's hosts, and of the hosts that were added to the new front-end
// since. A front-end without hosts starts no VM.
func (a *Adoption) hosts(ctx context.Context) []string {
	all := a.Before.Pools["hosts"]
	if len(all) == 0 {
		return nil
	}
	var now Answers
	session, err := a.machine().session(ctx)
	if err == nil {
		now, err = ask(ctx, direct(a.Address), session)
	}
	if err != nil { // that may be the reason for the undo
		a.Say("hosts that were added since the switch are not checked, because the service %s does not list them: %v", a.Service, err)
	}
	var names []string
	for _, host := range slices.Concat(all, now.Pools["hosts"]) {
		if _, name, _ := strings.Cut(host, " "); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// vmsOn returns the VMs that a host runs. It logs in there as the old front-end does.
func (m Machine) vmsOn(ctx context.Context, host string) ([]libvirt.VM, error) {
	return libvirt.VMs(ctx, libvirt.Remote(func(ctx context.Context, script string) ([]byte, error) {
		out, err := m.Run(ctx, nil, ssh.AsOneadmin(host, script)...)
		return []byte(out), err
	}))
}
