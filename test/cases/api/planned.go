package api

import (
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
)

// plannedWork drains a node and returns its VMs, reboots all nodes in a roll, and then runs the battery down.
func plannedWork(p *harness.Plant) error {
	ctx := p.Ctx
	s, err := cloud.AddEstate(ctx, p.Cluster, false, "kvm")
	if err != nil {
		return err
	}
	holder, _, err := p.Holder(ctx, p.Node(1))
	if err != nil {
		return err
	}
	n := p.Others(holder)[0]
	ids, err := s.Create(ctx, n, "", "")
	if err != nil {
		return err
	}
	allRun := func() error {
		return errors.Join(s.AwaitHosts(ctx), s.AwaitRestart(ctx, ids, nil))
	}
	wereNotRestarted := func() error {
		for _, id := range ids {
			if lives := s.VMLives(id); len(lives) > 1 {
				return fmt.Errorf("virtual machine %d has booted again: %+v", id, lives)
			}
		}
		return nil
	}
	err = harness.InTurn(
		p.Prints(holder, "drain "+n.Name+" --guests --yes", true),
		func() error { return s.AwaitRestart(ctx, ids, n) },
		p.Prints(holder, "undrain "+n.Name, true), allRun,
		p.Prints(holder, "vm return "+n.Name, true, "is back on "+n.Name),
		func() error { return awaitOn(ctx, s, n, ids...) },
		p.Prints(holder, "roll --reboot --yes --no-wait", true),
		p.Shows(4*harness.PlanBound, "roll status", "The roll is complete"), p.Boots(1, 1, 1), allRun, wereNotRestarted,
		func() error { s.ExpectLoss(ids); return nil },
		p.ConfigureUPS(""), p.Battery("OB LB", 10), p.OnlyOn(2*harness.PlanBound),
		p.Battery("OL", 80), p.SwitchOn(p.Node(2)),
		p.Shows(2*harness.PlanBound, "power status", harness.RunsAgain, "Virtual machines that keepone had stopped: 2"), allRun,
		p.Boots(2, 2, 2), p.Shows(harness.PlanBound, "status", "Nothing is wrong."),
	)
	if err != nil {
		s.Logf("log of the front-end:\n%s", s.Log(ctx))
	}
	return err
}
