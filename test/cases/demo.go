package cases

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	lab.Handle(lab.Command{Name: "demo", Help: "demo [-json file] [-manager keepone] [-n 3] [-guests]: a cluster loses its holder, and the front-end answers again", OnHost: demo})
	lab.Handle(lab.Command{Name: "demo-inside", Help: "demo-inside MANAGER NODES GUESTS: the demo in its own lab (used by demo)", InLab: demoInside})
}

// demoResult is build/demo.json.
type demoResult struct {
	Schema              int                `json:"schema"`
	Manager             string             `json:"manager"`
	Acknowledged        int                `json:"acknowledged"`
	Present             int                `json:"present"`
	AfterTakeover       int                `json:"after_takeover_by_old_holder"`
	FailoverSeconds     float64            `json:"failover_seconds"`
	From                string             `json:"from"`
	To                  string             `json:"to"`
	Proof               string             `json:"proof"`
	Phases              map[string]float64 `json:"phases"`
	PausedSeconds       float64            `json:"paused_failover_seconds"`
	PausedProof         string             `json:"paused_proof"`
	FormationSeconds    float64            `json:"formation_seconds"`
	SwitchPauseSeconds  float64            `json:"switch_pause_seconds,omitempty"`
	GuestSeconds        float64            `json:"guest_seconds,omitempty"`
	GuestWrittenSeconds float64            `json:"guest_written_seconds,omitempty"`
}

const demoFile = "demo.json"

func demo(ctx context.Context, host *lab.Host, args []string) error {
	flags := flag.NewFlagSet("demo", flag.ContinueOnError)
	flags.SetOutput(host.Stdio.Err)
	to := flags.String("json", "", "write the figures to this file")
	manager := flags.String("manager", "keepone", "who orders the service: keepone, or pacemaker with corosync")
	nodes := flags.Int("n", 3, "number of nodes")
	guests := flags.Bool("guests", false, "at the end, a node with a virtual machine is unplugged")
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
	if *guests {
		if err := lab.PrepareGuests(ctx, work); err != nil {
			return err
		}
	}
	if err := host.RunInNamespaces(ctx, lab.Invocation{Command: "demo-inside", Args: []string{*manager, strconv.Itoa(*nodes), strconv.FormatBool(*guests)}, Work: work, Keep: true}); err != nil {
		return keepLogs(host, "demo", work, err)
	}
	if *to == "" {
		return nil
	}
	return copyFile(filepath.Join(work, demoFile), *to)
}

// keepLogs saves the work folder of a failed demo.
func keepLogs(host *lab.Host, name, work string, err error) error {
	if kept := keepWork(host, name, work); kept != "" {
		return fmt.Errorf("%w; logs: %s", err, kept)
	}
	return err
}

