package cases

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("roll/five-nodes", kind{nodes: 5, spread: true, takes: 3 * time.Minute}, planning(rollOfFive))
	add("roll/command", kind{takes: time.Minute}, planning(rollWithCommand))
	add("roll/new-kernel", kind{takes: time.Minute}, planning(rollWithNewKernel))
	add("roll/unmovable", kind{takes: 2 * time.Minute}, planning(rollWithUnmovableVMs))
	add("roll/no-return", kind{}, planning(rollWithoutReturn))
}

const planBound = 90 * time.Second // of a plan's steps between two looks of a case

// plant is a cluster whose nodes can shut themselves down.
type plant struct {
	*cluster
	ctx    context.Context //nolint:containedctx // of the case, for its steps
	broken *lab.Node       // does not return from a reboot
	ups    *lab.UPS
	// staysOff: a node is off for a while, outside an orderly stop. Its BMC is read then, which the history has as a fence.
	staysOff bool
}

// planning gives the cluster the rights and the systemctl that plans need. A client writes during the case. None of
// its records may be lost, and no node may be fenced.
func planning(run func(*plant) error) func(context.Context, *cluster) error {
	return func(ctx context.Context, c *cluster) error {
		p := &plant{cluster: c, ctx: ctx}
		if c.cli == "" { // virtual machines have systemd
			stop, err := c.ObeyShutdowns(ctx, func(n *lab.Node) bool { return n != p.broken })
			if err != nil {
				return err
			}
			defer stop()
		}
		_, written, err := c.writing(ctx)
		if err != nil {
			return err
		}
		if err = run(p); p.ups != nil {
			defer p.ups.Stop()
		}
		out, _ := c.keepone(ctx, c.anyUp(), "history", "--all")
		c.Logf("history:\n%s", out)
		if n := c.offOrders(); n > 0 {
			err = errors.Join(err, fmt.Errorf("the BMCs got %d orders to power off", n))
		}
		if !p.staysOff {
			err = errors.Join(err, c.neverFenced(ctx, c.anyUp()))
		}
		return errors.Join(err, written())
	}
}

// allowFlags gives keepone's key all rights of `keepone ceph setup`.
func (p *plant) allowFlags() error {
	caps := ceph.NewCaps(nil)
	return p.SetCaps(p.ctx, lab.CephUser, "mon", caps.Mon, "mgr", caps.Mgr, "osd", "profile rbd")
}

// prints returns a step that runs a command once. It must have this exit code and these words.
func (p *plant) prints(n *lab.Node, command string, succeeds bool, words ...string) func() error {
	return func() error {
		out, err := p.keepone(p.ctx, n, strings.Fields(command)...)
		if p.Logf("keepone %s:\n%s%v", command, out, err); (err == nil) != succeeds {
			return errors.Join(err, fmt.Errorf("keepone %s has the wrong exit code", command))
		}
		return contains(command, strings.Join(strings.Fields(fmt.Sprint(out, " ", err)), " "), words)
	}
}

// shows returns a step that waits until a command has these words on any node.
func (p *plant) shows(bound time.Duration, command string, words ...string) func() error {
	return func() error {
		return await(p.ctx, bound, "keepone "+command, func() (err error) {
			err = errors.New("every node is off")
			for _, n := range slices.DeleteFunc(slices.Clone(p.Nodes()), func(n *lab.Node) bool { return !n.IsUp() || n == p.broken }) {
				out, _ := p.keepone(p.ctx, n, strings.Fields(command)...) // with a problem the exit code is 1
				if err = contains(command, strings.Join(strings.Fields(out), " "), words); err == nil {
					p.Logf("keepone %s:\n%s", command, out)
					return nil
				}
			}
			return errors.Join(err, pass(p.ctx, 500*time.Millisecond))
		})
	}
}

// boots returns a step that compares how many boots of each node have ended.
func (p *plant) boots(want ...int) func() error {
	return func() error {
		var ended []int
		for _, n := range p.Nodes() {
			ended = append(ended, len(n.BootEnds()))
		}
		if !slices.Equal(ended, want) {
			return fmt.Errorf("the nodes have gone down %v times, and not %v", ended, want)
		}
		return nil
	}
}

// flagged returns a step that compares the number of OSDs with the flag noout.
func (p *plant) flagged(want int) func() error {
	return func() error {
		out, err := p.Ceph(p.ctx, "osd", "dump")
		if n := strings.Count(out, "noout"); err == nil && n != want {
			err = fmt.Errorf("%d OSDs have the flag noout, and not %d: %s", n, want, out)
		}
		return err
	}
}

