package api

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	softGroup = "NAME = spread\nKEEPONE_SOFT = yes\nROLE = [ NAME = web, POLICY = ANTI_AFFINED ]"
	inGroup   = "NAME = web\nVMGROUP = [ VMGROUP_NAME = spread, ROLE = web ]"
)

// groups cuts the power of a host with a tenant's VMs, a member of a soft VM group, and a VM that is off.
func groups(ctx context.Context, s *cloud.Estate) error {
	if _, err := s.Allocate(ctx, "vmgroup", softGroup); err != nil {
		return err
	}
	n, ids, err := s.Victim(ctx, "NAME = greedy\nKEEPONE_PRIORITY = 1000\nKEEPONE_WAIT = 1h", "NAME = follower", "NAME = spare", inGroup)
	if err != nil {
		return err
	}
	greedy, follower, spare, web := ids[0], ids[1], ids[2], ids[3]
	for _, other := range s.Others(n) {
		if _, err := s.Create(ctx, other, inGroup); err != nil {
			return err
		}
	}
	up := s.AnyUp(n)
	says := func(command string, texts ...string) func() error {
		return func() error { return s.Says(ctx, up, strings.Fields(command), texts...) }
	}
	addTenant := fmt.Sprintf("onegroup create shop && oneuser create ann secret --group shop && onevm chown %d,%d ann shop", greedy, follower)
	return harness.InTurn(
		func() error {
			return errors.Join(s.Act(ctx, spare, "poweroff-hard"), asOneadmin(ctx, s.Cluster, addTenant))
		},
		func() error {
			return s.AwaitState(ctx, spare, "off", func(g cloud.VM) bool { return g.State == cloud.VMPoweroff })
		},
		func() error { return s.AwaitPrinted(ctx, fmt.Sprint("vm show ", web), "Power loss: it restarts on") },
		func() error { s.Away = []*lab.Node{n}; return n.PowerCut(ctx) },

		// The tenant delays only its own VM, and the soft rule keeps no VM down.
		func() error { return s.AwaitRestart(ctx, []int{greedy, web}, n) },
		func() error { return s.AwaitPrinted(ctx, "vm show follower", "greedy gets 60 min", "keepone vm start") },
		func() error { return s.AwaitPrinted(ctx, fmt.Sprint("vm show ", web), "it breaks a soft rule") },
		says("vm start follower spare --host "+up.Name, "runs on "+up.Name),
		func() error { return errors.Join(awaitOn(ctx, s, up, follower, spare), s.StartedOnce(ids, n)) },

		// The rule is restored without an operator. The other VMs return on request.
		func() error { return s.AwaitBack(ctx, n) },
		func() error { return awaitOn(ctx, s, n, web) },
		says("vm return "+n.Name, "is back on "+n.Name),
		func() error { return errors.Join(awaitOn(ctx, s, n, ids...), s.NothingBroken(ctx)) },
		func() error { return s.AwaitPrinted(ctx, "status", "Nothing is wrong.") },
	)
}

// awaitOn waits until some VMs run on a node.
func awaitOn(ctx context.Context, s *cloud.Estate, n *lab.Node, ids ...int) error {
	for _, id := range ids {
		if err := s.AwaitState(ctx, id, "on "+n.Name, func(g cloud.VM) bool { return g.Runs() && g.Host == n.Name }); err != nil {
			return err
		}
	}
	return nil
}
