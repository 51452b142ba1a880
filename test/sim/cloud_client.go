package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
)

// onedOf implements restart.Cloud for the daemon of one node. Unlike those of xmlrpc.go its calls take time, so a
// fault can strike between two of them.
type onedOf struct {
	c *cloud
	d *daemon
}

// call takes the time of a call, and then carries it out if the front-end runs on this node.
func (o onedOf) call(ctx context.Context, do func() error) error {
	w := o.c.w
	processOf(ctx).sleep(w.between(2*time.Millisecond, 20*time.Millisecond))
	if !w.onedResponds(o.d.n) {
		return errors.New("connection refused")
	}
	if err := spanOf(ctx).Err(); err != nil {
		return err
	}
	err := do()
	if refusal, is := errors.AsType[*xmlrpc.Refusal](err); is && refusal.Code == xmlrpc.CodeAuthorization {
		return fmt.Errorf("%w: %w", oned.ErrNotPermitted, err) // as the real client does
	}
	return err
}

// run is call for something that oned never refuses.
func (o onedOf) run(ctx context.Context, do func()) error {
	return o.call(ctx, func() error {
		do()
		return nil
	})
}

func (o onedOf) Offers(ctx context.Context) (all []oned.Offer, err error) {
	err = o.run(ctx, func() {
		for _, h := range o.c.hosts {
			if !h.n.witness {
				all = append(all, h.withUnusedMemory(o.c.db.Offer(&h.Host)))
			}
		}
	})
	return all, err
}

func (o onedOf) VMSet(ctx context.Context, ids []int) ([]oned.VM, error) {
	all, err := o.VMs(ctx)
	return slices.DeleteFunc(all, func(vm oned.VM) bool { return !slices.Contains(ids, vm.ID) }), err
}

func (o onedOf) VMs(ctx context.Context) (all []oned.VM, err error) {
	err = o.run(ctx, func() {
		for _, g := range o.c.vms {
			if g.State == oned.StateDone {
				continue
			}
			all = append(all, oned.VM{
				ID: g.ID, Name: g.Name(), State: g.State, LCM: g.LCM, Resched: g.Resched, Lock: g.Lock,
				Host: g.Current().Host, HostID: g.Current().HostID, Action: g.Current().Action,
			})
		}
	})
	return all, err
}

func (o onedOf) Details(ctx context.Context, vm int) (d oned.Details, err error) {
	err = o.run(ctx, func() {
		d = cloneDetails(o.c.vms[vm].Details)
		d.Needs.WritesOutsideCeph = o.c.vms[vm].writesOutsideCeph
	})
	return d, err
}

func (o onedOf) SharedDatastores(ctx context.Context) (map[int]bool, error) {
	return map[int]bool{0: true}, o.run(ctx, func() {})
}

func (o onedOf) GroupRules(ctx context.Context) (map[int]oned.Rules, error) {
	return nil, o.run(ctx, func() {})
}

func (o onedOf) Tenants(ctx context.Context) (map[int]oned.Tenant, error) {
	return nil, o.run(ctx, func() {})
}

func (o onedOf) Replicas(ctx context.Context) (map[int][]int, error) {
	return nil, o.run(ctx, func() {})
}

func (o onedOf) SetHost(ctx context.Context, host int, status oned.HostStatus) error {
	return o.run(ctx, func() { o.c.db.SetHost(o.c.db.Host(host), status) })
}

func (o onedOf) MarkLost(ctx context.Context, host int, lost bool) error {
	return o.setMark(ctx, host, onedtest.MarkLost, lost)
}

func (o onedOf) MarkAgentRestart(ctx context.Context, host int, restarts bool) error {
	return o.setMark(ctx, host, onedtest.MarkAgentRestart, restarts)
}

func (o onedOf) MarkDrained(ctx context.Context, host int, drained bool) error {
	return o.setMark(ctx, host, onedtest.MarkDrained, drained)
}

func (o onedOf) setMark(ctx context.Context, host int, name string, set bool) error {
	value := ""
	if set {
		value = "yes"
	}
	return o.run(ctx, func() { o.c.db.Mark(o.c.db.Host(host), name, value) })
}

// ReportLost has no effect for a host that is offline, because monitord drops its messages.
func (o onedOf) ReportLost(ctx context.Context, host int, others []int) error {
	return o.run(ctx, func() {
		if o.c.hosts[host].State == oned.HostOffline {
			return
		}
		for _, g := range o.c.vms {
			if g.Current().HostID == host && g.LCM == oned.LCMRunning && !slices.Contains(others, g.ID) {
				g.Set(oned.LCMUnknown)
			}
		}
	})
}

func (o onedOf) ReportDown(ctx context.Context, host int, vms map[int]string) error {
	var others []int
	for _, g := range o.c.vms {
		if _, isReported := vms[g.ID]; !isReported {
			others = append(others, g.ID)
		}
	}
	return o.ReportLost(ctx, host, others)
}

func (o onedOf) ReportRunning(ctx context.Context, host, vm int, _ string) error {
	return o.run(ctx, func() {
		g := o.c.vms[vm]
		if g.Current().HostID == host && o.c.hosts[host].State != oned.HostOffline {
			o.c.db.Reported(&g.VM, true)
		}
	})
}

func (o onedOf) Migrate(ctx context.Context, vm, host int) error {
	return o.call(ctx, func() error { return o.c.db.Migrate(o.c.db.VM(vm), o.c.db.Host(host), false) })
}

func (o onedOf) Recover(ctx context.Context, vm int, how oned.Recovery) error {
	return o.call(ctx, func() error { return o.c.db.Recover(o.c.db.VM(vm), how) })
}

func (o onedOf) Act(ctx context.Context, vm int, action string) error {
	return o.call(ctx, func() error { return o.c.db.Act(o.c.db.VM(vm), action) })
}

func (o onedOf) Lock(ctx context.Context, vm int, level oned.Lock) error {
	return o.call(ctx, func() error { return o.c.db.SetLock(o.c.db.VM(vm), level) })
}

func (o onedOf) Unlock(ctx context.Context, vm int) error { return o.Lock(ctx, vm, oned.Unlocked) }

func (onedOf) Version(context.Context) (string, error) { return onedtest.Version, nil }

// ResetReady does nothing, because the VMs of the simulator do not report READY.
func (onedOf) ResetReady(context.Context, int) error { return nil }

// Plan returns no plan, because the simulator's users migrate their VMs themselves.
func (onedOf) Plan(context.Context, int) (oned.Plan, error) { return oned.Plan{}, nil }

func (onedOf) DeletePlan(context.Context, int) error { return errors.New("there is no plan") }
