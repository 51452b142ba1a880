package guests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// The cases of this file follow the procedures in docs/how-to/recover.md and docs/how-to/backups.md, with a VM on each node.

// disaster builds the steps of a procedure.
type disaster struct {
	*cloud.Estate
	ctx context.Context
}

type step = func() error

// run returns a step that runs a command of keepone on the first node.
func (d disaster) run(command string) step {
	return func() error { return d.Says(d.ctx, d.Node(1), strings.Fields(command)) }
}

// retry is run for a command that is refused until keepone has finished something.
func (d disaster) retry(command string) step {
	return func() error { return harness.Await(d.ctx, cloud.RestartLimit, command, d.run(command)) }
}

func (d disaster) createVMs() error {
	for _, n := range d.Nodes() {
		if _, err := d.Create(d.ctx, n, ""); err != nil {
			return err
		}
	}
	return harness.InTurn(d.awaitProtected, func() error {
		return d.AwaitOutput(d.ctx, "status", "3 of 3 VMs are protected", "The front-end and the VMs would survive the loss of any one machine.")
	})
}

func (d disaster) awaitFrontEnd() error { return d.AwaitRunning(d.ctx, cloud.RestartLimit) }

// awaitProtected waits until everything runs, and keepone says so. A VM that it has just restarted lacks the protection against a
// pulled plug, and nothing else.
func (d disaster) awaitProtected() error {
	return harness.InTurn(
		func() error { return d.AwaitRestart(d.ctx, d.All, nil) },
		func() error { return d.AwaitHosts(d.ctx) },
		func() error {
			return harness.Await(d.ctx, cloud.RestartLimit, "the protection of the VMs", d.checkProtection)
		},
		func() error {
			return d.AwaitOutput(d.ctx, "status", "The front-end and the VMs would survive the loss of any one machine")
		},
	)
}

func (d disaster) checkProtection() error {
	out, err := d.Node(1).Exec(d.ctx, d.Program(), "vm", "list", "--wait", "-o", "json")
	var list opennebula.VMList
	if err := errors.Join(err, json.Unmarshal([]byte(out), &list)); err != nil {
		return err
	}
	lacksProtection := func(vm opennebula.VMProtection) bool {
		isOnProbation := len(vm.Reasons) == 1 && vm.Reasons[0].Kind == opennebula.ReasonJustRestarted
		return vm.Protection != opennebula.ProtectionFull && !isOnProbation
	}
	if len(list.VMs) != len(d.All) || slices.ContainsFunc(list.VMs, lacksProtection) {
		return fmt.Errorf("the VMs are %+v", list.VMs)
	}
	return nil
}

// destroy returns a step that cuts the power of nodes and their BMCs. keepone does not start on them again.
func (d disaster) destroy(nodes ...*lab.Node) step {
	return func() error {
		return harness.Each(nodes, func(n *lab.Node) error {
			n.BMC().StopAnswering()
			return errors.Join(n.PowerCut(d.ctx), os.RemoveAll(n.Path(harness.DataDir)), os.Remove(n.Path(harness.NodeFile)))
		})
	}
}

// replace returns a step that boots destroyed nodes as new machines.
func (d disaster) replace(nodes ...*lab.Node) step {
	return func() error {
		return harness.Each(nodes, func(n *lab.Node) error {
			return errors.Join(n.BMC().Heal(d.ctx), n.PowerOn(d.ctx), harness.Write(n, harness.NodeFile, d.NodeFileText(n)))
		})
	}
}

func quorumLostPermanently(ctx context.Context, s *cloud.Estate) error {
	d := disaster{s, ctx}
	survivor := s.Node(1)
	lost := s.Others(survivor)
	if err := harness.InTurn(d.run("switchover one --to n2"), d.createVMs); err != nil {
		return err
	}
	began := time.Now()
	return harness.InTurn(
		d.destroy(lost...),
		func() error { return s.AwaitOutput(ctx, "status", "NO QUORUM", "keepone recover") },
		func() error { return survivor.Stop(ctx, lab.Daemon) },
		d.run("recover --yes"),
		func() error { return survivor.Start(ctx, lab.Daemon) },
		d.retry("fence confirm n2 --yes"),
		d.awaitFrontEnd,
		func() error { return d.expectDowntimeAsBound(time.Since(began)) },
		func() error { return s.Refused(ctx, survivor, []string{"VM"}, "node", "remove", "n3", "--yes") },
		d.run("fence confirm n3 --yes"),
		d.retry("node remove n2 --yes"),
		d.retry("node remove n3 --yes"),
		func() error {
			return errors.Join(s.AwaitRestart(ctx, s.All, lost[0]), s.AwaitRestart(ctx, s.All, lost[1]))
		},
		d.replace(lost...),
		d.run("config apply "+harness.ClusterFile),
		func() error { return errors.Join(s.JoinsNow(ctx, lost[0]), s.JoinsNow(ctx, lost[1])) },
		d.awaitProtected,
	)
}

