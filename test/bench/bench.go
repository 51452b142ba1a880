// Package bench is `make bench`. It measures keepone, and the stock stack beside it.
package bench

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	lab.Handle(lab.Command{Name: "bench", Help: "bench [-json file] [-case name] [-runs 10] [-baseline 3]: measure", OnHost: bench})
	lab.Handle(lab.Command{Name: "bench-inside", Help: "bench-inside NAME RUNS FILE: one case in its own lab (used by bench)", InLab: benchInside})
}

// benchCase measures something repeatedly on one cluster.
type benchCase struct {
	name       string
	unit       string
	nodes      int
	edit       harness.Edit    // changes keepone's document; nil: no change
	system     *harness.System // the container of keepone and of the stock stack; nil: the front-end starts at once
	opts       lab.Options
	mark       mark
	ratioMark  float64 // the baseline must be at least this many times as large; 0: no such requirement
	note       string  // explains the figure to readers
	runs       int     // 0: as requested
	run        func(ctx context.Context, c *harness.Cluster) (harness.Sample, error)
	managed    *pcmk.Setup                                                        // set: measured with Pacemaker, by runManaged
	runManaged func(ctx context.Context, m *pcmk.Managed) (harness.Sample, error) // instead of run
	stock      func(ctx context.Context, s *stock) (harness.Sample, error)        // the same with the stock stack; nil: it has no such function
	stockTotem string                                                             // of the stock stack's corosync; empty: Debian's defaults
	stockOf    string                                                             // replaces stock, as in view
	peer       *peerCase                                                          // set: it measures OpenNebula's own HA instead of keepone
	peerOf     string                                                             // replaces stock, as in view
	views      []view
	isReal     bool                                         // it measures the OpenNebula of FRONTEND. With that variable no other case runs
	prepare    func(ctx context.Context, work string) error // on the machine itself, before the lab; nil: nothing
}

// view is another line from the same runs.
type view struct {
	name      string
	unit      string  // empty: the case's unit
	phase     string  // empty: the whole
	stockOf   string  // compares with the baseline of this case, which is earlier in the file
	peerOf    string  // compares with the figure of this case, which is earlier in the file
	ratioMark float64 // as in benchCase
	mark      mark
}

// lines returns the case's own line and its views.
func (b benchCase) lines() []view {
	return append([]view{{name: b.name, stockOf: b.stockOf, peerOf: b.peerOf, ratioMark: b.ratioMark}}, b.views...)
}

