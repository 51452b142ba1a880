package power

import (
	"errors"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// noLowDelay lets the shutdown begin before the probes notice a front-end that a case has paused.
const noLowDelay = `low_delay = "100ms"`

// lowTwice has virtual machines. After the first stop the battery needs time to charge.
func lowTwice(p *harness.Plant) error {
	s, err := cloud.AddEstate(p.Ctx, p.Cluster, false, "kvm")
	if err != nil {
		return err
	}
	now, err := p.Status(p.Ctx, p.Node(1))
	if err != nil {
		return err
	}
	holder, _, _ := p.HolderIn(now) // it runs
	ids, err := s.Create(p.Ctx, p.Others(holder)[0], "", "", "")
	if err != nil {
		return err
	}
	vmsRun := func() error { return errors.Join(s.AwaitVMs(p.Ctx, ids, nil), s.RanOnce(p.Ctx)) }
	return harness.InTurn(
		p.ConfigureUPS(""), p.Battery("OB", 60), p.Shows(harness.PlanBound, "status", "has no mains"),
		p.Prints(holder, "roll --reboot --yes", false, "has no mains"),
		p.Battery("OB LB", 10), p.OnlyOn(harness.PlanBound), p.WentOffLast(holder, p.Named(now.Leader)),
		p.Battery("OL", 30), p.SwitchOn(p.Node(2)),
		p.Shows(harness.PlanBound, "status", "has 30% of the 50% that a start needs", "keepone power on"),
		p.Shows(harness.PlanBound, "power status", "mains 30%", "waiting for the battery", "keepone power on"), p.OnlyOn(time.Second, p.Node(2)),
		p.Battery("OL", 80), p.Shows(harness.PlanBound, "power status", harness.RunsAgain, "Virtual machines that keepone had stopped: 3"), vmsRun,
		p.Battery("OB", 20), p.OnlyOn(harness.PlanBound),
		p.Battery("OL", 30), func() error { return harness.Each(p.Nodes(), func(n *lab.Node) error { return n.PowerOn(p.Ctx) }) },
		p.Shows(harness.PlanBound, "status", "has 30% of the 50% that a start needs", "keepone power on"),
		p.Prints(holder, "power on", true), p.Shows(harness.PlanBound, "power status", harness.RunsAgain), vmsRun,
		p.Boots(2, 2, 2), p.Shows(harness.PlanBound, "status", "Nothing is wrong."),
	)
}

// backInTheMiddle has a front-end that takes its time to stop.
func backInTheMiddle(p *harness.Plant) error {
	holder, _, err := p.Holder(p.Ctx, p.Node(1))
	if err != nil {
		return err
	}
	return harness.InTurn(
		p.ConfigureUPS(noLowDelay), func() error { return holder.SignalProgram(lab.FrontendProgram, syscall.SIGSTOP) },
		p.Battery("OB LB", 10), p.Shows(harness.PlanBound, "power status", "shutting down the virtual machines"), p.Battery("OL", 90),
		p.Shows(harness.PlanBound, "history --all", "the shutdown is cancelled"),
		func() error { _ = holder.SignalProgram(lab.FrontendProgram, syscall.SIGCONT); return nil }, // it may have been killed
		p.Shows(harness.PlanBound, "power status", harness.RunsAgain), p.Boots(0, 0, 0),
	)
}

// hangingInTheStop pauses the leader when the stop has begun. The battery then ends it. That node
// has missed the shutdown, and is the one that boots.
func hangingInTheStop(p *harness.Plant) error {
	holder, _, err := p.Holder(p.Ctx, p.Node(1))
	if err != nil {
		return err
	}
	now, err := p.Status(p.Ctx, holder)
	if err != nil {
		return err
	}
	hangs := p.Named(now.Leader)
	p.StaysOff = true
	return harness.InTurn(
		p.ConfigureUPS(noLowDelay), func() error { return holder.SignalProgram(lab.FrontendProgram, syscall.SIGSTOP) },
		p.Battery("OB LB", 10), p.Shows(harness.PlanBound, "power status", "shutting down the virtual machines"),
		func() error {
			return errors.Join(hangs.Pause(p.Ctx), holder.SignalProgram(lab.FrontendProgram, syscall.SIGCONT))
		},
		p.OnlyOn(harness.PlanBound, hangs), func() error { return hangs.PowerCut(p.Ctx) },
		p.Battery("OL", 90), p.SwitchOn(hangs), p.Shows(harness.PlanBound, "power status", harness.RunsAgain),
	)
}

// shedding offers every node. The holder and a quorum stay.
func shedding(p *harness.Plant) error {
	holder, epoch, err := p.Holder(p.Ctx, p.Node(1))
	if err != nil {
		return err
	}
	others := p.Others(holder)
	p.StaysOff = true
	shed := []string{holder.Name, others[3].Name, others[2].Name, others[1].Name}
	return harness.InTurn(
		p.ConfigureUPS("shed_after = \"2s\"\nshed = [\""+strings.Join(shed, `", "`)+"\"]"), p.Battery("OB", 90),
		p.OnlyOn(harness.PlanBound, holder, others[0], others[1]), p.Shows(harness.PlanBound, "status", "Powered off to save the battery: "),
		func() error { return harness.Pass(p.Ctx, 8*time.Second) }, p.OnlyOn(time.Second, holder, others[0], others[1]),
		p.Battery("OL", 90), p.Shows(harness.PlanBound, "status", "Nothing is wrong."), p.OnlyOn(time.Second, p.Nodes()...),
		func() error { return p.StaysAt(p.Ctx, holder, epoch) },
	)
}

// offByHand has Ceph on the nodes, and no UPS. An operator has set noout for one OSD, which stays.
func offByHand(p *harness.Plant) error {
	holder, _, err := p.Holder(p.Ctx, p.Node(1))
	if err != nil {
		return err
	}
	return harness.InTurn(
		p.AllowFlags, func() error { _, err := p.Ceph(p.Ctx, "osd", "set-group", "noout", "osd.1"); return err },
		p.Prints(holder, "drill power --yes", true, "stopping the services", "Done: the drill of the orderly stop is complete"), p.Boots(0, 0, 0), p.Flagged(1),
		func() error { holder, _, err = p.Holder(p.Ctx, p.Node(1)); return err },
		func() error { return p.Prints(holder, "power off --yes", true, "the nodes are powering off")() }, p.OnlyOn(harness.PlanBound),
		p.SwitchOn(p.Node(3)), p.Shows(2*harness.PlanBound, "power status", harness.RunsAgain), p.Flagged(1), p.Boots(1, 1, 1),
	)
}

// upsStaysAway ends upsd while the UPS is on battery. The last node stays on, and an operator does not want to wait for upsd.
func upsStaysAway(p *harness.Plant) error {
	stopUPS := func() error {
		p.UPS.Stop()
		return nil
	}
	powerOn := func() error { return p.Prints(p.AnyUp(), "power on", true, "keepone is powering on n")() }
	return harness.InTurn(
		p.ConfigureUPS(""), p.Battery("OB", 100), p.Shows(harness.PlanBound, "status", "has no mains"), stopUPS,
		p.Shows(harness.PlanBound, "status", "start waits for the battery", "does not respond", "keepone power on"), p.AwaitOneIsOn,
		powerOn, p.Shows(harness.PlanBound, "power status", harness.RunsAgain), p.StaysOn(2),
	)
}

// shutdownFlagStays has the flag FSD after the outage too, because upsd keeps it until it is restarted.
func shutdownFlagStays(p *harness.Plant) error {
	return harness.InTurn(
		p.ConfigureUPS(""), p.Battery("FSD OB LB", 10), p.OnlyOn(harness.PlanBound),
		p.Battery("FSD OL", 100), p.SwitchOn(p.Node(3)), p.Shows(harness.PlanBound, "power status", harness.RunsAgain), p.StaysOn(3),
	)
}

// lastNodeStays has a UPS that refuses shutdown.return and never reports a low battery. Nobody boots a node.
func lastNodeStays(p *harness.Plant) error {
	const file = "/etc/keepone/power.toml"
	spoilLogin := func() error {
		_, err := harness.Sh(p.Ctx, p.Node(1), `sed -i '/power.ups/,$s/^user = .*/user = "nobody"/' `+file)
		return err
	}
	return harness.InTurn(
		p.ConfigureUPS(`low_after = "3s"`), spoilLogin, p.Prints(p.Node(1), "config apply --yes "+file, true, "user or password of a UPS"),
		p.Battery("OB", 100), p.Shows(harness.PlanBound, "status", "start waits for the battery", "has no mains"), p.AwaitOneIsOn, p.CutRequests(0),
		p.Battery("OL", 100), p.Shows(harness.PlanBound, "power status", harness.RunsAgain), p.OnlyOn(harness.PlanBound, p.Nodes()...),
	)
}

// darkMachines has systemd run the command of a roll, and switch the nodes off.
func darkMachines(p *harness.Plant) error {
	return harness.InTurn(
		// The start of the container can starve an emulated node until its connections time out, and a roll is refused meanwhile.
		func() error {
			start := p.Prints(p.Node(1), "roll --yes --no-wait -- cp /proc/self/cgroup /root/rolled", true)
			return harness.Await(p.Ctx, machines.StepLimit, "the start of a roll", start)
		},
		p.Shows(2*machines.TakeoverLimit, "history --all", "the roll is complete"),
		func() error {
			return harness.Each(p.Nodes(), func(n *lab.Node) error { _, err := harness.Sh(p.Ctx, n, "grep -q /run- /root/rolled"); return err })
		},
		p.ConfigureUPS(""), p.Battery("OB LB", 10), p.OnlyOn(machines.TakeoverLimit),
		p.Battery("OL", 90), p.SwitchOn(p.Node(2)), p.Shows(2*machines.TakeoverLimit, "power status", harness.RunsAgain),
	)
}
