package api

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// disabledWithin is a few heartbeats, and far less than OpenNebula needs to notice a silence.
const disabledWithin = 10 * time.Second

// silentHost lets a host hang for a moment, and then for good, while two VMs are to move there with cold migrations. The first
// VM returns to its source, and the second one never leaves it.
func silentHost(ctx context.Context, s *cloud.Estate) error {
	nodes, err := s.Bystanders(ctx)
	if err != nil {
		return err
	}
	target, source := nodes[0], nodes[1]
	ids, err := s.Create(ctx, source, "NAME = first", "NAME = second")
	if err != nil {
		return err
	}
	hang := func() error {
		s.Away = nodes[:1]
		return errors.Join(target.Pause(ctx), awaitHostState(ctx, s, target, cloud.HostDisabled, disabledWithin))
	}
	return harness.InTurn(
		hang,
		func() error { return errors.Join(target.Continue(ctx), s.AwaitBack(ctx, target)) },
		s.HoldOperations,
		func() error { return beginMoves(ctx, s, ids, target) },
		func() error {
			return harness.Await(ctx, cloud.BootLimit, "the first migration", func() error {
				if len(s.HeldOperations()) == 0 {
					return errors.New("no operation is held")
				}
				return nil
			})
		},
		hang,
		s.ContinueOperations,
		func() error {
			began := time.Now()
			_, _, err := s.TimeSecondStartsWithin(ctx, ids[:1], 3*time.Minute)
			s.Printf("the VM runs again %.1f s after its cold migration has stopped it", time.Since(began).Seconds())
			return err
		},
		func() error {
			return errors.Join(s.AwaitRunsOn(ctx, ids[0], source), target.Continue(ctx), s.AwaitBack(ctx, target))
		},
		func() error {
			return errors.Join(s.NothingBroken(ctx), s.ExpectStarts(ids[0], source.Name, source.Name), s.ExpectStarts(ids[1], source.Name))
		},
	)
}

func awaitHostState(ctx context.Context, s *cloud.Estate, n *lab.Node, want int, bound time.Duration) error {
	return harness.Await(ctx, bound, fmt.Sprintf("the state %d of the host %s", want, n.Name), func() error {
		states, err := s.HostStates(ctx)
		if err == nil && states[n.Index-1] != want {
			err = fmt.Errorf("the hosts have the states %v", states)
		}
		return err
	})
}

// beginMoves starts a plan that migrates the VMs one after the other. OpenNebula 6 has no plans, so only the first VM is migrated.
func beginMoves(ctx context.Context, s *cloud.Estate, ids []int, target *lab.Node) error {
	isOld, err := isBeforeVersion7(ctx, s)
	if isOld || err != nil {
		return errors.Join(err, s.Migrate(ctx, ids[0], target, false))
	}
	// The API takes no plan, so the optimizer is replaced by a script that proposes this one.
	const optimizer, cluster = "/var/lib/one/remotes/scheduler/one_drs/optimize", 0
	plan := "<PLAN><ID>0</ID>"
	for _, id := range ids {
		plan += fmt.Sprintf("<ACTION><VM_ID>%d</VM_ID><OPERATION>migrate</OPERATION><HOST_ID>%d</HOST_ID><DS_ID>-1</DS_ID></ACTION>", id, s.HostID(target))
	}
	if err := asOneadmin(ctx, s.Cluster, fmt.Sprintf(`printf '#!/bin/sh\ncat >/dev/null\necho "%s</PLAN>"\n' >%s`, plan, optimizer)); err != nil {
		return err
	}
	if _, err := s.Oned(ctx, "one.cluster.optimize", cluster); err != nil {
		return err
	}
	return harness.Await(ctx, cloud.BootLimit, "a plan", func() error {
		_, err := s.Oned(ctx, "one.cluster.planexecute", cluster)
		return err
	})
}
