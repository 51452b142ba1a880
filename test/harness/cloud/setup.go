// Package cloud adds OpenNebula's hosts and VMs to a cluster, and observes them.
package cloud

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// In these cases keepone restarts the virtual machines of lost hosts. Those with many virtual machines have
// processes that stand for them: a real one takes an emulated processor for 8 s to boot.

// Setup describes a cluster whose nodes are KVM hosts.
type Setup struct {
	Nodes int
	Real  bool // see estate
	Guard bool // the last node is a host without keeponed
	Edits []harness.Edit
	Form  harness.FormFunc // nil: without Pacemaker

	Converged  bool          // each node has a monitor and an OSD, with Ceph's default timing
	LogWriters bool          // see lab.Case
	Takes      time.Duration // if it is far above a minute
}

// Case returns a case that gets the formed cluster.
func (g Setup) Case(name string, run func(context.Context, *Estate) error) lab.Case {
	c := lab.Case{Name: name, Nodes: g.Nodes, LogWriters: g.LogWriters, Limit: max(2*harness.CaseLimit, 3*g.Takes), Needs: harness.Needs, Run: func(ctx context.Context, t *lab.T) error {
		edits := slices.Clone(g.Edits)
		if g.Guard {
			edits = slices.Insert(edits, 0, WithKVMHost) // first, because it writes a new document
		}
		c, err := g.Form.OrDefault()(ctx, t.Lab, edits...)
		if err != nil {
			return err
		}
		s, err := AddEstate(ctx, c, g.Real, "kvm")
		if err == nil {
			err = run(ctx, s)
		}
		if err != nil && s != nil {
			s.Logf("log of the front-end:\n%s", s.Log(ctx))
		}
		return err
	}}
	if g.Converged {
		c.CephSpread = true
		c.CephTiming = lab.CephDefaults
	}
	if g.Real {
		c.Takes = max(time.Minute, g.Takes)
		c.Prepare = func(ctx context.Context, host *lab.Host, work string) error {
			if err := lab.PrepareVMs(ctx, work); err != nil || !g.Guard {
				return err
			}
			return harness.GetSSHServer(ctx, host, work)
		}
	}
	return c
}
