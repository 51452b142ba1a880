// Package demo is `make demo` and `make lab`.
package demo

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	lab.Handle(lab.Command{Name: "demo", Help: "demo [-json file] [-manager keepone] [-n 3] [-guests]: a cluster loses its holder, and the front-end answers again", OnHost: demo})
	lab.Handle(lab.Command{Name: "demo-inside", Help: "demo-inside MANAGER NODES GUESTS: the demo in its own lab (used by demo)", InLab: demoInside})
}

// demoResult is build/demo.json.
type demoResult struct {
	Schema             int                `json:"schema"`
	Manager            string             `json:"manager"`
	Acknowledged       int                `json:"acknowledged"`
	Present            int                `json:"present"`
	AfterTakeover      int                `json:"after_takeover_by_old_holder"`
	FailoverSeconds    float64            `json:"failover_seconds"`
	From               string             `json:"from"`
	To                 string             `json:"to"`
	Proof              string             `json:"proof"`
	Phases             map[string]float64 `json:"phases"`
	PausedSeconds      float64            `json:"paused_failover_seconds"`
	PausedProof        string             `json:"paused_proof"`
	FormationSeconds   float64            `json:"formation_seconds"`
	SwitchPauseSeconds float64            `json:"switch_pause_seconds,omitempty"`
	VMSeconds          float64            `json:"guest_seconds,omitempty"`
	VMWrittenSeconds   float64            `json:"guest_written_seconds,omitempty"`
}

const demoFile = "demo.json"

func demo(ctx context.Context, host *lab.Host, args []string) error {
	flags := flag.NewFlagSet("demo", flag.ContinueOnError)
	flags.SetOutput(host.Stdio.Err)
	to := flags.String("json", "", "write the figures to this file")
	manager := flags.String("manager", "keepone", "who orders the service: keepone, or pacemaker with corosync")
	nodes := flags.Int("n", 3, "number of nodes")
	vms := flags.Bool("guests", false, "at the end, a node with a virtual machine is unplugged")
	if err := flags.Parse(args); err != nil {
		return fmt.Errorf("%w: %w", lab.ErrUsage, err)
	}
	if _, known := plays[*manager]; !known || *nodes < 3 {
		return fmt.Errorf("%w: -manager is keepone or pacemaker, -n at least 3", lab.ErrUsage)
	}
	work, err := os.MkdirTemp("", "keepone-lab-demo-")
	if err != nil {
		return fmt.Errorf("make work folder: %w", err)
	}
	defer func() { _ = os.RemoveAll(work) }()
	if err := lab.PrepareFrontendAndGuests(ctx, work, *vms); err != nil {
		return err
	}
	if err := host.RunInNamespaces(ctx, lab.Invocation{Command: "demo-inside", Args: []string{*manager, strconv.Itoa(*nodes), strconv.FormatBool(*vms)}, Work: work, Keep: true}); err != nil {
		return harness.KeepLogs(host, "demo", work, err)
	}
	if *to == "" {
		return nil
	}
	return copyFile(filepath.Join(work, demoFile), *to)
}

func copyFile(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return fmt.Errorf("read figures: %w", err)
	}
	if err := os.WriteFile(to, text, 0o644); err != nil {
		return fmt.Errorf("write figures: %w", err)
	}
	return nil
}

