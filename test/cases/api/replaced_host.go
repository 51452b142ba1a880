package api

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// replacedHost follows "Replace a dead node" of docs/how-to/repair-a-node.md. The new machine has another SSH host key, and both the front-end and
// a peer know the old one.
func replacedHost(ctx context.Context, s *cloud.Estate) error {
	nodes, err := s.Bystanders(ctx)
	if err != nil {
		return err
	}
	n, peer := nodes[0], nodes[1]
	ids, err := s.Create(ctx, peer, "")
	if err != nil {
		return err
	}
	migrate := func(to *lab.Node) func() error {
		return func() error { return errors.Join(s.Migrate(ctx, ids[0], to, true), s.AwaitRunsOn(ctx, ids[0], to)) }
	}
	staysOutOfUse := func(origin string) func() error {
		return func() error {
			err := s.AwaitOutput(ctx, "status", n.Name+" is back, but gets no VMs", origin+" can't log in to "+n.Name, "ssh-keygen -R "+n.Name)
			return errors.Join(err, awaitHostState(ctx, s, n, cloud.HostDisabled, time.Second))
		}
	}
	forget := "ssh-keygen -R " + n.Name
	return harness.InTurn(
		migrate(n), migrate(peer),
		func() error { return errors.Join(harness.CutWithBMC(ctx, n), n.Reinstall()) },
		func() error {
			return harness.Await(ctx, cloud.RestartLimit, "the confirmation", func() error {
				return s.Says(ctx, peer, []string{"fence", "confirm", n.Name, "--yes"})
			})
		},
		func() error {
			return errors.Join(n.BMC().Heal(ctx), n.PowerOn(ctx), harness.Write(n, harness.NodeFile, s.NodeFileText(n)))
		},
		func() error { return errors.Join(s.Admit(ctx, peer, n), harness.Boot(ctx, n)) },
		staysOutOfUse("the front-end"),
		func() error { return s.AwaitPrinted(ctx, "doctor", forget) },
		func() error { return asOneadmin(ctx, s.Cluster, forget) },
		func() error { return harness.Pass(ctx, 15*time.Second) }, // for the next check
		staysOutOfUse(peer.Name),
		func() error {
			_, err := peer.Exec(ctx, "runuser", "-u", "oneadmin", "--", "sh", "-c", forget)
			return err
		},
		func() error { return s.AwaitBack(ctx, n) },
		func() error { _, err := s.Create(ctx, n, ""); return err },
		migrate(n), migrate(peer),
		func() error { return s.NothingBroken(ctx) },
	)
}
