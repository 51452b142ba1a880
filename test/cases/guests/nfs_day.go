package guests

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// nfsDay is an ordinary day for a VM whose only disk is on a real NFS server. No node has the bridge that its template names,
// so only its disk file can show that it works.
type nfsDay struct {
	*nfsCloud
	host *lab.Node
}

func nfsDayCase() lab.Case {
	return nfsCaseOf("vm/day-nfs", 16*time.Minute, func(ctx context.Context, s *nfsCloud) error {
		holder, _, err := s.Holder(ctx, s.AnyUp())
		if err != nil {
			return err
		}
		day := nfsDay{s, s.Others(holder)[0]}
		if err := day.startVM(ctx, holder); err != nil {
			return err
		}
		for _, d := range cloud.NetworkDisturbances {
			if err := day.expectNoHarm(ctx, holder, d); err != nil {
				return fmt.Errorf("%s: %w", d.Name, err)
			}
		}
		return nil
	})
}

func (s nfsDay) startVM(ctx context.Context, holder *lab.Node) error {
	if err := cloud.MountSharedDatastore(ctx, s.Nodes()); err != nil {
		return err
	}
	if _, err := s.Deploy(ctx, fmt.Sprint(s.host.Index-1), cloud.OnlyOnAShare+cloud.PortableVM); err != nil {
		return err
	}
	if _, err := s.awaitVM(ctx, "", "true"); err != nil {
		return err
	}
	return s.awaitOutput(ctx, holder, "vm list", "outside-ceph")
}

func (s nfsDay) expectNoHarm(ctx context.Context, holder *lab.Node, d cloud.Disturbance) error {
	before := cloud.VMProcess(ctx, s.host, 0)
	harm, err := cloud.HarmOf(ctx, s.Nodes(), holder, func() error {
		return harness.InTurn(
			func() error { return d.Run(ctx, s, s.host) },
			func() error { return s.PassOnNodes(ctx, cloud.Aftermath) },
			func() error {
				return errors.Join(s.AwaitOnline(ctx, machines.FormLimit), s.AwaitRunning(ctx, machines.FormLimit))
			},
		)
	})
	if before == "" || cloud.VMProcess(ctx, s.host, 0) != before {
		harm.VMs++
	}
	s.Printf("%s: %s", d.Name, harm)
	if harm != (cloud.Harm{}) {
		return errors.Join(fmt.Errorf("%w: no machine has failed: %s", lab.ErrBroken, harm), err)
	}
	if err == nil && d.Name == "management-lost" {
		err = s.awaitOutput(ctx, holder, "history", "its VMs work")
	}
	return err
}

// ShutDown implements cloud.DaySite. No disturbance of the network calls it.
func (nfsDay) ShutDown(context.Context, *lab.Node) error { return errors.ErrUnsupported }