func demoInside(ctx context.Context, ns *lab.Namespaces, args []string) error {
	const limit = 8 * time.Minute
	if len(args) != 3 {
		return fmt.Errorf("%w: MANAGER NODES GUESTS", lab.ErrUsage)
	}
	nodes, err := strconv.Atoi(args[1])
	if err != nil {
		return fmt.Errorf("%w: NODES: %w", lab.ErrUsage, err)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	t := harness.Narrator{Out: ns.Stdio.Out, Began: time.Now()}
	t.Say("making %d nodes with two links and an IPMI BMC each, and a Ceph cluster", nodes)
	log, err := os.Create(filepath.Join(ns.Work, "lab.log"))
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	defer func() { _ = log.Close() }()
	l, err := lab.New(ctx, ns, lab.Options{Nodes: nodes, LogWriters: true, Log: log, Frontend: lab.FrontendFile()})
	if err != nil {
		return err
	}
	defer func() { _ = l.Down(context.WithoutCancel(ctx)) }()
	result, err := tell(ctx, t, l, plays[args[0]], args[2] == "true")
	if err != nil {
		return err
	}
	result.Manager = args[0]
	text, err := json.MarshalIndent(result, "", "  ")
	if err != nil {
		return fmt.Errorf("encode figures: %w", err)
	}
	return os.WriteFile(filepath.Join(ns.Work, demoFile), append(text, '\n'), 0o644)
}

// play says how the demo's cluster is formed and repaired, with or without Pacemaker.
type play struct {
	forming string
	form    func(ctx context.Context, l *lab.Lab) (troupe, error)
}

// troupe is a formed cluster for the demo.
type troupe interface {
	keepones() *harness.Cluster
	// rejoin makes a node that lost its power a candidate again.
	rejoin(ctx context.Context, n *lab.Node) error
	// wake continues a suspended node that is no longer the holder, with its writing process, and
	// returns what happened.
	wake(ctx context.Context, t harness.Takeover, late harness.LateWriter) (string, error)
	// steps returns what other programs than keepone did in a failover.
	steps(t harness.Takeover) []string
}

var plays = map[string]play{
	"keepone": {
		"forming the cluster: keepone init, keepone node add, keepone join, keepone volume create",
		func(ctx context.Context, l *lab.Lab) (troupe, error) {
			c, err := harness.Form(ctx, l)
			return standalone{c}, err
		},
	},
	"pacemaker": {
		"forming the cluster: keepone init, keepone node add, keepone join, keepone volume create; then corosync and Pacemaker " +
			"with what keepone pacemaker setup --style one prints. A silent node gets 5 s to return, instead of 60 s",
		func(ctx context.Context, l *lab.Lab) (troupe, error) {
			m, err := pcmk.Form(ctx, l, pcmk.Setup{Style: pcmk.StyleOne, Edit: shortPatience})
			if err != nil {
				return nil, err
			}
			return withPacemaker{m}, m.AwaitReady(ctx)
		},
	},
}

// standalone is the troupe without Pacemaker.
type standalone struct{ *harness.Cluster }

func (c standalone) keepones() *harness.Cluster { return c.Cluster }

func (c standalone) rejoin(ctx context.Context, n *lab.Node) error {
	if err := n.PowerOn(ctx); err != nil {
		return err
	}
	return c.AwaitOnline(ctx, harness.FormLimit)
}

func (c standalone) wake(ctx context.Context, t harness.Takeover, late harness.LateWriter) (string, error) {
	if err := t.From.Continue(ctx); err != nil {
		return "", err
	}
	return t.From.Name + " continued, had its write refused by Ceph, and stopped the rest of the service",
		errors.Join(late.Refused(ctx, t.To), c.AwaitContained(ctx, t.From))
}

func (c standalone) steps(harness.Takeover) []string { return nil }

// tell runs the demo: it forms a cluster, cuts the holder's power, then suspends the next holder
// and continues it after the failover. At the end it reboots the switch.
func tell(ctx context.Context, t harness.Narrator, l *lab.Lab, p play, vms bool) (demoResult, error) {
	r := demoResult{Schema: 1}
	t.Say("Ceph: %s", l.CephSettings())
	t.Say("%s", p.forming)
	all, err := p.form(ctx, l)
	if err != nil {
		return r, err
	}
	c := all.keepones()
	r.FormationSeconds = time.Since(t.Began).Seconds()
	holder, epoch, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return r, err
	}
	t.Say("the front-end answers at %s, from a container on %s (epoch %d)", c.Address, holder.Name, epoch)
	t.Say("a client outside writes numbered records; cutting the power of %s now", holder.Name)
	cut, err := c.FailOver(ctx, harness.TakeoverBound, harness.PowerCut)
	if err != nil {
		return r, err
	}
	r.From, r.To, r.Proof, r.Phases = cut.From.Name, cut.To.Name, cut.Event.Proof, cut.Event.Phases
	r.FailoverSeconds = cut.Took().Seconds()
	t.Say("the front-end answers again, on %s", cut.To.Name)
	timeline(ctx, c, t, cut, all.steps(cut))
	if err := harness.NothingLost(cut.Verdict); err != nil {
		return r, err
	}
	t.Say("bringing %s back; then every process of %s is paused until the service has moved", cut.From.Name, cut.To.Name)
	if err := all.rejoin(ctx, cut.From); err != nil {
		return r, err
	}
	if err := tellPausedHolder(ctx, c, t, &r, all.wake); err != nil {
		return r, err
	}
	again, err := cut.Client.Verify(ctx)
	if err != nil {
		return r, err
	}
	r.Acknowledged += again.Acknowledged
	r.Present += again.Acknowledged - len(again.Missing)
	if r.Present != r.Acknowledged {
		return r, fmt.Errorf("%d acknowledged records are missing", r.Acknowledged-r.Present)
	}
	if !vms {
		if err := tellSwitchReboot(ctx, t, all, &r); err != nil {
			return r, err
		}
	}
	fmt.Fprintf(t.Out, "records: acknowledged=%d present=%d after-takeover-by-old-holder=%d\n", r.Acknowledged, r.Present, r.AfterTakeover)
	fmt.Fprintf(t.Out, "failover: power cut to answering %.2f s\n", r.FailoverSeconds)
	if vms {
		return r, tellVMs(ctx, t, all, &r)
	}
	return r, nil
}

