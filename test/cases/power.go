package cases

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("power/low-twice", kind{takes: 90 * time.Second}, planning(lowTwice))
	add("power/back-in-the-middle", kind{}, planning(backInTheMiddle))
	add("power/hanging-node", kind{takes: time.Minute}, planning(hangingInTheStop))
	add("power/shed", kind{nodes: 5, takes: time.Minute}, planning(shedding))
	add("power/by-hand", kind{spread: true, takes: 90 * time.Second}, planning(offByHand))
	add("power/ups-stays-away", kind{takes: time.Minute}, planning(upsStaysAway))
	add("power/shutdown-flag-stays", kind{takes: time.Minute}, planning(shutdownFlagStays))
	add("power/last-node-stays", kind{takes: time.Minute}, planning(lastNodeStays))
	addVM("power", vmThree, planning(darkMachines))
}

const runsAgain = "the cluster is running again: it was stopped for"

// noLowDelay lets the shutdown begin before the probes notice a front-end that a case has paused.
const noLowDelay = `low_delay = "100ms"`

// addUPS returns a step that starts upsd, and adds [power] with some keys to the document.
func (p *plant) addUPS(keys string) func() error {
	return func() (err error) {
		const file = "/etc/keepone/power.toml"
		if p.ups, err = p.AddUPS(p.ctx); err != nil {
			return err
		}
		document := p.document + "\n[power]\n" + keys + "\n[[power.ups]]\nname = \"ups\"\naddress = \"" + lab.LabAddress + "\"\n" + upsAccount
		if _, err := p.Node(1).ExecInput(p.ctx, document, "tee", file); err != nil {
			return err
		}
		return inTurn(p.prints(p.Node(1), "config apply --yes "+file, true), p.shows(planBound, "power status", "mains 100% 20 min"))
	}
}

func (p *plant) battery(status string, charge int) func() error {
	return func() error { return p.ups.Set(status, charge) }
}

// onlyOn returns a step that waits until these nodes are on, and no others.
func (p *plant) onlyOn(bound time.Duration, nodes ...*lab.Node) func() error {
	return func() error {
		return await(p.ctx, bound, fmt.Sprint(len(nodes), " nodes that are on"), func() error {
			return each(p.Nodes(), func(n *lab.Node) error {
				if n.IsUp() != slices.Contains(nodes, n) {
					return fmt.Errorf("%s is on: %v", n.Name, n.IsUp())
				}
				return nil
			})
		})
	}
}

func (p *plant) switchOn(n *lab.Node) func() error { return func() error { return n.PowerOn(p.ctx) } }

// wentOffLast checks that the other nodes went off before these.
func (p *plant) wentOffLast(last ...*lab.Node) func() error {
	return func() error {
		for _, n := range p.Nodes() {
			for _, later := range last {
				if !slices.Contains(last, n) && later.BootEnds()[0].At.Before(n.BootEnds()[0].At) {
					return fmt.Errorf("%s went off before %s", later.Name, n.Name)
				}
			}
		}
		return nil
	}
}

// lowTwice has virtual machines. After the first stop the battery needs time to charge.
func lowTwice(p *plant) error {
	s, err := addEstate(p.ctx, p.cluster, false, "kvm")
	if err != nil {
		return err
	}
	now, err := p.status(p.ctx, p.Node(1))
	if err != nil {
		return err
	}
	holder, _, _ := p.holderIn(now) // it runs
	ids, err := s.create(p.ctx, p.others(holder)[0], "", "", "")
	if err != nil {
		return err
	}
	guestsRun := func() error { return errors.Join(s.awaitGuests(p.ctx, ids, nil), s.ranOnce(p.ctx)) }
	return inTurn(
		p.addUPS(""), p.battery("OB", 60), p.shows(planBound, "status", "has no mains"),
		p.prints(holder, "roll --reboot --yes", false, "has no mains"),
		p.battery("OB LB", 10), p.onlyOn(planBound), p.wentOffLast(holder, p.named(now.Leader)),
		p.battery("OL", 30), p.switchOn(p.Node(2)),
		p.shows(planBound, "status", "has 30% of the 50% that a start needs", "keepone power on"),
		p.shows(planBound, "power status", "mains 30%", "waiting for the battery", "keepone power on"), p.onlyOn(time.Second, p.Node(2)),
		p.battery("OL", 80), p.shows(planBound, "power status", runsAgain, "Virtual machines that keepone had stopped: 3"), guestsRun,
		p.battery("OB", 20), p.onlyOn(planBound),
		p.battery("OL", 30), func() error { return each(p.Nodes(), func(n *lab.Node) error { return n.PowerOn(p.ctx) }) },
		p.shows(planBound, "status", "has 30% of the 50% that a start needs", "keepone power on"),
		p.prints(holder, "power on", true), p.shows(planBound, "power status", runsAgain), guestsRun,
		p.boots(2, 2, 2), p.shows(planBound, "status", "Nothing is wrong."),
	)
}

