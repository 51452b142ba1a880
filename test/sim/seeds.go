package sim

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"time"
)

// Options are the options of Seeds.
type Options struct {
	Seeds int
	First uint64
	Limit time.Duration // no seed is begun after it; 0: none
	Jobs  int           // seeds at a time
	Step  uint64        // between seeds; 0: 1
	Save  string        // folder for scenarios of failures
	Whole bool          // the scenario of a failure is not shortened
	Out   io.Writer
}

// Summary is the result of many seeds.
type Summary struct {
	Seeds, Failovers, Violations, Stalls int
	Time                                 time.Duration // of all clusters
	Calm                                 time.Duration // of that: skipped, because nothing happened
	Predictions                          Predictions
	Excused                              Excused
	Kinds                                map[string]bool
	Took                                 time.Duration
}

// Limits for shortening a failure. The time for all seeds is limited too.
const (
	shrinkRuns = 200
	shrinkFor  = 15 * time.Second
)

// progressEvery is the number of seeds between two lines about the progress of a long run.
const progressEvery = 200

// Seeds plays seeds and prints a summary. It shortens and prints each failure at once, while others
// continue.
func Seeds(o Options) Summary {
	began := time.Now()
	s := Summary{Excused: newExcused(), Kinds: map[string]bool{}}
	next := make(chan uint64)
	var mu sync.Mutex
	var jobs sync.WaitGroup
	for range max(o.Jobs, 1) {
		jobs.Go(func() {
			for seed := range next {
				outcome, hasPanicked := playSeed(seed)
				mu.Lock()
				s.add(outcome)
				if s.Seeds%progressEvery == 0 {
					fmt.Fprintf(o.Out, "progress: %d seeds after %s\n", s.Seeds, time.Since(began).Round(time.Second))
				}
				if outcome.Bad() {
					fmt.Fprintf(o.Out, "seed %d: %v %s\n", seed, outcome.Broken, outcome.Stalled)
				}
				mu.Unlock()
				if outcome.Bad() && !hasPanicked {
					runs := shrinkRuns
					if o.Whole {
						runs = 0
					}
					text := Shrink(outcome, runs, shrinkFor).Scenario()
					mu.Lock()
					tell(o, seed, text)
					mu.Unlock()
				}
			}
		})
	}
	for seed := o.First; (o.Seeds == 0 || seed < o.First+uint64(o.Seeds)*max(o.Step, 1)) && (o.Limit == 0 || time.Since(began) < o.Limit); seed += max(o.Step, 1) {
		next <- seed
	}
	close(next)
	jobs.Wait()
	s.Took = time.Since(began)
	s.Excused.print(o.Out)
	fmt.Fprintf(o.Out, "played: %.1f of %.0f cluster hours event by event, the rest was calm\n", (s.Time - s.Calm).Hours(), s.Time.Hours())
	fmt.Fprintln(o.Out, s.line(o.First))
	return s
}

// playSeed turns a panic into a violation, so that the seed is named, and the other seeds are played.
func playSeed(seed uint64) (o Outcome, hasPanicked bool) {
	defer func() {
		if cause := recover(); cause != nil {
			o, hasPanicked = Outcome{Broken: []string{fmt.Sprintf("panic: %v\n%s", cause, debug.Stack())}}, true
		}
	}()
	return Play(Draw(seed), false), false
}

func (s *Summary) add(o Outcome) {
	s.Seeds++
	s.Predictions.add(o.Predictions)
	s.Excused.add(o.Excused)
	s.Failovers += o.Failovers
	s.Time += o.Time
	s.Calm += o.Calm
	maps.Copy(s.Kinds, o.Kinds)
	if len(o.Broken) > 0 {
		s.Violations++
	} else if o.Stalled != "" {
		s.Stalls++
	}
}

// line returns the last line of the output. docs/dev/testing.md describes it.
func (s *Summary) line(first uint64) string {
	perMinute := float64(s.Failovers) / max(s.Took.Minutes(), 1e-9)
	return fmt.Sprintf("sim: seeds=%d first=%d failovers=%d cluster_hours=%.0f kinds=%d violations=%d stalls=%d per_minute=%.0f false_warnings=%d predictions=%d wrong=%d",
		s.Seeds, first, s.Failovers, s.Time.Hours(), len(s.Kinds), s.Violations, s.Stalls, perMinute, s.Predictions.FalseWarnings, s.Predictions.Made, s.Predictions.Wrong)
}

// tell prints a scenario, and writes it to the folder for failures.
func tell(o Options, seed uint64, text []byte) {
	fmt.Fprintf(o.Out, "%s\n", text)
	if o.Save == "" {
		return
	}
	path := filepath.Join(o.Save, fmt.Sprintf("seed-%d.txtar", seed))
	err := os.MkdirAll(o.Save, 0o755)
	if err == nil {
		err = os.WriteFile(path, text, 0o644)
	}
	if err != nil {
		fmt.Fprintf(o.Out, "write scenario: %v\n", err)
		return
	}
	fmt.Fprintf(o.Out, "scenario: %s\n", path)
}
