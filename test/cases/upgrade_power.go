package cases

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	from := release{commit: fourthCommit} // the first release with rolls and batteries
	lab.Register(lab.Case{
		Name: "upgrade/outages", Limit: 12 * time.Minute, Takes: 3 * time.Minute, Needs: needs, Programs: oldDir, Prepare: from.prepare,
		Run: func(ctx context.Context, t *lab.T) error {
			c, err := form(ctx, t.Lab)
			if err != nil {
				return err
			}
			return planning(outagesDuringAnUpgrade)(ctx, c)
		},
	})
}

// outagesDuringAnUpgrade has the battery run low at each stage of a rolling upgrade. Each version has to start the nodes
// of the other one, from the boot record and the rows that the other one has written.
func outagesDuringAnUpgrade(p *plant) error {
	cloud, err := addKVMHosts(p.ctx, p.cluster, false, "kvm")
	if err != nil {
		return err
	}
	if err := cloud.setUp(p.ctx, enabledRestarts); err != nil {
		return err
	}
	ids, err := cloud.create(p.ctx, p.Node(2), "", "")
	if err != nil {
		return err
	}
	isWhole := func() error {
		return errors.Join(p.awaitWhole(p.ctx), cloud.awaitGuests(p.ctx, ids, nil), cloud.ranOnce(p.ctx))
	}
	shutsDown := func() error { return inTurn(p.battery("OB LB", 10), p.onlyOn(planBound)) }
	startsFrom := func(n *lab.Node) func() error {
		return func() error {
			report := p.shows(2*planBound, "power status", "Virtual machines that keepone had stopped: 2")
			return inTurn(p.battery("OL", 90), p.switchOn(n), report, isWhole)
		}
	}
	// A node gets its new programs while it is off, like one that lost the mains before the restart of its daemons.
	install := func(n *lab.Node) func() error {
		return func() error { return n.InstallPrograms(newDir) }
	}
	rolls := func() error {
		start := p.prints(p.Node(1), "roll --reboot --yes --no-wait", true)
		if err := await(p.ctx, planBound, "the start of a roll", start); err != nil {
			return err
		}
		return inTurn(p.shows(3*planBound, "history --all", "the roll is complete"), isWhole)
	}
	return inTurn(
		p.addUPS(""),
		shutsDown, install(p.Node(1)), startsFrom(p.Node(1)),
		shutsDown, install(p.Node(2)), startsFrom(p.Node(3)),
		rolls,
		shutsDown, install(p.Node(3)), startsFrom(p.Node(2)),
		p.prints(p.Node(1), "upgrade finalize --yes", true), p.boots(4, 4, 4),
		func() error { return cloud.setUp(p.ctx, enabledStorageFence) },
	)
}