// keepWork moves a work folder into build, and returns its new path; empty if that fails.
func keepWork(host *lab.Host, name, work string) string {
	kept := filepath.Join(host.BinDir, "lab-logs", name)
	_ = os.RemoveAll(kept)
	if os.MkdirAll(filepath.Dir(kept), 0o755) != nil || os.Rename(work, kept) != nil {
		return ""
	}
	return kept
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

// teller prints sentences with the time since the start of the demo.
type teller struct {
	out   io.Writer
	began time.Time
}

func (t teller) say(format string, args ...any) {
	fmt.Fprintf(t.out, "%5.1fs  %s\n", time.Since(t.began).Seconds(), fmt.Sprintf(format, args...))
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
	t := teller{out: ns.Stdio.Out, began: time.Now()}
	t.say("making %d nodes with two links and an IPMI BMC each, and a Ceph cluster", nodes)
	log, err := os.Create(filepath.Join(ns.Work, "lab.log"))
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	defer func() { _ = log.Close() }()
	l, err := lab.New(ctx, ns, lab.Options{Nodes: nodes, LogWriters: true, Log: log})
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
	keepones() *cluster
	// rejoin makes a node that lost its power a candidate again.
	rejoin(ctx context.Context, n *lab.Node) error
	// wake continues a suspended node that is no longer the holder, with its writing process, and
	// returns what happened.
	wake(ctx context.Context, t takeover, late lateWriter) (string, error)
	// steps returns what other programs than keepone did in a failover.
	steps(t takeover) []string
}

var plays = map[string]play{
	"keepone": {
		"forming the cluster: keepone init, keepone node add, keepone join, keepone volume create",
		func(ctx context.Context, l *lab.Lab) (troupe, error) { return form(ctx, l) },
	},
	"pacemaker": {
		"forming the cluster: keepone init, keepone node add, keepone join, keepone volume create; then corosync and Pacemaker " +
			"with what keepone pacemaker setup prints",
		func(ctx context.Context, l *lab.Lab) (troupe, error) {
			m, err := formManaged(ctx, l, managedKind{style: stylePromotable})
			if err != nil {
				return nil, err
			}
			return m, m.awaitReady(ctx)
		},
	},
}

func (c *cluster) keepones() *cluster { return c }

func (c *cluster) rejoin(ctx context.Context, n *lab.Node) error {
	if err := n.PowerOn(ctx); err != nil {
		return err
	}
	return c.awaitOnline(ctx, formLimit)
}

func (c *cluster) wake(ctx context.Context, t takeover, late lateWriter) (string, error) {
	if err := t.From.Continue(ctx); err != nil {
		return "", err
	}
	return t.From.Name + " continued, had its write refused by Ceph, and stopped the rest of the service",
		errors.Join(late.refused(ctx, t.To), c.awaitContained(ctx, t.From))
}

func (c *cluster) steps(takeover) []string { return nil }

// tell runs the demo: it forms a cluster, cuts the holder's power, then suspends the next holder
// and continues it after the failover. At the end it reboots the switch.
func tell(ctx context.Context, t teller, l *lab.Lab, p play, guests bool) (demoResult, error) {
	r := demoResult{Schema: 1}
	t.say("Ceph: %s", l.CephSettings())
	t.say("%s", p.forming)
	all, err := p.form(ctx, l)
	if err != nil {
		return r, err
	}
	c := all.keepones()
	r.FormationSeconds = time.Since(t.began).Seconds()
	holder, epoch, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return r, err
	}
	t.say("the front-end answers at %s, from a container on %s (epoch %d)", c.address, holder.Name, epoch)
	t.say("a client outside writes numbered records; cutting the power of %s now", holder.Name)
	cut, err := c.failOver(ctx, takeoverBound, powerCut)
	if err != nil {
		return r, err
	}
	r.From, r.To, r.Proof, r.Phases = cut.From.Name, cut.To.Name, cut.Event.Proof, cut.Event.Phases
	r.FailoverSeconds = cut.took().Seconds()
	t.say("the front-end answers again, on %s", cut.To.Name)
	c.timeline(ctx, t, cut, all.steps(cut))
	if err := nothingLost(cut.Verdict); err != nil {
		return r, err
	}
	t.say("bringing %s back; then every process of %s is paused until the service has moved", cut.From.Name, cut.To.Name)
	if err := all.rejoin(ctx, cut.From); err != nil {
		return r, err
	}
	if err := c.lateWriter(ctx, t, &r, all.wake); err != nil {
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
	if !guests {
		if err := tellSwitchReboot(ctx, t, all, &r); err != nil {
			return r, err
		}
	}
	fmt.Fprintf(t.out, "records: acknowledged=%d present=%d after-takeover-by-old-holder=%d\n", r.Acknowledged, r.Present, r.AfterTakeover)
	fmt.Fprintf(t.out, "failover: power cut to answering %.2f s\n", r.FailoverSeconds)
	if guests {
		return r, tellGuests(ctx, t, all, &r)
	}
	return r, nil
}

// tellGuests starts a real virtual machine, and pulls the plug of its node.
func tellGuests(ctx context.Context, t teller, all troupe, r *demoResult) error {
	c := all.keepones()
	fmt.Fprintln(t.out)
	for _, n := range c.Nodes() {
		if err := all.rejoin(ctx, n); err != nil {
			return err
		}
	}
	t.say("making every node a KVM host with libvirt; keepone opennebula setup")
	s, err := addEstate(ctx, c, true, "kvm")
	if err != nil {
		return err
	}
	t.say("starting a virtual machine with a disk on Ceph; its processor is emulated")
	n, ids, err := s.victim(ctx, "")
	if err != nil {
		return err
	}
	if err := s.awaitAddressesKnown(ctx); err != nil {
		return err
	}
	t.say("the virtual machine writes numbers to its disk; pulling the plug of its node %s now, so its BMC dies too", n.Name)
	t.say("after %.0f s without a sign of life, keepone cuts %s off from Ceph", defaultGuestsAfter.Seconds(), n.Name)
	began := time.Now()
	if err := cutWithBMC(ctx, n); err != nil {
		return err
	}
	runs, written, err := s.timeBoot(ctx, 1)
	if err := errors.Join(err, s.awaitRestart(ctx, ids, n)); err != nil {
		return err
	}
	lives := s.GuestLives(ids[0])
	r.GuestSeconds, r.GuestWrittenSeconds = runs.Sub(began).Seconds(), written.Sub(began).Seconds()
	t.say("it had written %d on %s, and has found %d on %s", lives[0].Wrote, n.Name, lives[1].Found, lives[1].Node)
	if err := errors.Join(tellSwitchReboot(ctx, t, all, r), s.keepsWriting(ctx, ids[0]), s.expectStarts(ids[0], n.Name, lives[1].Node)); err != nil {
		return err
	}
	fmt.Fprintf(t.out, "guest: pulled plug to running on %s %.2f s, to writing again %.2f s\n", lives[1].Node, r.GuestSeconds, r.GuestWrittenSeconds)
	return nil
}

// timeline prints the phases of a failover from the history, and what others did meanwhile.
func (c *cluster) timeline(ctx context.Context, t teller, cut takeover, steps []string) {
	fmt.Fprintf(t.out, "\n        %s lost → %s answers, proof %s\n", cut.From.Name, cut.To.Name, cut.Event.Proof)
	at := 0.0
	for _, phase := range []string{"detect", "fence", "decide", "storage", "start", "probe"} {
		seconds := cut.Event.Phases[phase]
		fmt.Fprintf(t.out, "        %-8s %6.2f s  %s%s\n", phase, seconds, strings.Repeat(" ", int(at*12)), strings.Repeat("█", max(1, int(seconds*12+0.5))))
		at += seconds
	}
	for _, step := range steps {
		fmt.Fprintf(t.out, "        %s\n", step)
	}
	events, err := c.history(ctx, cut.To)
	if err == nil {
		for _, e := range eventsSince(events, cut.Began) {
			fmt.Fprintf(t.out, "        %-10s %s\n", e.Kind, e.Reason)
		}
	}
	fmt.Fprintln(t.out)
}

// eventsSince returns the events that are not older than start, in the order in which they were committed.
func eventsSince(events []event, start time.Time) []event {
	var recent []event
	for _, e := range events {
		if !e.At.Before(start) {
			recent = append(recent, e)
		}
	}
	sort.Slice(recent, func(i, j int) bool { return recent[i].ID < recent[j].ID })
	return recent
}

// lateWriter suspends the holder while a process writes there, waits for the failover, continues
// the old holder, and counts the writes that still reach the disk: none.
func (c *cluster) lateWriter(ctx context.Context, t teller, r *demoResult, wake func(context.Context, takeover, lateWriter) (string, error)) error {
	late, err := c.writeLate(ctx)
	if err != nil {
		return err
	}
	paused, err := c.failOver(ctx, takeoverBound, hang)
	if err != nil {
		return err
	}
	r.PausedSeconds, r.PausedProof = paused.took().Seconds(), paused.Event.Proof
	t.say("%s was stopped; %s answers after %.2f s, by the proof of %s", paused.From.Name, paused.To.Name, r.PausedSeconds, r.PausedProof)
	before, err := lab.ReadRecords(ctx, c.address)
	if err != nil {
		return err
	}
	became, err := wake(ctx, paused, late)
	if err != nil {
		return err
	}
	t.say("%s", became)
	if err := c.sameRecords(ctx, before, paused.To); err != nil {
		return err
	}
	if r.AfterTakeover, err = c.lateWrites(ctx); err != nil {
		return err
	}
	again, err := paused.Client.Verify(ctx)
	r.Acknowledged = again.Acknowledged
	r.Present = again.Acknowledged - len(again.Missing)
	return errors.Join(err, nothingLost(again), c.nothingLate(ctx))
}
