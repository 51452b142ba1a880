// Command mutants removes the safety checks in list/*.txt from the code, one at a time, and runs
// the tests. A mutant survives if no test fails. Then a test is missing.
//
// With -sample it negates or drops conditions that a seed chooses. Nobody wrote a test with those in
// mind. The arguments are then the packages that may be compiled and tested without cgo.
package main

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"
)

//go:embed list/*.txt
var lists embed.FS

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		stop()
		os.Exit(1)
	}
}

var errSurvived = errors.New("a safety check can be removed without a failing test")

// options are those of the command line.
type options struct {
	only     string
	sample   int
	seed     uint64
	in       string
	replay   string
	packages []string
}

// run runs the command in the module's root.
func run(ctx context.Context, args []string, out io.Writer) error {
	var o options
	flags := flag.NewFlagSet("mutants", flag.ContinueOnError)
	flags.StringVar(&o.only, "only", "", "parts of the IDs to run, separated by commas")
	flags.IntVar(&o.sample, "sample", 0, "number of conditions to change, instead of the list")
	flags.Uint64Var(&o.seed, "seed", 1, "chooses the sample; 0: a fresh seed")
	flags.StringVar(&o.in, "in", "", "directories below pkg to sample from; default: "+strings.Join(safetyCode, " "))
	flags.StringVar(&o.replay, "replay", "", "IDs of sampled mutants to run, instead of the list")
	parallel := flags.Int("parallel", 2, "number of mutants at a time")
	limit := flags.Duration("limit", time.Minute, "timeout of the tests of one package, for the list")
	file := flags.String("json", "", "file for the results")
	if err := flags.Parse(args); err != nil {
		return err
	}
	o.packages = flags.Args()
	if err := o.validate(); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	b := &bench{root: ".", dir: dir, limit: *limit, out: out, slots: make(chan struct{}, *parallel)}
	runMutants := b.runList
	if o.sample > 0 || o.replay != "" {
		runMutants = b.runSample
	}
	outcomes, err := runMutants(ctx, o)
	if err != nil {
		return err
	}
	return report(outcomes, *file, out)
}

func (o options) validate() error {
	sampled, replayed := o.sample > 0, o.replay != ""
	switch {
	case o.sample < 0:
		return fmt.Errorf("SAMPLE is %d, expected a positive number", o.sample)
	case sampled && replayed:
		return errors.New("use either SAMPLE or MUTANT")
	case o.only != "" && (sampled || replayed):
		return errors.New("CASE selects from the list: restrict a sample with IN, or replay one of its mutants with MUTANT")
	case o.in != "" && !sampled:
		return errors.New("IN needs SAMPLE")
	}
	return nil
}

// runList runs the mutants of list/*.txt.
func (b *bench) runList(ctx context.Context, o options) ([]outcome, error) {
	all, err := parseAll(lists)
	if err != nil {
		return nil, err
	}
	var chosen []mutant
	for _, m := range all {
		if slices.ContainsFunc(strings.Split(o.only, ","), func(part string) bool { return strings.Contains(m.id, part) }) {
			chosen = append(chosen, m)
		}
	}
	return b.all(ctx, chosen)
}

// runSample runs a sample of mutants or replays some, and lists the survivors.
func (b *bench) runSample(ctx context.Context, o options) ([]outcome, error) {
	scope, err := parseScope(o.in)
	if err != nil {
		return nil, err
	}
	packages, err := b.listPackages(ctx, o.packages)
	if err != nil {
		return nil, err
	}
	conditions, err := conditionsIn(b.root, packages, scope)
	if err != nil {
		return nil, err
	}
	var changes []change
	if o.replay != "" {
		changes, err = findChanges(conditions, strings.Fields(o.replay))
		if err != nil {
			return nil, err
		}
	} else {
		if o.seed == 0 {
			o.seed = 1 + rand.Uint64N(1<<31)
		}
		changes = sample(conditions, o.sample, o.seed)
		b.say("sample: seed=%d, %d of %d conditions in %s", o.seed, len(changes), len(conditions), strings.Join(scope, " "))
	}
	outcomes, err := b.tryChanges(ctx, packages, changes)
	if err != nil {
		return nil, err
	}
	for _, result := range outcomes {
		if result.KilledBy == "" {
			b.say("SURVIVED %s\n         make mutants MUTANT=%s", result.Change, result.ID)
		}
	}
	return outcomes, nil
}

// report prints the last line and writes the results to a file.
func report(outcomes []outcome, file string, out io.Writer) error {
	killed := 0
	for _, o := range outcomes {
		if o.KilledBy != "" {
			killed++
		}
	}
	if file != "" {
		text, err := json.MarshalIndent(outcomes, "", " ")
		if err != nil {
			return err
		}
		if err := os.WriteFile(file, append(text, '\n'), 0o644); err != nil {
			return err
		}
	}
	_, _ = fmt.Fprintf(out, "mutants: total=%d killed=%d survived=%d\n", len(outcomes), killed, len(outcomes)-killed)
	if killed < len(outcomes) {
		return errSurvived
	}
	return nil
}
