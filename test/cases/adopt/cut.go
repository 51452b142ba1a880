package adopt

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// silenceBound is longer than the old machine waits for keepone before it starts its front-end
// again.
const silenceBound = 150 * time.Second

// moment is a step of an adoption at which a node loses its power.
type moment struct {
	name string
	says string // by keepone adopt
	old  bool   // the old front-end must run afterwards
	ours bool   // keepone's must run afterwards
}

var moments = []moment{
	{name: "image is created", says: "create image", old: true},
	{name: "files are copied", says: "  at most ", old: true},
	{name: "last copy", says: "stop the old front-end", old: true},
	{name: "switch", says: "all data is in the volume"},
	{name: "old one is off", says: "the old front-end is off", ours: true},
	{name: "service starts", says: "is assigned to", ours: true},
}

// cutPower cuts the power of either side at each of the moments. Afterwards exactly one front-end
// runs, with every acknowledged record, and the adoption continues or can be undone.
func (s *adoptSite) cutPower(ctx context.Context, moments []moment) error {
	for _, m := range moments {
		for _, victim := range []*lab.Node{s.node, s.host} {
			s.Logf("power cut of %s while: %s", victim.Name, m.name)
			if err := s.cutAt(ctx, m, victim); err != nil {
				return fmt.Errorf("power cut of %s while: %s: %w", victim.Name, m.name, err)
			}
		}
	}
	return s.t.Summarize(fmt.Sprintf("power-cuts=%d", 2*len(moments)))
}

func (s *adoptSite) cutAt(ctx context.Context, m moment, victim *lab.Node) error {
	r, err := s.Start(ctx, s.node, "adopt", harness.Target, "--size", "2G", "--yes")
	if err != nil {
		return err
	}
	if err := harness.Await(ctx, 3*time.Minute, m.name, func() error {
		if !strings.Contains(r.Output(), m.says) {
			return errors.New("not yet")
		}
		return nil
	}); err != nil {
		return errors.Join(err, fmt.Errorf("it said: %s", r.Output()))
	}
	if err := victim.Reset(ctx); err != nil {
		return err
	}
	if victim == s.node {
		_, _ = r.Wait(harness.AtOnce) // it ended with its node
		if err := s.resume(ctx); err != nil {
			return err
		}
	} else {
		if err := s.bootOld(ctx); err != nil {
			return err
		}
		code, err := r.Wait(silenceBound)
		s.Logf("keepone adopt ended with %d: %s", code, r.Output())
		if err != nil {
			return err
		}
		if code == harness.ExitDone { // the old machine was back before keepone missed it
			m.old, m.ours = false, true
		}
	}
	return s.settled(ctx, m)
}

// resume boots keepone's node and does what its unit keepone-adopt.service does there.
func (s *adoptSite) resume(ctx context.Context) error {
	if err := errors.Join(harness.Boot(ctx, s.node), s.giveKey(ctx)); err != nil {
		return err
	}
	return harness.Await(ctx, silenceBound, "the adoption continued", func() error {
		_, err := s.Keepone(ctx, s.node, "adopt", "--resume", "--service", harness.Service)
		return err
	})
}

// settled checks that exactly one front-end answers, the right one, and with all records. Then it
// goes back to the old one.
func (s *adoptSite) settled(ctx context.Context, m moment) error {
	if _, err := s.users.AwaitAck(ctx, time.Now(), silenceBound); err != nil {
		return err
	}
	old, ours := s.host.Running(lab.FrontendProgram), s.node.Running(lab.FrontendProgram)
	s.Logf("front-ends: %d on the old machine, %d of keepone", old, ours)
	if old+ours != 1 || m.old && old != 1 || m.ours && ours != 1 {
		return fmt.Errorf("%d front-ends run on the old machine, and %d of keepone", old, ours)
	}
	if _, err := s.verify(ctx); err != nil {
		return err
	}
	if ours == 1 {
		return s.undo(ctx)
	}
	s.users = s.t.Client(ctx, s.Address)
	return s.referee.verdict()
}
