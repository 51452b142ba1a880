package upgrade

import (
	"errors"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// outagesDuringAnUpgrade has the battery run low at each stage of a rolling upgrade. Each version has to start the nodes
// of the other one, from the boot record and the rows that the other one has written.
func outagesDuringAnUpgrade(p *harness.Plant) error {
	hosts, err := cloud.AddKVMHosts(p.Ctx, p.Cluster, false, "kvm")
	if err != nil {
		return err
	}
	if err := hosts.SetUp(p.Ctx, cloud.EnabledRestarts); err != nil {
		return err
	}
	ids, err := hosts.Create(p.Ctx, p.Node(2), "", "")
	if err != nil {
		return err
	}
	isWhole := func() error {
		return errors.Join(awaitWhole(p.Ctx, p.Cluster), hosts.AwaitVMs(p.Ctx, ids, nil), hosts.RanOnce(p.Ctx))
	}
	shutsDown := func() error { return harness.InTurn(p.Battery("OB LB", 10), p.OnlyOn(harness.PlanBound)) }
	startsFrom := func(n *lab.Node) func() error {
		return func() error {
			report := p.Shows(2*harness.PlanBound, "power status", "Virtual machines that keepone had stopped: 2")
			return harness.InTurn(p.Battery("OL", 90), p.SwitchOn(n), report, isWhole)
		}
	}
	// A node gets its new programs while it is off, like one that lost the mains before the restart of its daemons.
	install := func(n *lab.Node) func() error {
		return func() error { return n.InstallPrograms(newDir) }
	}
	rolls := func() error {
		start := p.Prints(p.Node(1), "roll --reboot --yes --no-wait", true)
		if err := harness.Await(p.Ctx, harness.PlanBound, "the start of a roll", start); err != nil {
			return err
		}
		return harness.InTurn(p.Shows(3*harness.PlanBound, "history --all", "the roll is complete"), isWhole)
	}
	return harness.InTurn(
		p.ConfigureUPS(""),
		shutsDown, install(p.Node(1)), startsFrom(p.Node(1)),
		shutsDown, install(p.Node(2)), startsFrom(p.Node(3)),
		rolls,
		shutsDown, install(p.Node(3)), startsFrom(p.Node(2)),
		p.Prints(p.Node(1), "upgrade finalize --yes", true), p.Boots(4, 4, 4),
		func() error { return hosts.SetUp(p.Ctx, cloud.EnabledStorageFence) },
	)
}
