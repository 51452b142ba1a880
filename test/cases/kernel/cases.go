// Package kernel tests what needs a real kernel and systemd, on virtual machines.
package kernel

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	one := machines.Setup{Group: machines.One}
	unit := machines.Setup{Group: machines.Another}
	three := machines.Setup{Group: machines.Three}
	return []lab.Case{
		unit.Case("vm/unit/apparmor", func(ctx context.Context, c *harness.Cluster) error {
			if err := parserMissing(ctx, c); err != nil {
				return err
			}
			return profileDamaged(ctx, c)
		}),
		one.Case("vm/kernel/cache", cacheLosesItsDisk),
		three.Case("vm/cache", cacheStaysBehind),
		three.Case("vm/reboot-in-turn", rebootInTurn),
		machines.Setup{Group: machines.Three, Limit: machines.UpgradeLimit}.Case("vm/upgrade", upgradeInTurn),
		three.Case("vm/power-cut", func(ctx context.Context, c *harness.Cluster) error {
			if err := formed(ctx, c); err != nil {
				return err
			}
			return expectKernelTakeover(ctx, c, "bmc-off", harness.PowerCut)
		}),
		one.Case("vm/kernel/grow", growOnKernel),
		one.Case("vm/kernel/interrupted-map", recoversFromInterruptedMap),
		// CI runs this case alone. A cluster of its own saves the stop, the snapshot and the second
		// start that a shared one needs.
		{
			Name: "vm/kernel/form", Nodes: 1, Machines: true, Limit: machines.GroupLimit, Takes: machines.AloneTakes,
			Run: func(ctx context.Context, t *lab.T) error {
				c, err := machines.Form(ctx, t.Lab)
				if err != nil {
					return err
				}
				return machines.WithJournals(ctx, c, "kernel/form", formed)
			},
		},
		one.Case("vm/kernel/power-cut", func(ctx context.Context, c *harness.Cluster) error {
			return expectBack(ctx, c, func(ctx context.Context, n *lab.Node) error { return errors.Join(n.PowerCut(ctx), n.PowerOn(ctx)) })
		}),
		one.Case("vm/kernel/noshare", noShare),
		one.Case("vm/kernel/daemon-restart", func(ctx context.Context, c *harness.Cluster) error {
			return livesThrough(ctx, c, "systemctl restart keeponed", "systemctl restart keepone-guard", "systemctl kill -s KILL keeponed")
		}),
		one.Case("vm/kernel/stop", kernelStop),
		three.Case("vm/panic", func(ctx context.Context, c *harness.Cluster) error { // the watchdog resets it: either proof may be first
			return expectKernelTakeover(ctx, c, "", machines.PanicKernel)
		}),
		three.Case("vm/hang", func(ctx context.Context, c *harness.Cluster) error {
			// With three nodes, another leader renews the lease when a leading daemon hangs.
			if err := errors.Join(livesThrough(ctx, c, hungDaemon), c.AwaitCandidates(ctx, machines.FormLimit)); err != nil {
				return err
			}
			return hangAndWake(ctx, c)
		}),
		three.Case("vm/links-and-bmc-lost", containsItself),
		three.Case("vm/unmount-hangs", unmountHangs),
		three.Case("vm/watchdog-proves", watchdogProves),
		three.Case("vm/watchdog", guardHangs),
		one.Case("vm/kernel/slow-modprobe", containsWithSlowModprobe),
		{Name: "vm/monitor-lost", Nodes: 1, Machines: true, Takes: machines.AloneTakes, Limit: machines.CaseLimit, Run: monitorLost},
		one.Case("vm/kernel/new-key", keyTooNewForKernel),
		three.Case("vm/mixed-mappers", mixedMappers),
		{
			Name: "vm/nfs", Nodes: 4, Machines: true, Limit: 45 * time.Minute, Takes: 15 * time.Minute,
			Run: func(ctx context.Context, t *lab.T) error {
				n := &nas{Plant: harness.Plant{Cluster: &harness.Cluster{Lab: t.Lab, Hosts: 1}, Ctx: ctx}, server: t.Node(4)}
				return machines.WithJournals(ctx, n.Plant.Cluster, "nfs", func(context.Context, *harness.Cluster) error {
					return harness.InTurn(n.form, n.nodeWithoutMount, n.hangsOnHolder, n.hangsEverywhere)
				})
			},
		},
		three.Case("vm/pacemaker", underPacemaker),
		one.Case("vm/kernel/snapshot", snapshotOnKernel),
		one.Case("vm/kernel/many-snapshots", manySnapshots),
		unit.Case("vm/unit/systemd-inside", systemdInside),
		unit.Case("vm/unit/rehearse", rehearsedWithSystemd),
		unit.Case("vm/unit/reboot", rebootedAsItRuns),
		unit.Case("vm/unit/purge", goneForGood),
		unit.Case("vm/unit/container-reboots", systemdRebootsInside),
		one.Case("vm/kernel/pool-full", func(ctx context.Context, c *harness.Cluster) error { return waitsFor(ctx, c, poolFull, poolRoomy) }),
		one.Case("vm/kernel/ceph-away", func(ctx context.Context, c *harness.Cluster) error { return waitsFor(ctx, c, cephAway, cephBack) }),
		machines.Setup{Group: vmOneXFS}.Case("vm/kernel/xfs", xfsOnKernel),
	}
}
