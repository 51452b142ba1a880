package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	lab.Handle(lab.Command{Name: "baseline-inside", Help: "baseline-inside NAME RUNS FILE: one case of the stock stack in its own lab (used by bench)", InLab: baselineInside})
}

// baseline is the result of the stock Pacemaker stack in one case.
type baseline struct {
	Samples []harness.Sample
	Never   bool   // a run did not end within stockBound; no more were tried
	Words   string // description of the stack and its timing
}

// measureStock measures the stock stack in a lab of its own. Without samples and Never it was not
// measured, or failed.
func measureStock(ctx context.Context, host *lab.Host, b benchCase, runs int) (baseline, error) {
	var stock baseline
	if b.stock == nil || runs <= 0 {
		return stock, nil
	}
	if b.runs > 0 {
		runs = min(runs, b.runs)
	}
	text, err := inOwnLab(ctx, host, "baseline-inside", b, runs)
	if err != nil {
		return stock, err
	}
	if err := json.Unmarshal(text, &stock); err != nil {
		return stock, fmt.Errorf("read baseline: %w", err)
	}
	return stock, nil
}

// inOwnLab runs one of bench's commands in a new lab, and returns the content of its result file.
func inOwnLab(ctx context.Context, host *lab.Host, command string, b benchCase, runs int) ([]byte, error) {
	work, err := os.MkdirTemp("", "keepone-lab-bench-")
	if err != nil {
		return nil, fmt.Errorf("make work folder: %w", err)
	}
	defer func() { _ = os.RemoveAll(work) }()
	if b.system != nil {
		if err := harness.PrepareSystem(ctx, host, work); err != nil {
			return nil, err
		}
	}
	if err := lab.PrepareRealFrontend(ctx, work); err != nil {
		return nil, err
	}
	if b.prepare != nil {
		if err := b.prepare(ctx, work); err != nil {
			return nil, err
		}
	}
	result := filepath.Join(work, "result.json")
	args := []string{b.name, strconv.Itoa(runs), result}
	if err := host.RunInNamespaces(ctx, lab.Invocation{Command: command, Args: args, Work: work, Keep: true}); err != nil {
		return nil, harness.KeepLogs(host, command+"-"+b.name, work, err)
	}
	text, err := os.ReadFile(result)
	if err != nil {
		return nil, fmt.Errorf("read figures: %w", err)
	}
	if os.Getenv("KEEP") != "" {
		harness.KeepWork(host, command+"-"+b.name, work)
	}
	return text, nil
}

// benchLab reads the case and the number of runs from its arguments, and returns the lab for the
// case.
func benchLab(ctx context.Context, ns *lab.Namespaces, args []string) (benchCase, int, *lab.Lab, error) {
	if len(args) != 3 {
		return benchCase{}, 0, nil, fmt.Errorf("%w: NAME RUNS FILE", lab.ErrUsage)
	}
	i := slices.IndexFunc(benches, func(b benchCase) bool { return b.name == args[0] })
	runs, err := strconv.Atoi(args[1])
	if i < 0 || err != nil {
		return benchCase{}, 0, nil, fmt.Errorf("%w: no bench case %q, or runs %q is no number", lab.ErrUsage, args[0], args[1])
	}
	log, err := os.Create(filepath.Join(ns.Work, "lab.log")) // open until the lab ends
	if err != nil {
		return benchCase{}, 0, nil, fmt.Errorf("open log: %w", err)
	}
	opts := benches[i].opts
	opts.Nodes, opts.Log = benches[i].nodes, log
	opts.Frontend = lab.FrontendFile()
	l, err := lab.New(ctx, ns, opts)
	return benches[i], runs, l, err
}

func baselineInside(ctx context.Context, ns *lab.Namespaces, args []string) error {
	b, runs, l, err := benchLab(ctx, ns, args)
	if err != nil {
		return err
	}
	defer func() { _ = l.Down(context.WithoutCancel(ctx)) }()
	s, err := formStock(ctx, l, b.stockTotem, b.system)
	if err != nil {
		return err
	}
	result := baseline{Words: stockWords(b.stockTotem)}
	for run := range runs {
		one, err := b.stock(ctx, s)
		if errors.Is(err, errNever) {
			result.Never = true
			break
		}
		if err != nil {
			return fmt.Errorf("run %d: %w", run+1, err)
		}
		l.Logf("run %d: %.2f %s %v", run+1, one.Value, b.unit, one.Phases)
		result.Samples = append(result.Samples, one)
		if run+1 == runs {
			break
		}
		if err := s.recover(ctx); err != nil {
			return fmt.Errorf("after run %d: %w", run+1, err)
		}
	}
	text, err := json.Marshal(result)
	if err != nil {
		return fmt.Errorf("encode figures: %w", err)
	}
	return os.WriteFile(args[2], text, 0o644)
}
