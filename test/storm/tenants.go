package storm

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// This file adds a user who works with VMs of a real OpenNebula all the time, so that the faults hit their operations.

const (
	tenantPace = 2 * time.Second
	// tenantVMs is how many VMs the user keeps busy. maxTenantVMs includes those that are stuck.
	tenantVMs, maxTenantVMs = 4, 12
	tenantPrefix            = "tenant-"
	// finishTime is how long after the last fault each VM must be usable, or named in the status.
	finishTime = 2 * time.Minute
)

// tenant is that user. Its fields may be read after stop.
type tenant struct {
	stop     func()
	created  []int
	accepted int // operations
}

func isOfTenant(name string) bool { return strings.HasPrefix(name, tenantPrefix) }

func (s *storm) startTenant(ctx context.Context) *tenant {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	t := &tenant{stop: func() { cancel(); <-done }}
	random := rand.New(rand.NewPCG(s.orders.Seed, 0))
	go func() {
		defer close(done)
		for turn := 0; harness.Pass(ctx, tenantPace) == nil; turn++ {
			if t.work(ctx, s.estate.Cloud, random, turn) == nil { // the front-end may be away
				t.accepted++
			}
		}
	}()
	return t
}

// work begins one operation.
func (t *tenant) work(ctx context.Context, o *cloud.Cloud, random *rand.Rand, turn int) error {
	all, err := o.VMs(ctx)
	if err != nil {
		return err
	}
	own := slices.DeleteFunc(all, func(g cloud.VM) bool { return !isOfTenant(g.Name) })
	usable := slices.DeleteFunc(slices.Clone(own), func(g cloud.VM) bool { return !g.IsUsable() })
	if len(own) < tenantVMs || (len(usable) == 0 && len(own) < maxTenantVMs && random.IntN(10) == 0) {
		id, err := o.Allocate(ctx, "vm", o.VMTemplate(fmt.Sprint("NAME = ", tenantPrefix, turn)), false)
		if err == nil {
			t.created = append(t.created, id)
		}
		return err
	}
	if len(usable) == 0 {
		return errors.New("every VM is busy")
	}
	g := usable[random.IntN(len(usable))]
	if !g.Runs() {
		return o.Act(ctx, g.ID, "resume")
	}
	others := o.Others(o.Named(g.Host))
	target := others[random.IntN(len(others))]
	operations := []func() error{
		func() error { return migrateIfInUse(ctx, o, g.ID, target, true) },
		func() error { return migrateIfInUse(ctx, o, g.ID, target, false) },
		func() error { return o.AttachDisk(ctx, g.ID) },
		func() error { return o.AttachNIC(ctx, g.ID) },
		func() error { return o.SnapshotDisk(ctx, g.ID) },
		func() error { return o.Act(ctx, g.ID, "poweroff") },
		func() error { return o.Act(ctx, g.ID, "terminate-hard") },
	}
	return operations[random.IntN(len(operations))]()
}

// migrateIfInUse checks the target as a user would. OpenNebula itself accepts a disabled one.
func migrateIfInUse(ctx context.Context, o *cloud.Cloud, id int, target *lab.Node, isLive bool) error {
	var host struct {
		State int `xml:"STATE"`
	}
	if err := o.Read(ctx, &host, "one.host.info", o.HostID(target)); err != nil {
		return err
	}
	if host.State != cloud.HostMonitored {
		return errors.New("the target is not in use")
	}
	return o.Migrate(ctx, id, target, isLive)
}

// judgeTenant adds the user's VMs that have run twice or are stuck unnoticed to the verdict, and then deletes all.
func (s *storm) judgeTenant(ctx context.Context, v *verdict) {
	s.tenant.stop()
	named, err := s.estate.AwaitUsableOrNamed(ctx, finishTime)
	if err != nil {
		v.Violations = append(v.Violations, err.Error())
	}
	s.tell.Say("a user began %d operations on %d virtual machines; %d are not usable: %+v", s.tenant.accepted, len(s.tenant.created), len(named), named)
	_, _ = s.Keepone(ctx, s.AnyUp(), "opennebula", "reconcile", harness.Service) // for the log
	s.Logf("log of the front-end:\n%s", s.estate.Log(ctx))
	for _, id := range s.tenant.created {
		starts, _ := s.VMStarts(id) // it may never have started
		if strings.Contains(strings.Join(starts, " "), "twice") {
			v.Broken = true
			v.Violations = append(v.Violations, fmt.Sprintf("virtual machine %d ran twice at the same time: %v", id, starts))
		}
	}
	s.estate.All = append(s.estate.All, s.tenant.created...)
	s.deleteTenantVMs(ctx)
}

// deleteTenantVMs lets the status come to rest.
func (s *storm) deleteTenantVMs(ctx context.Context) {
	const deleteVM = 3
	all, err := s.estate.VMs(ctx)
	for _, g := range all {
		if isOfTenant(g.Name) {
			_, failure := s.estate.Oned(ctx, "one.vm.recover", g.ID, deleteVM)
			err = errors.Join(err, failure)
		}
	}
	if err != nil {
		s.Logf("delete the user's virtual machines: %v", err)
	}
}