// backInTheMiddle has a front-end that takes its time to stop.
func backInTheMiddle(p *plant) error {
	holder, _, err := p.holder(p.ctx, p.Node(1))
	if err != nil {
		return err
	}
	return inTurn(
		p.addUPS(noLowDelay), func() error { return holder.SignalProgram(lab.FrontendProgram, syscall.SIGSTOP) },
		p.battery("OB LB", 10), p.shows(planBound, "power status", "shutting down the virtual machines"), p.battery("OL", 90),
		p.shows(planBound, "history --all", "the shutdown is cancelled"),
		func() error { _ = holder.SignalProgram(lab.FrontendProgram, syscall.SIGCONT); return nil }, // it may have been killed
		p.shows(planBound, "power status", runsAgain), p.boots(0, 0, 0),
	)
}

// hangingInTheStop pauses the leader when the stop has begun. The battery then ends it. That node
// has missed the shutdown, and is the one that boots.
func hangingInTheStop(p *plant) error {
	holder, _, err := p.holder(p.ctx, p.Node(1))
	if err != nil {
		return err
	}
	now, err := p.status(p.ctx, holder)
	if err != nil {
		return err
	}
	hangs := p.named(now.Leader)
	p.staysOff = true
	return inTurn(
		p.addUPS(noLowDelay), func() error { return holder.SignalProgram(lab.FrontendProgram, syscall.SIGSTOP) },
		p.battery("OB LB", 10), p.shows(planBound, "power status", "shutting down the virtual machines"),
		func() error {
			return errors.Join(hangs.Pause(p.ctx), holder.SignalProgram(lab.FrontendProgram, syscall.SIGCONT))
		},
		p.onlyOn(planBound, hangs), func() error { return hangs.PowerCut(p.ctx) },
		p.battery("OL", 90), p.switchOn(hangs), p.shows(planBound, "power status", runsAgain),
	)
}

// shedding offers every node. The holder and a quorum stay.
func shedding(p *plant) error {
	holder, epoch, err := p.holder(p.ctx, p.Node(1))
	if err != nil {
		return err
	}
	others := p.others(holder)
	p.staysOff = true
	shed := []string{holder.Name, others[3].Name, others[2].Name, others[1].Name}
	return inTurn(
		p.addUPS("shed_after = \"2s\"\nshed = [\""+strings.Join(shed, `", "`)+"\"]"), p.battery("OB", 90),
		p.onlyOn(planBound, holder, others[0], others[1]), p.shows(planBound, "status", "Powered off to save the battery: "),
		func() error { return pass(p.ctx, 8*time.Second) }, p.onlyOn(time.Second, holder, others[0], others[1]),
		p.battery("OL", 90), p.shows(planBound, "status", "Nothing is wrong."), p.onlyOn(time.Second, p.Nodes()...),
		func() error { return p.staysAt(p.ctx, holder, epoch) },
	)
}

// offByHand has Ceph on the nodes, and no UPS. An operator has set noout for one OSD, which stays.
func offByHand(p *plant) error {
	holder, _, err := p.holder(p.ctx, p.Node(1))
	if err != nil {
		return err
	}
	return inTurn(
		p.allowFlags, func() error { _, err := p.Ceph(p.ctx, "osd", "set-group", "noout", "osd.1"); return err },
		p.prints(holder, "drill power --yes", true, "stopping the services", "Done: the drill of the orderly stop is complete"), p.boots(0, 0, 0), p.flagged(1),
		func() error { holder, _, err = p.holder(p.ctx, p.Node(1)); return err },
		func() error { return p.prints(holder, "power off --yes", true, "the nodes are powering off")() }, p.onlyOn(planBound),
		p.switchOn(p.Node(3)), p.shows(2*planBound, "power status", runsAgain), p.flagged(1), p.boots(1, 1, 1),
	)
}

