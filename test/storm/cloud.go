package storm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// This file has what a storm needs in addition if Ceph and virtual machines run on the nodes.

// stormVMs is the number of virtual machines. Each one is emulated, and writes to its disk all the time.
const stormVMs = 2

// formCloud forms a cluster with virtual machines on the holder and on another node.
func formCloud(ctx context.Context, l *lab.Lab) (subject, error) {
	c, err := harness.Form(ctx, l, harness.LimitsByDefault)
	if err != nil {
		return subject{}, err
	}
	s, err := cloud.AddEstate(ctx, c, true, "kvm")
	if err != nil {
		return subject{}, err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return subject{}, err
	}
	for _, n := range [stormVMs]*lab.Node{holder, c.AnyUp(holder)} {
		if _, err := s.Create(ctx, n, fmt.Sprint("NAME = storm-", n.Name)); err != nil {
			return subject{}, err
		}
	}
	return subject{Cluster: c, estate: s}, s.AwaitAddressesKnown(ctx)
}

// cloudUnhealthy returns what is missing for a healthy cloud: Ceph has all its daemons, OpenNebula uses every host, and every
// virtual machine runs and writes.
func (s *storm) cloudUnhealthy(ctx context.Context) error {
	states, err := s.estate.HostStates(ctx)
	if err != nil || slices.ContainsFunc(states, func(state int) bool { return state != cloud.HostMonitored }) {
		return errors.Join(err, fmt.Errorf("OpenNebula's hosts have the states %v", states))
	}
	vms, err := s.estate.VMs(ctx)
	if err != nil {
		return err
	}
	for _, g := range vms {
		if isOfTenant(g.Name) { // see judgeTenant
			continue
		}
		if !g.Runs() {
			s.startIfHeldBack(ctx, g)
			return fmt.Errorf("virtual machine %d has the state %d and the LCM state %d", g.ID, g.State, g.LCM)
		}
		if err := s.writesAgain(g.ID); err != nil {
			return err
		}
	}
	summary, err := s.Ceph(ctx, "status")
	if err != nil {
		return err
	}
	if !strings.Contains(summary, "3 up") || strings.Contains(summary, "out of quorum") {
		return errors.New("a monitor or an OSD of Ceph is missing")
	}
	return nil
}

// startIfHeldBack follows the advice for a VM that keepone has restarted too often, or takes for a suspect. A storm gets there within
// minutes.
func (s *storm) startIfHeldBack(ctx context.Context, g cloud.VM) {
	id := strconv.Itoa(g.ID)
	out, err := s.AnyUp().Exec(ctx, s.Program(), "vm", "show", id, "-o", "json")
	var report opennebula.VMReport
	if err != nil || json.Unmarshal([]byte(out), &report) != nil || !report.NeedsRequest {
		return
	}
	if _, err := s.Keepone(ctx, s.AnyUp(), "vm", "start", id); err == nil {
		s.tell.Say("        an operator starts virtual machine %d: %s", g.ID, report.Reason)
	}
}

// onlyLimitLeavesVMsUnprotected reports whether there are unprotected VMs, and all of them have used up their restarts. That warning
// is true for an hour after a storm.
func (s *storm) onlyLimitLeavesVMsUnprotected(ctx context.Context) bool {
	out, _ := s.Keepone(ctx, s.AnyUp(), "vm", "list", "--wait", "--unprotected", "-o", "json") // with such a VM the exit code is 1
	var list opennebula.VMList
	if json.Unmarshal([]byte(out), &list) != nil || len(list.VMs) == 0 {
		return false
	}
	isOther := func(r opennebula.Reason) bool { return r.Kind != opennebula.ReasonRestartLimit }
	return !slices.ContainsFunc(list.VMs, func(vm opennebula.VMProtection) bool {
		return len(vm.Reasons) == 0 || slices.ContainsFunc(vm.Reasons, isOther)
	})
}

// vmProgress is the newest write of a virtual machine.
type vmProgress struct{ lives, wrote int }

// writesAgain returns an error unless a virtual machine has written since the first check after the last fault.
func (s *storm) writesAgain(id int) error {
	lives := s.VMLives(id)
	if len(lives) == 0 {
		return fmt.Errorf("virtual machine %d has never booted", id)
	}
	now := vmProgress{len(lives), lives[len(lives)-1].Wrote}
	first, wasChecked := s.vmsAtRepair[id]
	if !wasChecked {
		s.vmsAtRepair[id] = now
	}
	if !wasChecked || now == first || now.wrote == 0 {
		return fmt.Errorf("virtual machine %d has not written since the repair", id)
	}
	return nil
}

// judgeVMs adds the virtual machines that have lost a write or have run twice to the verdict.
func (s *storm) judgeVMs(ctx context.Context, v *verdict) {
	boots := 0
	for _, id := range s.estate.All {
		boots += len(s.VMLives(id))
	}
	s.tell.Say("%d virtual machines were restarted %d times", stormVMs, boots-stormVMs)
	if s.tenant != nil {
		s.judgeTenant(ctx, v)
	}
	if err := s.estate.NothingBroken(ctx); err != nil {
		v.Broken = v.Broken || errors.Is(err, lab.ErrBroken)
		v.Violations = append(v.Violations, err.Error())
	}
}

// ofFirstImage returns the writes to the image that was written first, which is the service's volume.
func ofFirstImage(spans []lab.WriteSpan) []lab.WriteSpan {
	return slices.DeleteFunc(slices.Clone(spans), func(span lab.WriteSpan) bool { return span.Image != spans[0].Image })
}
