package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// quickController monitors the controller every second, with a shorter grace time for a missing
// leader, so that Pacemaker reacts to a dead daemon within a case.
func quickController(cib string) string {
	const monitor = `id="keepone-controller-monitor" name="monitor" interval="`
	cib = strings.Replace(cib, monitor+"10s", monitor+"1s", 1)
	return strings.Replace(cib, `type="controller">`, `type="controller">
          <instance_attributes id="keepone-controller-params">`+lab.NVPair("keepone-controller-grace", "grace", "2")+`</instance_attributes>`, 1)
}

// daemonStopped: keeponed of the holder stays dead. The service continues, whatever Pacemaker does
// about its failed controller. Then Pacemaker stops it without keeponed, without any configuration,
// and with a mount that hangs in a write (I7). No node is powered off, and the service starts
// elsewhere when the old client is cut off (I6).
func daemonStopped(ctx context.Context, m *pcmk.Managed) error {
	if err := m.Rests(ctx, 0, func(ctx context.Context, n *lab.Node) error {
		if err := n.Stop(ctx, lab.Daemon); err != nil {
			return err
		}
		return errors.Join(controllerFailed(ctx, m, n), harness.Pass(ctx, 3*time.Second))
	}); err != nil {
		return err
	}
	before, _, err := m.Moves(ctx, func(ctx context.Context, n *lab.Node) error {
		const gone = "rm -r /etc/keepone/* /etc/ceph/*"
		return errors.Join(
			m.CRM(ctx, n, "sh", "-c", gone),
			n.SignalProgram(string(lab.Daemon), syscall.SIGSTOP), // the remaining process of that name serves the volume
			m.CRM(ctx, m.AnyUp(n), "crm_standby", "--node", n.Name, "--update", "on"),
		)
	})
	if err != nil {
		return err
	}
	if !before.Node.IsUp() {
		return fmt.Errorf("%s was powered off although it had stopped the service", before.Node.Name)
	}
	return errors.Join(m.CutOff(ctx, before.Client), pcmk.NothingShot(m.Cluster))
}

// controllerStopped: an operator stops the controller, on all nodes and then only on the holder,
// while keeponed runs. The service continues. After a stop it does not start again until the
// controller runs.
func controllerStopped(ctx context.Context, m *pcmk.Managed) error {
	const clone = "keepone-controller-clone"
	if err := m.Rests(ctx, 4*time.Second, func(ctx context.Context, _ *lab.Node) error {
		return errors.Join(m.Pcs(ctx, "resource", "disable", clone, "--wait=30"), m.Shows(ctx, clone+" is disabled in Pacemaker"))
	}); err != nil {
		return fmt.Errorf("disabled: %w", err)
	}
	if err := m.Rests(ctx, 4*time.Second, func(ctx context.Context, n *lab.Node) error {
		return errors.Join(m.Pcs(ctx, "resource", "enable", clone, "--wait=30"), m.Pcs(ctx, "resource", "ban", clone, n.Name, "--wait=30"))
	}); err != nil {
		return fmt.Errorf("banned from the holder: %w", err)
	}
	holder, _, err := m.Holder(ctx, m.AnyUp())
	if err != nil {
		return err
	}
	// The service can leave such a node, and nothing there says that it could come back.
	_, _, err = m.Moves(ctx, func(ctx context.Context, _ *lab.Node) error { return m.Pcs(ctx, m.MovedByPCS("move")...) })
	if err != nil {
		return err
	}
	return errors.Join(
		harness.Await(ctx, 10*time.Second, "no word of "+holder.Name, func() error { return ineligible(ctx, m, holder) }),
		m.Pcs(ctx, "resource", "clear", clone), pcmk.NothingShot(m.Cluster),
	)
}

// controllerFailed waits until Pacemaker has noticed that keeponed is dead.
func controllerFailed(ctx context.Context, m *pcmk.Managed, n *lab.Node) error {
	return harness.Await(ctx, 20*time.Second, "a failure of the controller on "+n.Name, func() error {
		out, err := m.AnyUp(n).Exec(ctx, "crm_failcount", "--query", "--resource", "keepone-controller", "--node", n.Name)
		if err == nil && strings.Contains(out, "value=0") {
			err = fmt.Errorf("none: %s", strings.TrimSpace(out))
		}
		return err
	})
}

