package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	for _, style := range []string{styleOne, stylePromotable} {
		lab.Register(lab.Case{
			Name: "pcmk/manager-changed-" + style, Limit: managedLimit, Needs: managedNeeds, Takes: time.Minute,
			Run: func(ctx context.Context, t *lab.T) error { return managerChanged(ctx, t.Lab, style) },
		})
	}
}

// managerChanged hands a running service from keepone to Pacemaker and back, by the steps in
// docs/pacemaker.md. The container is not interrupted, and each manager can move it afterwards.
func managerChanged(ctx context.Context, l *lab.Lab, style string) error {
	c, err := form(ctx, l)
	if err != nil {
		return err
	}
	seed := lab.SeedCIB(map[string]string{"dc-deadtime": "2s"}, "", "")
	if err := errors.Join(c.installAgents(), l.StartPacemaker(ctx, lab.Pacemaker{Totem: recommended, CIB: seed, Manual: true})); err != nil {
		return err
	}
	if err := l.AwaitPacemaker(ctx, formLimit); err != nil {
		return err
	}
	m := &managed{cluster: c, style: style}
	for _, step := range []struct {
		name string
		do   func(context.Context) error
	}{{"to Pacemaker", m.toPacemaker}, {"to keepone", m.toKeepone}} {
		if err := step.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

// toPacemaker follows the steps, then has Pacemaker restart and move the service.
func (m *managed) toPacemaker(ctx context.Context) error {
	if err := m.rests(ctx, 5*time.Second, func(ctx context.Context, _ *lab.Node) error {
		return errors.Join(m.maintained(ctx, "pacemaker", func() error {
			return errors.Join(m.shows(ctx, "Pacemaker is in maintenance-mode"), m.loadSetup(ctx), m.agree(ctx, managedBound))
		}), m.agree(ctx, managedBound))
	}); err != nil {
		return err
	}
	if _, err := m.keepone(ctx, m.Node(1), "service", "restart", service, "--yes"); err != nil {
		return err
	}
	_, _, err := m.moves(ctx, func(ctx context.Context, _ *lab.Node) error { return m.pcs(ctx, m.movedByPCS("move")...) })
	return errors.Join(err, m.nothingShot())
}

// loadSetup loads the configuration that keepone prints into Pacemaker.
func (m *managed) loadSetup(ctx context.Context) error {
	const file = workFolder + "setup.xml"
	cib, err := m.keepone(ctx, m.Node(1), "pacemaker", "setup", "--style", m.style, "--format", "xml")
	if err != nil {
		return err
	}
	if err := put(ctx, m.Node(1), file, cib); err != nil {
		return err
	}
	return m.crm(ctx, m.Node(1), "cibadmin", "--modify", "--allow-create", "--scope", "configuration", "--xml-file", file)
}

// toKeepone follows the steps back, then has keepone move the service.
func (m *managed) toKeepone(ctx context.Context) error {
	if err := m.rests(ctx, 5*time.Second, func(ctx context.Context, _ *lab.Node) error {
		return errors.Join(m.maintained(ctx, "keepone", func() error {
			script, err := m.keepone(ctx, m.Node(1), "pacemaker", "setup", "--style", m.style, "--remove")
			if err == nil {
				err = write(m.Node(1), commandsFile, "cd "+workFolder+"\n"+script)
			}
			return errors.Join(err, m.says(ctx, "", "sh", commandsFile))
		}), await(ctx, managedBound, "end of Pacemaker's maintenance mode", func() error {
			out, err := m.Node(1).Exec(ctx, "crm_attribute", "--name", "maintenance-mode", "--query", "--quiet")
			if err == nil && strings.TrimSpace(out) != "false" {
				err = fmt.Errorf("maintenance-mode is %q", out)
			}
			return err
		}))
	}); err != nil {
		return err
	}
	holder, _, err := m.holder(ctx, m.anyUp())
	if err != nil {
		return err
	}
	_, err = m.keepone(ctx, m.Node(1), "switchover", service, "--to", m.anyUp(holder).Name)
	return errors.Join(err, m.awaitRunning(ctx, managedBound), m.nothingShot())
}

// maintained changes the manager in maintenance mode, with the steps for Pacemaker in between.
func (m *managed) maintained(ctx context.Context, manager string, do func() error) error {
	other := map[string]string{"keepone": "pacemaker", "pacemaker": "keepone"}[manager]
	m.document = strings.Replace(m.document, fmt.Sprintf("manager = %q", other), fmt.Sprintf("manager = %q", manager), 1)
	if _, err := m.keepone(ctx, m.Node(1), "maintenance", "on", "--for", "10m"); err != nil {
		return err
	}
	if err := put(ctx, m.Node(1), clusterFile, m.document); err != nil {
		return err
	}
	if _, err := m.keepone(ctx, m.Node(1), "config", "apply", clusterFile, "--yes"); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	_, err := m.keepone(ctx, m.Node(1), "maintenance", "off")
	return err
}