// expectDowntimeAsBound checks that the recorded downtime is not shorter than the real one, and is marked as a bound.
func (d disaster) expectDowntimeAsBound(waited time.Duration) error {
	if err := d.AwaitPrinted(d.ctx, "history", "for up to", "Users waited longer"); err != nil {
		return err
	}
	var status struct {
		Services []struct{ Availability struct{ DownSeconds float64 } }
	}
	out, _ := d.Node(1).Exec(d.ctx, d.Program(), "status", "-o", "json") // with a problem the exit code is 1
	if err := json.Unmarshal([]byte(out), &status); err != nil {
		return err
	}
	if len(status.Services) != 1 || status.Services[0].Availability.DownSeconds < waited.Seconds()-2 {
		return fmt.Errorf("users waited for %v, but the status has %+v", waited, status.Services)
	}
	return nil
}

func allNodesLost(ctx context.Context, s *cloud.Estate) error {
	d := disaster{s, ctx}
	return harness.InTurn(
		d.createVMs,
		d.destroy(s.Nodes()...),
		d.installNewCluster,
		func() error { return s.AwaitOutput(ctx, "status", "keepone volume claim one") },
		d.run("volume claim one --yes"),
		d.awaitFrontEnd,
		d.setUp,
		d.startVMs,
		d.awaitProtected,
	)
}

func restoreIntoNewCluster(ctx context.Context, s *cloud.Estate) error {
	const backups, withKey = "/srv/shared/backups", " --key-file /srv/shared/backups.key"
	d := disaster{s, ctx}
	return harness.InTurn(
		d.createVMs,
		func() error {
			_, err := harness.Sh(ctx, s.Node(1), "mkdir -p "+backups)
			return err
		},
		d.run("volume backup one --init --to "+backups+withKey),
		d.destroy(s.Nodes()...),
		d.installNewCluster,
		d.run("service stop one --yes"),
		func() error { // rbd waits until Ceph has dropped the dead holder's watch
			return harness.Await(ctx, 2*time.Minute, "the new name", func() error {
				_, err := s.RBD(ctx, "rename", harness.Image, harness.Image+"-old")
				return err
			})
		},
		d.run("volume restore one --from "+backups+withKey),
		d.run("volume backup one --claim --to "+backups+withKey),
		d.run("service start one"),
		d.awaitFrontEnd,
		d.startVMs,
		// An operator who has skipped the setup is reminded of it.
		func() error { return s.AwaitPrinted(ctx, "vm list", "restart-disabled") },
		func() error { return s.AwaitOutput(ctx, "status", "keepone opennebula setup one") },
		d.setUp,
		d.awaitProtected,
	)
}

func (d disaster) installNewCluster() error {
	if err := d.replace(d.Nodes()...)(); err != nil {
		return err
	}
	_, err := harness.Prepare(d.ctx, d.Lab)
	return err
}

func (d disaster) setUp() error { return d.SetUp(d.ctx, cloud.EnabledRestarts) }

func (d disaster) startVMs() error {
	for _, n := range d.Nodes() { // OpenNebula would start the monitoring agents after three minutes
		if _, err := d.Oned(d.ctx, "one.host.update", n.Index-1, "LAB_SILENCE = 5s", 1); err != nil {
			return err
		}
	}
	return harness.Await(d.ctx, cloud.RestartLimit, "the start of each VM", d.followReconcile)
}

// followReconcile starts the VMs that are off, as `reconcile` advises. It returns an error until each VM has started again.
func (d disaster) followReconcile() error {
	const poweroff = 8
	out, _ := d.Keepone(d.ctx, d.Node(1), "opennebula", "reconcile", harness.Service) // with a finding the exit code is 1
	isAdvised := strings.Contains(strings.Join(strings.Fields(out), " "), "onevm resume")
	vms, problems := d.VMs(d.ctx)
	for _, g := range vms {
		if isAdvised && g.State == poweroff {
			_, err := d.Oned(d.ctx, "one.vm.action", "resume", g.ID)
			problems = errors.Join(problems, err)
		}
		if starts, _ := d.VMStarts(g.ID); len(starts) < 2 {
			problems = errors.Join(problems, fmt.Errorf("%+v has not started again", g))
		}
	}
	return problems
}