var benches = append([]benchCase{
	{name: "powercut-3", unit: "s", nodes: 3, mark: mark{Median: 1.5, Max: 5}, run: lose(harness.PowerCut), stock: stockLose(harness.PowerCut)},
	{name: "powercut-5", unit: "s", nodes: 5, mark: mark{Median: 2.5, Max: 5}, run: lose(harness.PowerCut), stock: stockLose(harness.PowerCut)},
	{name: "powercut-leader-is-holder", unit: "s", nodes: 3, mark: mark{Median: 3.5, Max: 7}, run: harness.LoseLeadingHolder},
	{name: "hang", unit: "s", nodes: 3, mark: mark{Median: 5, Max: 6}, run: lose(harness.Hang), stock: stockLose(harness.Hang)},
	{name: "bmc-dead", unit: "s", nodes: 3, mark: mark{Median: 6, Max: 6}, run: lose(harness.CutWithBMC), stock: stockLose(harness.CutWithBMC)},
	{name: "switchover", unit: "s", nodes: 3, mark: mark{Median: 1.5, Max: 3}, run: measureSwitchover, stock: stockSwitchover},
	{
		name: "daemon-kill", unit: "s", nodes: 3, mark: mark{zero: true}, run: measureDaemonKill,
		note: "the mark is no gap; one below 0.3 s is a client's own pace, and the phase longest",
	},
	{
		name: "converged", unit: "s", nodes: 3, opts: lab.Options{CephSpread: true, CephTiming: lab.CephDefaults, SlowBoot: true}, run: lose(harness.PowerCut),
		mark: mark{Median: 1.6, Max: 3.2}, ratioMark: 15, stock: stockLose(harness.PowerCut), note: "the lost node also runs a monitor and an OSD",
	},
	{
		name: "converged-tuned", unit: "s", nodes: 3, opts: lab.Options{CephSpread: true, CephTiming: lab.CephRecommended, SlowBoot: true}, run: lose(harness.PowerCut),
		mark: mark{Median: 5, Max: 10}, note: "as converged, with the settings that keepone ceph setup recommends",
	},
	{
		name: "converged-unplugged", unit: "s", nodes: 3, opts: lab.Options{CephSpread: true, CephTiming: lab.CephDefaults, SlowBoot: true}, run: lose(harness.CutWithBMC),
		mark: mark{Median: 6, Max: 8}, note: "as converged, and the BMC dies too",
	},
	{
		name: "converged-bystander", unit: "s", nodes: 3, opts: lab.Options{CephSpread: true, CephTiming: lab.CephDefaults, SlowBoot: true}, run: harness.LoseBystander,
		note: "a node is lost that only runs a monitor and an OSD: the front-end's clients wait for Ceph",
	},
	{
		name: "proof-bmc-off", unit: "s", nodes: 3, mark: mark{Median: 0.25, Max: 0.5}, run: measureOff,
		note: "from the order to the proof of a node that was on",
	},
	{
		name: "proof-storage", unit: "s", nodes: 3, mark: mark{Median: 0.2, Max: 0.4}, run: measureCutOff,
		note: "from the end of the lease to the proof, the BMC dead",
	},
	{
		name: "volume-grow", unit: "s", nodes: 3, edit: harness.WithGrowingFS, mark: mark{Median: 3, Max: 6}, run: measureGrow, stock: stockGrow,
		note: "the phase gap is the longest time without an answer; by hand the service is stopped",
	},
	{name: "switch-reboot", unit: "shots", nodes: 3, mark: mark{zero: true}, runs: 2, run: harness.MeasureSwitchReboot},
	{name: "default-paxos", unit: "s", nodes: 3, opts: lab.Options{DefaultPaxos: true}, run: lose(harness.PowerCut)},
	{name: "idle-cpu-daemon", unit: "% of a core", nodes: 3, mark: mark{Median: 1, Max: 1}, runs: 1, edit: harness.ProbesByDefault, run: idle(lab.Daemon, cpuShare)},
	{name: "idle-cpu-guard", unit: "% of a core", nodes: 3, mark: mark{Median: 1, Max: 1}, runs: 1, edit: harness.ProbesByDefault, run: idle(lab.Guard, cpuShare)},
	{name: "idle-rss-daemon", unit: "MB", nodes: 3, mark: mark{Median: 80, Max: 80}, runs: 1, edit: harness.ProbesByDefault, run: idle(lab.Daemon, residentMB)},
	{name: "idle-rss-guard", unit: "MB", nodes: 3, mark: mark{Median: 8, Max: 8}, runs: 1, edit: harness.ProbesByDefault, run: idle(lab.Guard, residentMB)},
	{name: "web-cpu", unit: "% of a core", nodes: 3, mark: mark{Median: 0.2, Max: 0.2}, runs: 1, run: measureWeb(cpuShare), note: "keepone-web at rest; the phases have its node's keeponed and one open page too"},
	{name: "web-rss", unit: "MB", nodes: 3, mark: mark{Median: 30, Max: 30}, runs: 1, run: measureWeb(residentMB), note: "as web-cpu"},
}, managedBenches...)

func bench(ctx context.Context, host *lab.Host, args []string) error {
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(host.Stdio.Err)
	to := flags.String("json", "", "write the figures to this file")
	name := flags.String("case", "", "measure these cases alone: a name, how names begin, or a glob")
	runs := flags.Int("runs", 10, "runs of each case")
	stockRuns := flags.Int("baseline", 3, "runs of the stock stack in each case that it can do; 0: none")
	if err := flags.Parse(args); err != nil {
		return fmt.Errorf("%w: %w", lab.ErrUsage, err)
	}
	list, err := chosen(*name)
	if err != nil {
		return err
	}
	file := benchFile{Schema: 1, Commit: version.Commit, Cores: runtime.NumCPU()}
	if *name != "" || lab.FrontendFile() != "" {
		file = readBench(*to, file) // a single case keeps the results of the others
	}
	var errs []error
	for _, b := range list {
		errs = append(errs, file.measure(ctx, host, b, *runs, *stockRuns))
	}
	if *to != "" {
		errs = append(errs, file.write(*to))
	}
	return errors.Join(errs...)
}

// chosen returns the cases with a line of that name. Without an exact match it tries the name as a
// glob, then as a prefix.
func chosen(name string) ([]benchCase, error) {
	var lines []string
	for _, match := range []func(line string) bool{
		func(line string) bool { return name == "" || line == name },
		func(line string) bool { ok, _ := path.Match(name, line); return ok },
		func(line string) bool { return strings.HasPrefix(line, name+"-") },
	} {
		lines = lines[:0]
		var found []benchCase
		for _, b := range benches {
			if b.isReal != (lab.FrontendFile() != "") {
				continue
			}
			own := b.lines()
			if slices.ContainsFunc(own, func(v view) bool { return match(v.name) }) {
				found = append(found, b)
			}
			for _, v := range own {
				lines = append(lines, v.name)
			}
		}
		if len(found) > 0 {
			return found, nil
		}
	}
	return nil, fmt.Errorf("%w: no bench case is named %q: there are %s", lab.ErrUsage, name, strings.Join(lines, ", "))
}

