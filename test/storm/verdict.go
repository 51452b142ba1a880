package storm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
	"github.com/keepone-ha/keepone/test/linear"
)

// verdict is build/chaos.json.
type verdict struct {
	Schema        int      `json:"schema"`
	Lab           string   `json:"lab"`
	Manager       string   `json:"manager"`
	Seed          uint64   `json:"seed"`
	Seconds       int      `json:"seconds"`
	Faults        int      `json:"faults"`
	Kinds         int      `json:"kinds"`
	Failovers     int      `json:"failovers"`
	RTOMedian     float64  `json:"rto_median"`
	RTOMax        float64  `json:"rto_max"`
	Acked         int      `json:"acked"`
	Lost          int      `json:"lost"`
	DoubleWriters int      `json:"double_writers"`
	Unexplained   int      `json:"unexplained"`
	LeftBehind    int      `json:"left_behind"`
	Resets        int      `json:"resets"`
	Broken        bool     `json:"broken"` // a guarantee was broken, which a busy machine does not excuse
	Violations    []string `json:"violations"`
	predictions
}

// print prints the findings and the line of figures.
func (v verdict) print(out io.Writer) error {
	for _, words := range v.Violations {
		fmt.Fprintf(out, "violation (seed %d, lab %s, manager %s): %s\n", v.Seed, v.Lab, v.Manager, words)
	}
	fmt.Fprintf(out, "chaos: seed=%d seconds=%d faults=%d kinds=%d failovers=%d rto_median=%.1f rto_max=%.1f acked=%d lost=%d double_writers=%d unexplained=%d left_behind=%d resets=%d",
		v.Seed, v.Seconds, v.Faults, v.Kinds, v.Failovers, v.RTOMedian, v.RTOMax, v.Acked, v.Lost, v.DoubleWriters, v.Unexplained, v.LeftBehind, v.Resets)
	fmt.Fprintf(out, " false_warnings=%d predictions=%d wrong=%d\n", v.FalseWarnings, v.Made, v.Wrong)
	var broken error
	if v.Broken {
		broken = lab.ErrBroken
	}
	if len(v.Violations) > 0 {
		return errors.Join(broken, fmt.Errorf("%w: seed %d: %s", errViolation, v.Seed, v.Violations[0]))
	}
	return nil
}

func (v verdict) write(path string) error {
	if v.Violations == nil {
		v.Violations = []string{}
	}
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encode figures: %w", err)
	}
	if err := os.WriteFile(path, append(text, '\n'), 0o644); err != nil {
		return fmt.Errorf("write figures: %w", err)
	}
	return nil
}

// judge checks everything after the last repair.
func (s *storm) judge(ctx context.Context) (verdict, error) {
	s.tell.Say("no more faults; checking the result")
	seconds := int(time.Since(s.began).Seconds())
	s.users.Stop()
	v := verdict{
		Schema: 1, Lab: s.orders.Lab, Manager: s.orders.Manager, Seed: s.orders.Seed, Seconds: seconds, Faults: s.faults, Kinds: len(s.kinds),
		Violations: s.wrong, predictions: s.predictions,
	}
	if len(s.gaps) > 0 {
		slices.Sort(s.gaps)
		v.RTOMedian, v.RTOMax = s.gaps[len(s.gaps)/2].Seconds(), s.gaps[len(s.gaps)-1].Seconds()
	}
	if err := s.judgeRecords(ctx, &v); err != nil {
		return v, err
	}
	if err := s.remember(ctx); err != nil {
		return v, err
	}
	past := s.past()
	for _, e := range past {
		if e.Kind == "failover" && e.Epoch > s.epoch {
			v.Failovers++
		}
	}
	turns, _ := s.WriteSpans()
	if s.site.cloud {
		turns = ofFirstImage(turns)
		s.judgeVMs(ctx, &v)
	}
	wrong := ungranted(past, turns, s.began, s.site.clocks, s.nodeOf)
	strange := slices.Concat(wrong, unarrived(past, s.epoch, s.users.Acked(), s.site.arrived))
	twice := harness.TwoWriters(s.Lab)
	v.Broken = v.Broken || len(wrong)+len(twice) > 0
	v.Violations = append(v.Violations, twice...)
	v.DoubleWriters = len(twice)
	unexplained := slices.Concat(s.unexplained, unexplained(past, s.epoch), strange)
	v.Unexplained = len(unexplained)
	left, err := s.leftBehind(ctx)
	v.LeftBehind = len(left)
	lost := s.unexplainedResets()
	v.Resets = len(lost)
	v.Violations = slices.Concat(v.Violations, unexplained, lost, left, s.orders.calm(v, len(turns)))
	s.tell.Say("%d clients of Ceph wrote, one after the other; %d events tell of %d failovers", len(turns), len(past), v.Failovers)
	return v, err
}