// tellVMs starts a real virtual machine, and pulls the plug of its node.
func tellVMs(ctx context.Context, t harness.Narrator, all troupe, r *demoResult) error {
	c := all.keepones()
	fmt.Fprintln(t.Out)
	for _, n := range c.Nodes() {
		if err := all.rejoin(ctx, n); err != nil {
			return err
		}
	}
	t.Say("making every node a KVM host with libvirt; keepone opennebula setup")
	s, err := cloud.AddEstate(ctx, c, true, "kvm")
	if err != nil {
		return err
	}
	t.Say("starting a virtual machine with a disk on Ceph; its processor is emulated")
	n, ids, err := s.Victim(ctx, "")
	if err != nil {
		return err
	}
	if err := s.AwaitAddressesKnown(ctx); err != nil {
		return err
	}
	t.Say("the virtual machine writes numbers to its disk; pulling the plug of its node %s now, so its BMC dies too", n.Name)
	t.Say("after %.0f s without a sign of life, keepone cuts %s off from Ceph", cloud.DefaultGuestsAfter.Seconds(), n.Name)
	began := time.Now()
	if err := harness.CutWithBMC(ctx, n); err != nil {
		return err
	}
	runs, written, err := s.TimeBoot(ctx, 0, 1)
	if err := errors.Join(err, s.AwaitRestart(ctx, ids, n)); err != nil {
		return err
	}
	lives := s.VMLives(ids[0])
	r.VMSeconds, r.VMWrittenSeconds = runs.Sub(began).Seconds(), written.Sub(began).Seconds()
	t.Say("it had written %d on %s, and has found %d on %s", lives[0].Wrote, n.Name, lives[1].Found, lives[1].Node)
	if err := errors.Join(tellSwitchReboot(ctx, t, all, r), s.KeepsWriting(ctx, ids[0]), s.ExpectStarts(ids[0], n.Name, lives[1].Node)); err != nil {
		return err
	}
	fmt.Fprintf(t.Out, "guest: pulled plug to running on %s %.2f s, to writing again %.2f s\n", lives[1].Node, r.VMSeconds, r.VMWrittenSeconds)
	return nil
}

// timeline prints the phases of a failover from the history, and what others did meanwhile.
func timeline(ctx context.Context, c *harness.Cluster, t harness.Narrator, cut harness.Takeover, steps []string) {
	fmt.Fprintf(t.Out, "\n        %s lost → %s answers, proof %s\n", cut.From.Name, cut.To.Name, cut.Event.Proof)
	at := 0.0
	for _, phase := range []string{"detect", "fence", "decide", "storage", "start", "probe"} {
		seconds := cut.Event.Phases[phase]
		fmt.Fprintf(t.Out, "        %-8s %6.2f s  %s%s\n", phase, seconds, strings.Repeat(" ", int(at*12)), strings.Repeat("█", max(1, int(seconds*12+0.5))))
		at += seconds
	}
	for _, step := range steps {
		fmt.Fprintf(t.Out, "        %s\n", step)
	}
	events, err := c.History(ctx, cut.To)
	if err == nil {
		for _, e := range eventsSince(events, cut.Began) {
			fmt.Fprintf(t.Out, "        %-10s %s\n", e.Kind, e.Reason)
		}
	}
	fmt.Fprintln(t.Out)
}

// eventsSince returns the events that are not older than start, in the order in which they were committed.
func eventsSince(events []harness.Event, start time.Time) []harness.Event {
	var recent []harness.Event
	for _, e := range events {
		if !e.At.Before(start) {
			recent = append(recent, e)
		}
	}
	sort.Slice(recent, func(i, j int) bool { return recent[i].ID < recent[j].ID })
	return recent
}

// tellPausedHolder suspends the holder while a process writes there, waits for the failover, continues
// the old holder, and counts the writes that still reach the disk: none.
func tellPausedHolder(ctx context.Context, c *harness.Cluster, t harness.Narrator, r *demoResult, wake func(context.Context, harness.Takeover, harness.LateWriter) (string, error)) error {
	late, err := c.WriteLate(ctx)
	if err != nil {
		return err
	}
	paused, err := c.FailOver(ctx, harness.TakeoverBound, harness.Hang)
	if err != nil {
		return err
	}
	r.PausedSeconds, r.PausedProof = paused.Took().Seconds(), paused.Event.Proof
	t.Say("%s was stopped; %s answers after %.2f s, by the proof of %s", paused.From.Name, paused.To.Name, r.PausedSeconds, r.PausedProof)
	before, err := c.ReadRecords(ctx, c.Address)
	if err != nil {
		return err
	}
	became, err := wake(ctx, paused, late)
	if err != nil {
		return err
	}
	t.Say("%s", became)
	if err := c.SameRecords(ctx, before, paused.To); err != nil {
		return err
	}
	if r.AfterTakeover, err = c.LateWrites(ctx); err != nil {
		return err
	}
	again, err := paused.Client.Verify(ctx)
	r.Acknowledged = again.Acknowledged
	r.Present = again.Acknowledged - len(again.Missing)
	return errors.Join(err, harness.NothingLost(again), c.NothingLate(ctx))
}
