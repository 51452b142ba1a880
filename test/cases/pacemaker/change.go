package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// managerChanged hands a running service from keepone to Pacemaker and back, by the steps in
// docs/how-to/pacemaker.md. The container is not interrupted, and each manager can move it afterwards.
func managerChanged(ctx context.Context, l *lab.Lab, style string) error {
	c, err := harness.Form(ctx, l)
	if err != nil {
		return err
	}
	seed := lab.SeedCIB(map[string]string{"dc-deadtime": "2s"}, "", "")
	if err := errors.Join(pcmk.InstallAgents(c), l.StartPacemaker(ctx, lab.Pacemaker{Totem: pcmk.Recommended, CIB: seed, Manual: true})); err != nil {
		return err
	}
	if err := l.AwaitPacemaker(ctx, harness.FormLimit); err != nil {
		return err
	}
	m := &pcmk.Managed{Cluster: c, Style: style}
	for _, step := range []struct {
		name string
		do   func(context.Context) error
	}{{"to Pacemaker", func(ctx context.Context) error { return toPacemaker(ctx, m) }}, {"to keepone", func(ctx context.Context) error { return toKeepone(ctx, m) }}} {
		if err := step.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

// toPacemaker follows the steps, then has Pacemaker restart and move the service.
func toPacemaker(ctx context.Context, m *pcmk.Managed) error {
	if err := m.Rests(ctx, 5*time.Second, func(ctx context.Context, _ *lab.Node) error {
		return errors.Join(m.Maintained(ctx, "pacemaker", func() error {
			return errors.Join(m.Shows(ctx, "Pacemaker is in maintenance-mode"), m.LoadSetup(ctx), m.Agree(ctx, pcmk.Bound))
		}), m.Agree(ctx, pcmk.Bound))
	}); err != nil {
		return err
	}
	if _, err := m.Keepone(ctx, m.Node(1), "service", "restart", harness.Service, "--yes"); err != nil {
		return err
	}
	_, _, err := m.Moves(ctx, func(ctx context.Context, _ *lab.Node) error { return m.Pcs(ctx, m.MovedByPCS("move")...) })
	return errors.Join(err, pcmk.NothingShot(m.Cluster))
}

// toKeepone follows the steps back, then has keepone move the service.
func toKeepone(ctx context.Context, m *pcmk.Managed) error {
	if err := m.Rests(ctx, 5*time.Second, func(ctx context.Context, _ *lab.Node) error {
		return errors.Join(m.Maintained(ctx, "keepone", func() error {
			script, err := m.Keepone(ctx, m.Node(1), "pacemaker", "setup", "--style", m.Style, "--remove")
			if err == nil {
				err = harness.Write(m.Node(1), pcmk.CommandsFile, "cd "+pcmk.WorkFolder+"\n"+script)
			}
			return errors.Join(err, says(ctx, m, "", "sh", pcmk.CommandsFile))
		}), harness.Await(ctx, pcmk.Bound, "end of Pacemaker's maintenance mode", func() error {
			out, err := m.Node(1).Exec(ctx, "crm_attribute", "--name", "maintenance-mode", "--query", "--quiet")
			if err == nil && strings.TrimSpace(out) != "false" {
				err = fmt.Errorf("maintenance-mode is %q", out)
			}
			return err
		}))
	}); err != nil {
		return err
	}
	holder, _, err := m.Holder(ctx, m.AnyUp())
	if err != nil {
		return err
	}
	_, err = m.Keepone(ctx, m.Node(1), "switchover", harness.Service, "--to", m.AnyUp(holder).Name)
	return errors.Join(err, m.AwaitRunning(ctx, pcmk.Bound), pcmk.NothingShot(m.Cluster))
}
