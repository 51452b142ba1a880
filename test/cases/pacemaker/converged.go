package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

const cephRecovery = 3 * time.Minute

// twoLossesCase has five nodes, each with a monitor and an OSD, and a real VM.
func twoLossesCase() lab.Case {
	setup := cloud.Setup{Nodes: 5, Real: true, Converged: true, Form: pcmk.FormRecommended, Edits: []harness.Edit{harness.WithDefaults}, Takes: 4 * time.Minute}
	c := pcmk.WithAgents(setup.Case("pcmk/two-of-five-lost", twoLosses))
	c.CephNodes = 5
	return c
}

// twoLosses cuts the power of the holder, and then that of its successor. Both stay off, and each has a VM.
func twoLosses(ctx context.Context, s *cloud.Estate) error {
	m := &pcmk.Managed{Cluster: s.Cluster, Style: pcmk.StyleOne}
	if err := m.CRM(ctx, m.AnyUp(), "crm_attribute", "--name", "stonith-action", "--update", "off"); err != nil {
		return err
	}
	first, err := loseHolderWithVMs(ctx, m, s)
	if err != nil {
		return fmt.Errorf("first loss: %w", err)
	}
	// Ceph would wait for ten minutes until it makes new copies.
	if _, err := s.Ceph(ctx, "osd", "out", fmt.Sprint(first.Index-1)); err != nil {
		return err
	}
	if _, err := loseHolderWithVMs(ctx, m, s); err != nil {
		return fmt.Errorf("second loss: %w", err)
	}
	return errors.Join(s.NothingBroken(ctx), s.AwaitPrinted(ctx, "status", "Another failure would stop the front-end"))
}

// loseHolderWithVMs waits until keepone promises that the cluster survives, and checks that promise.
func loseHolderWithVMs(ctx context.Context, m *pcmk.Managed, s *cloud.Estate) (*lab.Node, error) {
	holder, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return nil, err
	}
	ids, err := s.Create(ctx, holder, "")
	if err != nil {
		return nil, err
	}
	if err := s.AwaitSaid(ctx, cephRecovery, holder, []string{"status", "-o", "json"}, `"answer": "yes"`); err != nil {
		return nil, err
	}
	s.ExpectLoss(ids)
	if _, _, err := m.Loses(ctx, harness.PowerCut); err != nil {
		return nil, err
	}
	return holder, errors.Join(s.AwaitRestart(ctx, ids, holder), s.AwaitVMs(ctx, s.All, holder))
}