// judgeRecords reads all records and checks every call of the clients. The calls are kept with the
// logs.
func (s *storm) judgeRecords(ctx context.Context, v *verdict) error {
	ops := s.users.Ops()
	there, err := s.ReadRecords(ctx, s.Address)
	if err != nil {
		v.Violations = append(v.Violations, fmt.Sprintf("the records can't be read, and are not judged: %v", err))
		return nil
	}
	text, err := json.Marshal(map[string]any{"ops": ops, "there": there})
	if err == nil {
		err = os.WriteFile(filepath.Join(s.work, "records.json"), text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("keep records: %w", err)
	}
	began := time.Now()
	found := linear.Check(ops, there, time.Minute)
	v.Acked, v.Lost = found.Acked, len(found.Lost)
	v.Broken = len(found.Lost)+len(found.Strange) > 0 || found.Wrong != ""
	s.tell.Say("%d calls judged in %.1f s: %d records acknowledged, %d there", len(ops), time.Since(began).Seconds(), found.Acked, len(there))
	if len(found.Lost) > 0 {
		v.Violations = append(v.Violations, fmt.Sprintf("acknowledged and lost: %v", found.Lost[:min(len(found.Lost), 10)]))
	}
	if len(found.Strange) > 0 {
		v.Violations = append(v.Violations, fmt.Sprintf("there twice, or never sent: %v", found.Strange[:min(len(found.Strange), 10)]))
	}
	if found.Wrong != "" {
		v.Violations = append(v.Violations, "the records are not linearizable: "+found.Wrong)
	}
	return nil
}

// unexplained returns the epochs after the given one that the history does not explain: how the
// last one ended, and, if its holder was lost, one event for the whole failover. An epoch that the
// image already had is skipped, with an event that says so.
func unexplained(past []harness.Event, after uint64) []string {
	grants, ended, arrived, passed := map[uint64]harness.Event{}, map[uint64]bool{}, map[uint64]harness.Event{}, map[uint64]bool{}
	last, isFenced := after, false
	for _, e := range past {
		switch e.Kind {
		case "grant":
			grants[e.Epoch] = e
			last, isFenced = max(last, e.Epoch), false
		case "fence":
			isForHolder := e.Epoch == last || (e.Epoch == 0 && e.Node == grants[last].To)
			isFenced = isFenced || (isForHolder && e.Proof != "")
		case "request":
			if isFenced && e.Service != "" { // an operator's stop has ended with a proof, so the next grant is no failover
				ended[last] = true
			}
		case "vacated":
			ended[e.Epoch] = true
		case "config":
			passed[e.Epoch] = true
		case "failover", "switchover", "started":
			if _, twice := arrived[e.Epoch]; !twice {
				arrived[e.Epoch] = e
			}
		}
	}
	var missing []string
	before := after // the last epoch with a grant
	for epoch := after + 1; epoch <= last; epoch++ {
		g, known := grants[epoch]
		a, came := arrived[epoch]
		switch {
		case !known && passed[epoch]:
			continue
		case !known:
			missing = append(missing, fmt.Sprintf("the history has no grant of epoch %d", epoch))
		case g.Proof == "" && !ended[before]:
			missing = append(missing, fmt.Sprintf("the history does not say how epoch %d ended before epoch %d was granted to %s", before, epoch, g.To))
		case came && g.Proof != "" && (a.Kind != "failover" || a.From == "" || a.To == "" || a.Proof == "" || a.Phases["total"] <= 0):
			missing = append(missing, fmt.Sprintf("the history does not tell the failover to epoch %d as a whole: %+v", epoch, a))
		}
		before = epoch
	}
	return missing
}

// calm returns why a storm proves nothing: too few faults or failovers, or no client that wrote.
func (o chaosOrders) calm(v verdict, writers int) (why []string) {
	faults, failovers := o.least()
	if v.Faults < faults {
		why = append(why, fmt.Sprintf("%d faults struck, and %d are the least for %s: the machine may be too busy", v.Faults, faults, o.Duration))
	}
	if v.Failovers < failovers {
		why = append(why, fmt.Sprintf("%d failovers came of %d faults, and %d are the least", v.Failovers, v.Faults, failovers))
	}
	if writers == 0 {
		why = append(why, "no Ceph client was seen to write: the OSD's log is not read, so two writers would not be seen either")
	}
	return why
}

// least returns how many faults and failovers a storm needs: a fault in every perFault, a failover
// for every six faults, and at least one.
func (o chaosOrders) least() (faults, failovers int) {
	faults = max(1, int(o.Duration/o.site().perFault))
	if o.Faults > 0 {
		faults = min(faults, o.Faults)
	}
	return faults, max(1, faults/6)
}

// unarrived returns the epochs in which users were served for longer than within, while the history
// does not say that the service answered.
func unarrived(past []harness.Event, after uint64, acked []time.Time, within time.Duration) (missing []string) {
	arrived := map[uint64]bool{}
	var grants []harness.Event
	for _, e := range past {
		switch e.Kind {
		case "grant":
			grants = append(grants, e)
		case "failover", "switchover", "started":
			arrived[e.Epoch] = true
		}
	}
	for i, g := range grants {
		var first, last time.Time
		for _, at := range acked {
			if at.Before(g.At) || i+1 < len(grants) && !at.Before(grants[i+1].At) {
				continue
			}
			if first.IsZero() {
				first = at
			}
			last = at
		}
		if served := last.Sub(first); g.Epoch > after && !arrived[g.Epoch] && served > within {
			missing = append(missing, fmt.Sprintf("users were served for %s at epoch %d, and the history has no arrival of it", served.Round(time.Second), g.Epoch))
		}
	}
	return missing
}

// ungranted returns the writes by a node without the newest grant. A grant's time is by its
// leader's clock, which may differ from the lab's.
func ungranted(past []harness.Event, turns []lab.WriteSpan, began time.Time, clocks time.Duration, nodeOf func(client string) string) []string {
	var strange []string
	for _, t := range turns {
		if t.From.Before(began) {
			continue
		}
		holder := ""
		for _, e := range past {
			if e.Kind == "grant" && !e.At.After(t.From.Add(clocks)) {
				holder = e.To
			}
		}
		if node := nodeOf(t.Client); node != holder {
			strange = append(strange, fmt.Sprintf("client %s of %q began to write at %s, when the grant was with %q", t.Client, node, t.From.Format(time.TimeOnly), holder))
		}
	}
	return strange
}

// nodeOf returns the node with the address of a Ceph client.
func (s *storm) nodeOf(client string) string {
	for _, n := range s.Nodes() {
		if strings.HasPrefix(client, n.Address(0)+":") {
			return n.Name
		}
	}
	return ""
}

// leftBehind waits for the rest of the clean-up, and returns what is still there.
func (s *storm) leftBehind(ctx context.Context) (left []string, err error) {
	began := time.Now()
	_ = harness.Await(ctx, s.site.rest, "a cluster at rest", func() error {
		if left, err = s.remaining(ctx); err == nil && len(left) > 0 {
			return errors.New(strings.Join(left, "; "))
		}
		return err
	})
	s.Logf("at rest after %s", time.Since(began))
	return left, err
}

// remaining returns what a healthy cluster must not have: anything of the service on another node,
// a second client of the image, an open request or a problem.
func (s *storm) remaining(ctx context.Context) ([]string, error) {
	holder, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return []string{fmt.Sprintf("no holder at the end: %v", err)}, nil
	}
	var left []string
	for _, n := range s.Nodes() {
		count := remains
		if s.site.machines {
			count = machineRemains
		}
		found, err := count(ctx, n, n == holder)
		if err != nil {
			return nil, err
		}
		left = append(left, found...)
	}
	client, err := s.Locker(ctx)
	if err != nil {
		return nil, err
	}
	if s.nodeOf(client) != holder.Name {
		left = append(left, fmt.Sprintf("the image's lock is with %q, the service on %s", client, holder.Name))
	}
	now, err := s.Status(ctx, s.AnyUp())
	if err != nil {
		return nil, err
	}
	for _, p := range now.Problems {
		if strings.Contains(p.Text, "not protected") && s.onlyLimitLeavesVMsUnprotected(ctx) {
			continue
		}
		left = append(left, fmt.Sprintf("keepone status still complains: %s: %s", p.About, p.Text))
	}
	if s.managed != nil {
		if err := s.managed.NoConstraintStays(ctx); err != nil {
			left = append(left, err.Error())
		}
	}
	return left, nil
}

// remains counts the processes, mounts and mappers of a service on a node. A holder has one of
// each, other nodes none.
func remains(ctx context.Context, n *lab.Node, holds bool) ([]string, error) {
	out, err := n.Exec(ctx, "sh", "-c", `
		echo mounts $(grep -c " /var/lib/keepone/volumes/`+harness.Service+` " /proc/mounts)
		echo mappers $(cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\0' ' ' | grep -o "[k]eeponed helper map" | wc -l)
		true`)
	if err != nil {
		return nil, err
	}
	want := "0"
	if holds {
		want = "1"
	}
	var left []string
	for line := range strings.Lines(out) {
		fields := strings.Fields(line)
		if len(fields) == 2 && fields[1] != want {
			left = append(left, fmt.Sprintf("%s has %s %s, expected %s", n.Name, fields[1], fields[0], want))
		}
	}
	if harness.Populated(n) != holds {
		left = append(left, fmt.Sprintf("%s has processes of the service: %v, expected %v", n.Name, !holds, holds))
	}
	return left, nil
}