// upsStaysAway ends upsd while the UPS is on battery. The last node stays on, and an operator does not want to wait for upsd.
func upsStaysAway(p *plant) error {
	stopUPS := func() error {
		p.ups.Stop()
		return nil
	}
	powerOn := func() error { return p.prints(p.anyUp(), "power on", true, "keepone is powering on n")() }
	return inTurn(
		p.addUPS(""), p.battery("OB", 100), p.shows(planBound, "status", "has no mains"), stopUPS,
		p.shows(planBound, "status", "start waits for the battery", "does not respond", "keepone power on"), p.awaitOneIsOn,
		powerOn, p.shows(planBound, "power status", runsAgain), p.staysOn(2),
	)
}

func (p *plant) awaitOneIsOn() error {
	return await(p.ctx, planBound, "one node that is on", func() error {
		on := slices.DeleteFunc(slices.Clone(p.Nodes()), func(n *lab.Node) bool { return !n.IsUp() })
		if len(on) != 1 {
			return fmt.Errorf("%d nodes are on", len(on))
		}
		return nil
	})
}

// shutdownFlagStays has the flag FSD after the outage too, because upsd keeps it until it is restarted.
func shutdownFlagStays(p *plant) error {
	return inTurn(
		p.addUPS(""), p.battery("FSD OB LB", 10), p.onlyOn(planBound),
		p.battery("FSD OL", 100), p.switchOn(p.Node(3)), p.shows(planBound, "power status", runsAgain), p.staysOn(3),
	)
}

// staysOn returns a step that checks that no second shutdown follows the start, after so many nodes went off in the first
// one. It waits for longer than low_delay and a shutdown take.
func (p *plant) staysOn(wentOff int) func() error {
	return func() error {
		if err := pass(p.ctx, 15*time.Second); err != nil {
			return err
		}
		ended := 0
		for _, n := range p.Nodes() {
			ended += len(n.BootEnds())
		}
		if ended != wentOff {
			return fmt.Errorf("nodes have gone off %d times, and not %d", ended, wentOff)
		}
		return nil
	}
}

// lastNodeStays has a UPS that refuses shutdown.return and never reports a low battery. Nobody boots a node.
func lastNodeStays(p *plant) error {
	const file = "/etc/keepone/power.toml"
	spoilLogin := func() error {
		_, err := sh(p.ctx, p.Node(1), `sed -i '/power.ups/,$s/^user = .*/user = "nobody"/' `+file)
		return err
	}
	return inTurn(
		p.addUPS(`low_after = "3s"`), spoilLogin, p.prints(p.Node(1), "config apply --yes "+file, true, "user or password of a UPS"),
		p.battery("OB", 100), p.shows(planBound, "status", "start waits for the battery", "has no mains"), p.awaitOneIsOn, p.cutRequests(0),
		p.battery("OL", 100), p.shows(planBound, "power status", runsAgain), p.onlyOn(planBound, p.Nodes()...),
	)
}

// darkMachines has systemd run the command of a roll, and switch the nodes off.
func darkMachines(p *plant) error {
	return inTurn(
		// The start of the container can starve an emulated node until its connections time out, and a roll is refused meanwhile.
		func() error {
			start := p.prints(p.Node(1), "roll --yes --no-wait -- cp /proc/self/cgroup /root/rolled", true)
			return await(p.ctx, vmStep, "the start of a roll", start)
		},
		p.shows(2*vmTakeover, "history --all", "the roll is complete"),
		func() error {
			return each(p.Nodes(), func(n *lab.Node) error { _, err := sh(p.ctx, n, "grep -q /run- /root/rolled"); return err })
		},
		p.addUPS(""), p.battery("OB LB", 10), p.onlyOn(vmTakeover),
		p.battery("OL", 90), p.switchOn(p.Node(2)), p.shows(2*vmTakeover, "power status", runsAgain),
	)
}