// daemonStoppedElsewhere: a node without keeponed, whose controller Pacemaker tries to start, does
// not prevent a failover of the others. An operator there fences the suspended holder through
// another node's keeponed: one power-off.
func daemonStoppedElsewhere(ctx context.Context, m *pcmk.Managed) error {
	holder, _, err := m.Holder(ctx, m.AnyUp())
	if err != nil {
		return err
	}
	dead := m.Last(holder)
	if err := errors.Join(dead.Stop(ctx, lab.Daemon), controllerFailed(ctx, m, dead)); err != nil {
		return err
	}
	_, _, err = m.Loses(ctx, func(ctx context.Context, holder *lab.Node) error {
		if err := harness.Hang(ctx, holder); err != nil {
			return err
		}
		return fenceBy(ctx, m, dead, holder, 0, "sending the request through", "is fenced, proof bmc-off of node scope")
	})
	return errors.Join(err, shotOnce(m, holder))
}

// rejoinedWithoutDaemon: a node rejoins Pacemaker without keeponed. What Pacemaker starts there
// does not prevent a failover of the others.
func rejoinedWithoutDaemon(ctx context.Context, m *pcmk.Managed) error {
	holder, _, err := m.Holder(ctx, m.AnyUp())
	if err != nil {
		return err
	}
	dead := m.Last(holder)
	if err := errors.Join(
		dead.Stop(ctx, lab.Daemon), dead.Stop(ctx, lab.Pacemakerd), dead.Stop(ctx, lab.Corosync), dead.StartPacemaker(ctx),
		m.AwaitPacemaker(ctx, harness.FormLimit), harness.Pass(ctx, 2*time.Second),
	); err != nil {
		return err
	}
	_, _, err = m.Loses(ctx, harness.PowerCut)
	return err
}

// ineligible returns an error if Pacemaker has an attribute that lets a node take the service.
func ineligible(ctx context.Context, m *pcmk.Managed, n *lab.Node) error {
	if value := attribute(ctx, m, n, "keepone-"+harness.Service); value != "" && value != "0" {
		return fmt.Errorf("%s is said to be able to have the service: %s", n.Name, value)
	}
	return nil
}

// attribute returns a node's own attribute in Pacemaker; empty: there is none, which the tool
// reports as an error.
func attribute(ctx context.Context, m *pcmk.Managed, n *lab.Node, name string) string {
	out, err := n.Exec(ctx, "attrd_updater", "--query", "--name", name, "--node", n.Name)
	_, value, _ := strings.Cut(strings.TrimSpace(out), `value="`)
	if err != nil {
		return ""
	}
	return strings.TrimSuffix(value, `"`)
}

// slowMonitors prevents monitors of the volume's agent, which also set the promotion score, within
// a case.
func slowMonitors(cib string) string {
	return strings.NewReplacer(
		`id="rbd-one-monitor-promoted" name="monitor" interval="10s"`, `id="rbd-one-monitor-promoted" name="monitor" interval="600s"`,
		`id="rbd-one-monitor-unpromoted" name="monitor" interval="11s"`, `id="rbd-one-monitor-unpromoted" name="monitor" interval="601s"`,
	).Replace(cib)
}

// verdictPushed: the document accepts only candidates that can be fenced, and a node's BMC fails.
// Its attribute and promotion score change at once, without a monitor, and again when the BMC
// works. The service stays where it is.
func verdictPushed(ctx context.Context, m *pcmk.Managed) error {
	return m.Rests(ctx, 0, func(ctx context.Context, holder *lab.Node) error {
		n := m.Last(holder)
		pushed := func(candidate bool) error {
			if err := harness.Await(ctx, 15*time.Second, fmt.Sprintf("%s fenceable: %v", n.Name, candidate), func() error {
				if out, err := m.Keepone(ctx, holder, harness.FenceCheck...); (err == nil) != candidate { // it checks all BMCs now
					return fmt.Errorf("the check ended with %v: %s", err, out)
				}
				return nil
			}); err != nil {
				return err
			}
			return harness.Await(ctx, 4*time.Second, fmt.Sprintf("%s a candidate: %v", n.Name, candidate), func() error {
				able, score := attribute(ctx, m, n, "keepone-"+harness.Service), attribute(ctx, m, n, "master-rbd-"+harness.Service)
				if (able != "" && able != "0") != candidate || (score != "") != candidate {
					return fmt.Errorf("it has attribute %q and promotion score %q", able, score)
				}
				return nil
			})
		}
		return errors.Join(pushed(true), n.BMC().WrongPassword(ctx), pushed(false), n.BMC().Heal(ctx), pushed(true))
	})
}
