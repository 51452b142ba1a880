package sim

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/report"
)

// demoMark begins each line of Demo, so that no part of its output passes for a real cluster's.
const demoMark = "simulated | "

// demoStepBound is how much virtual time a step of the demo may take.
const demoStepBound = 10 * time.Minute

// demoScreenLines makes the status as short as on a terminal.
const demoScreenLines = 40

// DemoOptions correspond to the variables of `make demo`.
type DemoOptions struct {
	Nodes   int
	Manager string
	Guests  bool
}

// Demo plays the story of `make demo`, for a machine that can't run a lab. It returns an error if a step does not have
// the result that it reports, or if one of the simulator's checks fails.
func Demo(out io.Writer, o DemoOptions) error {
	if o.Nodes < 3 {
		return errors.New("the demo needs at least 3 nodes")
	}
	script := fmt.Sprintf("nodes %d\n", o.Nodes)
	switch o.Manager {
	case "keepone":
	case "pacemaker":
		script += "manager pacemaker\n"
	default:
		return fmt.Errorf("the manager is %q, expected keepone or pacemaker", o.Manager)
	}
	if o.Guests {
		script += "guests 1\n"
	}
	plan, err := Parse(script + "run 1s")
	if err != nil {
		return fmt.Errorf("simulate this cluster: %w", err)
	}
	d := demo{w: New(plan.Shape, false), out: out}
	defer d.w.end()
	d.say("This is a simulation. The controller, its decisions and the status are keepone's own code.")
	d.say("Nodes, BMCs, networks, Ceph and the container are models. Their clock is virtual, so nothing is measured.")
	for _, step := range []func() error{d.form, d.cutPower, d.pauseHolder, d.pullPlug, d.rebootSwitch} {
		if err := step(); err != nil {
			return err
		}
	}
	d.say("\nThe simulator has checked that there were never two writers. For real parts and measured times, run")
	d.say("`make demo` as root on a disposable Debian machine.")
	return nil
}

type demo struct {
	w   *World
	out io.Writer
}

func (d demo) say(format string, args ...any) {
	for line := range strings.SplitSeq(fmt.Sprintf(format, args...), "\n") {
		fmt.Fprintln(d.out, strings.TrimSpace(demoMark+line))
	}
}

// await runs the cluster until a condition is true.
func (d demo) await(what string, isDone func() bool) error {
	w := d.w
	for until := w.now + demoStepBound; w.now < until; {
		w.Run(w.now + lookSettled)
		if w.checks.failed() {
			return fmt.Errorf("wait for %s: a check has failed: %s%s", what, strings.Join(w.checks.broken, "; "), w.checks.stalled)
		}
		if isDone() {
			return nil
		}
	}
	return fmt.Errorf("wait for %s: %s", what, w.unsettled())
}

// repair ends all faults, and waits until the status has no problem left.
func (d demo) repair() error {
	d.w.repairAll()
	return d.await("a healthy cluster", func() bool { return d.w.unsettled() == "" && len(d.w.status().Problems) == 0 })
}

func (d demo) grant() core.Grant { return *d.w.raft.newest().Services[service(0)].Grant }

func (d demo) showStatus() error {
	status := d.w.status()
	for i := range status.Services {
		status.Services[i].LastStart = nil // its times are those of the models
	}
	var text strings.Builder
	if err := report.StatusText(&text, status, terminal.Style{Now: d.w.wall(), Lines: demoScreenLines}); err != nil {
		return err
	}
	d.say("\n$ keepone status\n%s", strings.TrimRight(text.String(), "\n"))
	return nil
}

func (d demo) form() error {
	d.say("\n== Forming a cluster of %d nodes", len(d.w.nodes))
	if err := d.repair(); err != nil {
		return err
	}
	return d.showStatus()
}

// failOver strikes the holder, and prints keepone's decisions until the front-end responds on another node.
func (d demo) failOver(command string) error {
	w, lost := d.w, d.grant().Node
	began := w.raft.newest().Now
	w.strike(Act{Command: command, Where: string(lost)})
	if err := d.await("the failover", func() bool { return w.hasLeader() && w.serves(0) && d.grant().Node != lost }); err != nil {
		return err
	}
	for _, e := range w.raft.newest().History {
		if e.At > began && e.Kind == core.EventFailover {
			d.say("The front-end responds on %s. It started only after the proof %q that %s can't write.", e.To, e.Proof, e.From)
			return nil
		}
	}
	return errors.New("the history contains no failover")
}

func (d demo) cutPower() error {
	d.say("\n== Cutting the power of %s, which runs the front-end", d.grant().Node)
	if err := d.failOver("power-cut"); err != nil {
		return err
	}
	if err := d.showStatus(); err != nil {
		return err
	}
	return d.repair()
}

func (d demo) pauseHolder() error {
	old := d.w.names[d.grant().Node]
	d.say("\n== All nodes are back. Pausing every process of %s until the front-end has moved", old.name)
	if err := d.failOver("pause"); err != nil {
		return err
	}
	if err := d.repair(); err != nil {
		return err
	}
	if old.here[0].running {
		return fmt.Errorf("%s still runs the front-end", old.name)
	}
	d.say("%s is back, has written nothing since the takeover, and does not run the front-end.", old.name)
	return nil
}

func (d demo) pullPlug() error {
	w := d.w
	if w.cloud == nil {
		return nil
	}
	vm := w.cloud.vms[0]
	lost := w.cloud.hostOf(vm).n
	d.say("\n== Pulling the plug of %s, which runs %s. Its BMC dies too", lost.name, vm.Name())
	w.strike(Act{Command: "pull-plug", Where: string(lost.name)})
	if err := d.await("the restart of the VMs", func() bool { return !w.cloud.anyDown() }); err != nil {
		return err
	}
	d.say("%s runs on %s.", vm.Name(), w.cloud.hostOf(vm).n.name)
	return d.repair()
}

func (d demo) rebootSwitch() error {
	const away = 10 * time.Second
	w, before := d.w, d.grant()
	if w.managed() {
		d.say("\nThe switch is not rebooted, because Pacemaker stops its resources when corosync loses its quorum.")
		return nil
	}
	d.say("\n== Rebooting the switch: no node reaches another node, a BMC or Ceph")
	boots := w.memberBoots()
	for _, n := range w.nodes {
		w.strike(Act{Command: "unreachable", Where: string(n.name), For: away})
	}
	w.Run(w.now + away)
	if err := d.repair(); err != nil {
		return err
	}
	if after := d.grant(); after.Epoch != before.Epoch || after.Run != before.Run {
		return errors.New("the front-end has restarted")
	}
	if !maps.Equal(boots, w.memberBoots()) {
		return errors.New("a node has rebooted")
	}
	d.say("Nothing has restarted: the same process responds on %s after a pause, and no node was powered off.", before.Node)
	return nil
}