// watchOSDs fails if fewer than min_size OSDs are up, or one is down without the flag noout.
func (p *plant) watchOSDs() (end func() error) {
	ctx, cancel := context.WithCancel(p.ctx)
	verdict := make(chan error, 1)
	go func() {
		var bad error
		wereDown := map[int]bool{}
		for bad == nil && pass(ctx, 500*time.Millisecond) == nil {
			var dump struct {
				OSDs []struct {
					OSD, Up int
					State   []string
				}
			}
			out, _ := p.Ceph(ctx, "osd", "dump", "-f", "json") // the monitors may be in an election
			_ = json.Unmarshal([]byte(out), &dump)
			down := 0
			for _, o := range dump.OSDs {
				if down += 1 - o.Up; o.Up == 0 {
					if wereDown[o.OSD] = true; down > 1 || !slices.Contains(o.State, "noout") {
						bad = fmt.Errorf("the OSDs were %+v", dump.OSDs)
					}
				}
			}
		}
		if bad == nil && len(wereDown) == 0 {
			bad = errors.New("no OSD was seen down")
		}
		verdict <- bad
	}()
	return func() error { cancel(); return <-verdict }
}

// rollOfFive is asked for on the leader, which reboots in the middle.
func rollOfFive(p *plant) error {
	s, err := p.status(p.ctx, p.Node(1))
	if err != nil {
		return err
	}
	_, epoch, err := p.holderIn(s)
	if err = errors.Join(err, p.AddCephManager(p.ctx)); err != nil {
		return err
	}
	asker, osds := p.named(s.Leader), p.watchOSDs()
	err = inTurn(
		p.allowFlags,
		func() error {
			return await(p.ctx, planBound, "a manager, and a cluster that is well", func() error {
				_, err := p.keepone(p.ctx, asker, "roll", "--reboot", "--dry-run")
				return err
			})
		},
		p.prints(asker, "roll --reboot --yes --no-wait", true, "Accepted."),
		p.prints(p.anyUp(asker), "roll --reboot --yes", false, "has not finished: node 1 of 5"),
		p.shows(4*planBound, "history --all", "the roll is complete: reboot on 5 nodes"),
		p.boots(1, 1, 1, 1, 1), p.flagged(0), p.prints(asker, "roll --reboot --dry-run", true, "REBOOT", " s "),
		func() error {
			_, now, err := p.holder(p.ctx, asker)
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
func rollWithCommand(p *plant) error {
	const script = "/var/lib/keepone/update"
	s, err := addEstate(p.ctx, p.cluster, false, "kvm")
	if err != nil {
		return err
	}
	holder, _, err := p.holder(p.ctx, p.Node(1))
	if err != nil {
		return err
	}
	fails, reboots := p.others(holder)[0], p.others(holder)[1]
	want := make([]int, 3)
	want[reboots.Index-1] = 1
	text := "echo \"$1\" >>" + script + ".ran\n"
	var ids []int
	return inTurn(
		func() (err error) { ids, err = s.create(p.ctx, reboots, "", ""); return err },
		func() error {
			return errors.Join(write(holder, script, text), write(fails, script, "echo No space left on device; exit 100\n"),
				write(reboots, script, text+"touch /run/reboot-required\n"))
		},
		p.prints(holder, "roll --yes -- sh "+script+" $HOME;'", false, "at "+fails.Name+": the command has exited with 100: No space left on device"),
		p.shows(planBound, "status", "keepone roll resume"),
		p.prints(holder, "roll status", false, "halted at the step command", "sh "+script+` '$HOME;'\'''`),
		p.shows(planBound, "status -o json", `"command": "sh `+script),
		func() error { return write(fails, script, text) },
		p.prints(holder, "roll resume", true, "Done: the roll is complete", "a reboot on 1 of them"), p.boots(want...),
		p.prints(holder, "roll status", true, reboots.Name+" done yes", fails.Name+" done -"),
		func() error {
			return each(p.Nodes(), func(n *lab.Node) error {
				out, err := sh(p.ctx, n, "cat "+script+".ran")
				if out != "$HOME;'" {
					err = errors.Join(err, fmt.Errorf("the command on %s has noted %q", n.Name, out))
				}
				return err
			})
		},
		func() error {
			return errors.Join(s.awaitGuests(p.ctx, ids, nil), s.awaitHosts(p.ctx), s.ranOnce(p.ctx))
		},
	)
}

// rollWithoutReturn loses the first node in its reboot. No other one leaves then.
func rollWithoutReturn(p *plant) error {
	holder, _, err := p.holder(p.ctx, p.Node(1))
	if err != nil {
		return err
	}
	p.broken, p.staysOff = p.others(holder)[0], true
	want := make([]int, 3)
	want[p.broken.Index-1] = 1
	return inTurn(
		p.prints(holder, "roll --reboot --yes --timeout 10s", false, "at "+p.broken.Name+": the step reboot has not finished within 10 s: the node is not back"),
		p.shows(planBound, "status --all", "keepone roll stop", p.broken.Name), p.boots(want...),
		p.prints(holder, "roll stop", true, "after 0 of 3 nodes", "stays drained until"),
		p.prints(holder, "roll --reboot --yes", false, "can't start a roll now: "+p.broken.Name+" is not online"),
	)
}
