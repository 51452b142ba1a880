package roll

import (
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// rollOfFive is asked for on the leader, which reboots in the middle.
func rollOfFive(p *harness.Plant) error {
	s, err := p.Status(p.Ctx, p.Node(1))
	if err != nil {
		return err
	}
	_, epoch, err := p.HolderIn(s)
	if err = errors.Join(err, p.AddCephManager(p.Ctx)); err != nil {
		return err
	}
	asker, osds := p.Named(s.Leader), p.WatchOSDs()
	err = harness.InTurn(
		p.AllowFlags,
		func() error {
			return harness.Await(p.Ctx, harness.PlanBound, "a manager, and a cluster that is well", func() error {
				_, err := p.Keepone(p.Ctx, asker, "roll", "--reboot", "--dry-run")
				return err
			})
		},
		p.Prints(asker, "roll --reboot --yes --no-wait", true, "Accepted."),
		p.Prints(p.AnyUp(asker), "roll --reboot --yes", false, "has not finished: node 1 of 5"),
		p.Shows(4*harness.PlanBound, "history --all", "the roll is complete: reboot on 5 nodes"),
		p.Boots(1, 1, 1, 1, 1), p.Flagged(0), p.Prints(asker, "roll --reboot --dry-run", true, "REBOOT", " s "),
		func() error {
			_, now, err := p.Holder(p.Ctx, asker)
			if now != epoch+1 {
				err = errors.Join(err, fmt.Errorf("the front-end has moved %d times", now-epoch))
			}
			return err
		},
	)
	return errors.Join(err, osds())
}

// rollWithCommand has a command that fails at first on one node, and asks for a reboot on another one. Virtual
// machines leave each node before it.
func rollWithCommand(p *harness.Plant) error {
	const script = "/var/lib/keepone/update"
	s, err := cloud.AddEstate(p.Ctx, p.Cluster, false, "kvm")
	if err != nil {
		return err
	}
	holder, _, err := p.Holder(p.Ctx, p.Node(1))
	if err != nil {
		return err
	}
	fails, reboots := p.Others(holder)[0], p.Others(holder)[1]
	want := make([]int, 3)
	want[reboots.Index-1] = 1
	text := "echo \"$1\" >>" + script + ".ran\n"
	var ids []int
	return harness.InTurn(
		func() (err error) { ids, err = s.Create(p.Ctx, reboots, "", ""); return err },
		func() error {
			return errors.Join(harness.Write(holder, script, text), harness.Write(fails, script, "echo No space left on device; exit 100\n"),
				harness.Write(reboots, script, text+"touch /run/reboot-required\n"))
		},
		p.Prints(holder, "roll --yes -- sh "+script+" $HOME;'", false, "at "+fails.Name+": the command has exited with 100: No space left on device"),
		p.Shows(harness.PlanBound, "status", "keepone roll resume"),
		p.Prints(holder, "roll status", false, "halted at the step command", "sh (hidden)"),
		p.Shows(harness.PlanBound, "status -o json", `"command": "sh (hidden)"`),
		func() error { return harness.Write(fails, script, text) },
		p.Prints(holder, "roll resume", true, "Done: the roll is complete", "a reboot on 1 of them"), p.Boots(want...),
		p.Prints(holder, "roll status", true, reboots.Name+" done yes", fails.Name+" done -"),
		func() error {
			return harness.Each(p.Nodes(), func(n *lab.Node) error {
				out, err := harness.Sh(p.Ctx, n, "cat "+script+".ran")
				if out != "$HOME;'" {
					err = errors.Join(err, fmt.Errorf("the command on %s has noted %q", n.Name, out))
				}
				return err
			})
		},
		func() error {
			return errors.Join(s.AwaitVMs(p.Ctx, ids, nil), s.AwaitHosts(p.Ctx), s.RanOnce(p.Ctx))
		},
	)
}

// rollWithoutReturn loses the first node in its reboot. No other one leaves then.
func rollWithoutReturn(p *harness.Plant) error {
	holder, _, err := p.Holder(p.Ctx, p.Node(1))
	if err != nil {
		return err
	}
	p.Broken, p.StaysOff = p.Others(holder)[0], true
	want := make([]int, 3)
	want[p.Broken.Index-1] = 1
	return harness.InTurn(
		p.Prints(holder, "roll --reboot --yes --timeout 10s", false, "at "+p.Broken.Name+": the step reboot has not finished within 10 s: the node is not back"),
		p.Shows(harness.PlanBound, "status --all", "keepone roll stop", p.Broken.Name), p.Boots(want...),
		p.Prints(holder, "roll stop", true, "after 0 of 3 nodes", "stays drained until"),
		p.Prints(holder, "roll --reboot --yes", false, "can't start a roll now: "+p.Broken.Name+" is not online"),
	)
}