// measure measures the case and puts its lines into the file.
func (f *benchFile) measure(ctx context.Context, host *lab.Host, b benchCase, runs, stockRuns int) error {
	ours, err := measureCase(ctx, host, b, runs)
	if err != nil {
		fmt.Fprintf(host.Stdio.Out, "%-26s FAILED: %v\n", b.name, err)
		return fmt.Errorf("%s: %w", b.name, err)
	}
	stock, err := measureStock(ctx, host, b, stockRuns)
	if err != nil {
		err = fmt.Errorf("%s: baseline: %w", b.name, err) // the result for keepone stays valid
	}
	if b.opts == (lab.Options{}) {
		f.Ceph = ours.Ceph
	}
	for _, line := range b.lines() {
		m := b.sum(line, ours.Samples)
		m.Commit = version.Commit
		if b.opts != (lab.Options{}) {
			m.Ceph = ours.Ceph
		}
		f.against(&m, line, stock)
		m.judge(stockRuns <= 0)
		fmt.Fprintln(host.Stdio.Out, m)
		f.put(m)
	}
	return err
}

// figures are the results of one bench lab.
type figures struct {
	Samples []harness.Sample
	Ceph    string // settings of the monitors
}

// measureCase runs one case in a lab of its own.
func measureCase(ctx context.Context, host *lab.Host, b benchCase, runs int) (figures, error) {
	if b.runs > 0 {
		runs = b.runs
	}
	var f figures
	text, err := inOwnLab(ctx, host, "bench-inside", b, runs)
	if err != nil {
		return f, err
	}
	if err := json.Unmarshal(text, &f); err != nil {
		return f, fmt.Errorf("read figures: %w", err)
	}
	return f, nil
}

func benchInside(ctx context.Context, ns *lab.Namespaces, args []string) error {
	b, runs, l, err := benchLab(ctx, ns, args)
	if err != nil {
		return err
	}
	defer func() { _ = l.Down(context.WithoutCancel(ctx)) }()
	run, recover, err := b.begin(ctx, l)
	if err != nil {
		return err
	}
	f := figures{Ceph: l.CephSettings()}
	for i := range runs {
		s, err := run(ctx)
		if err != nil {
			return fmt.Errorf("run %d: %w", i+1, err)
		}
		l.Logf("run %d: %.2f %s %v", i+1, s.Value, b.unit, s.Phases)
		f.Samples = append(f.Samples, s)
		if i+1 == runs {
			break
		}
		if err := recover(ctx); err != nil {
			return fmt.Errorf("after run %d: %w", i+1, err)
		}
		if err := l.AwaitCephAtRest(ctx); err != nil {
			return fmt.Errorf("after run %d: %w", i+1, err)
		}
	}
	text, err := json.Marshal(f)
	if err != nil {
		return fmt.Errorf("encode figures: %w", err)
	}
	return os.WriteFile(args[2], text, 0o644)
}

// begin forms the case's cluster. It returns a function that measures once, and one that repairs
// the cluster.
func (b benchCase) begin(ctx context.Context, l *lab.Lab) (run func(context.Context) (harness.Sample, error), recover func(context.Context) error, err error) {
	if b.managed != nil {
		m, err := pcmk.Form(ctx, l, *b.managed)
		return func(ctx context.Context) (harness.Sample, error) { return b.runManaged(ctx, m) },
			func(ctx context.Context) error { return m.Recover(ctx) }, err
	}
	if b.peer != nil {
		p, err := formRaftPeer(ctx, l, b.peer.election)
		run = func(ctx context.Context) (harness.Sample, error) {
			seconds, err := p.lose(ctx, b.peer.fault)
			return harness.Sample{Value: seconds}, err
		}
		return run, func(context.Context) error { return nil }, err
	}
	edits := []harness.Edit{b.system.Use}
	if b.edit != nil {
		edits = append(edits, b.edit)
	}
	c, err := harness.Form(ctx, l, edits...)
	if err == nil {
		// A leader reads a late node's BMC early only if it has identified that BMC. By itself it does so within 30 s of its start.
		// The check fails in the cases whose BMCs do not respond.
		_, _ = c.Keepone(ctx, c.AnyUp(), harness.FenceCheck...)
	}
	return func(ctx context.Context) (harness.Sample, error) { return b.run(ctx, c) },
		func(ctx context.Context) error { return c.Recover(ctx) }, err
}
