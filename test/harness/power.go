package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/test/lab"
)

const RunsAgain = "the cluster is running again: it was stopped for"

const PlanBound = 90 * time.Second // of a plan's steps between two looks of a case

// Plant is a cluster whose nodes can shut themselves down.
type Plant struct {
	*Cluster
	Ctx    context.Context //nolint:containedctx // of the case, for its steps
	Broken *lab.Node       // does not return from a reboot
	UPS    *lab.UPS
	// StaysOff: a node is off for a while, outside an orderly stop. Its BMC is read then, which the history has as a fence.
	StaysOff bool
}

// upsAccount completes a [[power.ups]].
const upsAccount = "user = \"" + lab.UPSUser + "\"\npassword = \"" + lab.UPSPassword + "\"\n"

// ConfigureUPS returns a step that starts upsd, and adds [power] with some keys to the document.
func (p *Plant) ConfigureUPS(keys string) func() error {
	return func() (err error) {
		const file = "/etc/keepone/power.toml"
		if p.UPS, err = p.AddUPS(p.Ctx); err != nil {
			return err
		}
		document := p.Document + "\n[power]\n" + keys + "\n[[power.ups]]\nname = \"ups\"\naddress = \"" + lab.LabAddress + "\"\n" + upsAccount
		if _, err := p.Node(1).ExecInput(p.Ctx, document, "tee", file); err != nil {
			return err
		}
		return InTurn(p.Prints(p.Node(1), "config apply --yes "+file, true), p.Shows(PlanBound, "power status", "mains 100% 20 min"))
	}
}

func (p *Plant) Battery(status string, charge int) func() error {
	return func() error { return p.UPS.Set(status, charge) }
}

// OnlyOn returns a step that waits until these nodes are on, and no others.
func (p *Plant) OnlyOn(bound time.Duration, nodes ...*lab.Node) func() error {
	return func() error {
		return Await(p.Ctx, bound, fmt.Sprint(len(nodes), " nodes that are on"), func() error {
			return Each(p.Nodes(), func(n *lab.Node) error {
				if n.IsUp() != slices.Contains(nodes, n) {
					return fmt.Errorf("%s is on: %v", n.Name, n.IsUp())
				}
				return nil
			})
		})
	}
}

func (p *Plant) SwitchOn(n *lab.Node) func() error { return func() error { return n.PowerOn(p.Ctx) } }

// WentOffLast checks that the other nodes went off before these.
func (p *Plant) WentOffLast(last ...*lab.Node) func() error {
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

func (p *Plant) AwaitOneIsOn() error {
	return Await(p.Ctx, PlanBound, "one node that is on", func() error {
		on := slices.DeleteFunc(slices.Clone(p.Nodes()), func(n *lab.Node) bool { return !n.IsUp() })
		if len(on) != 1 {
			return fmt.Errorf("%d nodes are on", len(on))
		}
		return nil
	})
}

// StaysOn returns a step that checks that no second shutdown follows the start, after so many nodes went off in the first
// one. It waits for longer than low_delay and a shutdown take.
func (p *Plant) StaysOn(wentOff int) func() error {
	return func() error {
		if err := Pass(p.Ctx, 15*time.Second); err != nil {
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

// Planning gives the cluster the rights and the systemctl that plans need. A client writes during the case. None of
// its records may be lost, and no node may be fenced.
func Planning(run func(*Plant) error) func(context.Context, *Cluster) error {
	return func(ctx context.Context, c *Cluster) error {
		p := &Plant{Cluster: c, Ctx: ctx}
		if c.CLI == "" { // virtual machines have systemd
			stop, err := c.ObeyShutdowns(ctx, func(n *lab.Node) bool { return n != p.Broken })
			if err != nil {
				return err
			}
			defer stop()
		}
		_, written, err := c.Writing(ctx)
		if err != nil {
			return err
		}
		if err = run(p); p.UPS != nil {
			defer p.UPS.Stop()
		}
		out, _ := c.Keepone(ctx, c.AnyUp(), "history", "--all")
		c.Logf("history:\n%s", out)
		if n := c.offOrders(); n > 0 {
			err = errors.Join(err, fmt.Errorf("the BMCs got %d orders to power off", n))
		}
		if !p.StaysOff {
			err = errors.Join(err, c.NeverFenced(ctx, c.AnyUp()))
		}
		return errors.Join(err, written())
	}
}

// AllowFlags gives keepone's key all rights of `keepone ceph setup`.
func (p *Plant) AllowFlags() error {
	caps := ceph.NewCaps(nil)
	return p.SetCaps(p.Ctx, lab.CephUser, "mon", caps.Mon, "mgr", caps.Mgr, "osd", "profile rbd")
}

// Prints returns a step that runs a command once. It must have this exit code and these words.
func (p *Plant) Prints(n *lab.Node, command string, succeeds bool, words ...string) func() error {
	return func() error {
		out, err := p.Keepone(p.Ctx, n, strings.Fields(command)...)
		if p.Logf("keepone %s:\n%s%v", command, out, err); (err == nil) != succeeds {
			return errors.Join(err, fmt.Errorf("keepone %s has the wrong exit code", command))
		}
		return Contains(command, strings.Join(strings.Fields(fmt.Sprint(out, " ", err)), " "), words)
	}
}

// Shows returns a step that waits until a command has these words on any node.
func (p *Plant) Shows(bound time.Duration, command string, words ...string) func() error {
	return func() error {
		return Await(p.Ctx, bound, "keepone "+command, func() (err error) {
			err = errors.New("every node is off")
			for _, n := range slices.DeleteFunc(slices.Clone(p.Nodes()), func(n *lab.Node) bool { return !n.IsUp() || n == p.Broken }) {
				out, _ := p.Keepone(p.Ctx, n, strings.Fields(command)...) // with a problem the exit code is 1
				if err = Contains(command, strings.Join(strings.Fields(out), " "), words); err == nil {
					p.Logf("keepone %s:\n%s", command, out)
					return nil
				}
			}
			return errors.Join(err, Pass(p.Ctx, 500*time.Millisecond))
		})
	}
}

// Boots returns a step that compares how many boots of each node have ended.
func (p *Plant) Boots(want ...int) func() error {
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

// Flagged returns a step that compares the number of OSDs with the flag noout.
func (p *Plant) Flagged(want int) func() error {
	return func() error {
		out, err := p.Ceph(p.Ctx, "osd", "dump")
		if n := strings.Count(out, "noout"); err == nil && n != want {
			err = fmt.Errorf("%d OSDs have the flag noout, and not %d: %s", n, want, out)
		}
		return err
	}
}

// WatchOSDs fails if fewer than min_size OSDs are up, or one is down without the flag noout.
func (p *Plant) WatchOSDs() (end func() error) {
	ctx, cancel := context.WithCancel(p.Ctx)
	verdict := make(chan error, 1)
	go func() {
		var bad error
		wereDown := map[int]bool{}
		for bad == nil && Pass(ctx, 500*time.Millisecond) == nil {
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

// CutRequests returns a step that compares how often the UPS has got shutdown.return.
func (p *Plant) CutRequests(want int) func() error {
	return func() error {
		if got := p.UPS.CutRequests(); got != want {
			return fmt.Errorf("the UPS has got shutdown.return %d times, expected %d", got, want)
		}
		return nil
	}
}
