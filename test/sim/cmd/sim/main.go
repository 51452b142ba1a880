// Command sim plays seeds of the simulator and prints a summary. It writes each failure as a short
// scenario.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/sim"
)

func main() {
	debug.SetGCPercent(400) // a seed needs few MB, and half of its time would be garbage collection
	if err := run(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string, out io.Writer) error {
	flags := flag.NewFlagSet("sim", flag.ContinueOnError)
	o := sim.Options{Out: out}
	flags.IntVar(&o.Seeds, "seeds", 100, "how many seeds to play; 0: as many as fit")
	flags.Uint64Var(&o.First, "first", 1, "the first seed; 0: by the time of day")
	flags.DurationVar(&o.Limit, "limit", 0, "begin no seed after that time")
	flags.StringVar(&o.Save, "save", "", "folder for scenarios of what goes wrong")
	flags.IntVar(&o.Jobs, "jobs", 1, "how many seeds at a time")
	flags.Uint64Var(&o.Step, "step", 1, "every how many seeds; -first 2 -step 3: those under Pacemaker")
	flags.BoolVar(&o.Whole, "whole", false, "do not shorten the scenario of a failure: a shorter one may fail for another reason")
	var file string
	flags.StringVar(&file, "scenario", "", "replay this scenario with all events, instead of seeds")
	flags.StringVar(&file, "story", "", "the same")
	behaviour := flags.Bool("behaviour", false, "print what happens in the scenarios that are named as arguments, without keepone's sentences")
	isDemo := flags.Bool("demo", false, "play the story of make demo, instead of seeds")
	var demo sim.DemoOptions
	flags.IntVar(&demo.Nodes, "n", 3, "with -demo: number of nodes")
	flags.StringVar(&demo.Manager, "manager", "keepone", "with -demo: keepone or pacemaker")
	flags.BoolVar(&demo.Guests, "guests", false, "with -demo: a node with a virtual machine is unplugged too")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *isDemo {
		return sim.Demo(out, demo)
	}
	if *behaviour {
		return printBehaviour(flags.Args(), out)
	}
	if file != "" {
		return replay(file, out)
	}
	if o.First == 0 {
		o.First = uint64(time.Now().Unix())
	}
	switch s := sim.Seeds(o); {
	case s.Violations+s.Stalls > 0:
		return fmt.Errorf("%d violations, %d stalls", s.Violations, s.Stalls)
	case s.Seeds < o.Seeds:
		return fmt.Errorf("%d of %d seeds were played within %s: play fewer, or give them more time", s.Seeds, o.Seeds, o.Limit)
	}
	return nil
}

func readScenario(path string) (sim.Scenario, error) {
	text, err := os.ReadFile(filepath.Clean(path))
	if err != nil {
		return sim.Scenario{}, err
	}
	scenario, err := sim.ReadScenario(text)
	if err != nil {
		return sim.Scenario{}, fmt.Errorf("%s: %w", path, err)
	}
	return scenario, nil
}

// printBehaviour begins each line with the name of its scenario.
func printBehaviour(paths []string, out io.Writer) error {
	for _, path := range paths {
		scenario, err := readScenario(path)
		if err != nil {
			return err
		}
		for _, line := range sim.Behaviour(scenario.Plan) {
			fmt.Fprintln(out, filepath.Base(path), line)
		}
	}
	return nil
}

// replay plays one scenario.
func replay(path string, out io.Writer) error {
	scenario, err := readScenario(path)
	if err != nil {
		return err
	}
	o, wrong := scenario.Judge(true)
	for _, line := range o.Lines {
		fmt.Fprintln(out, line)
	}
	if len(wrong) > 0 {
		return fmt.Errorf("%s: %s", path, strings.Join(wrong, "\n"))
	}
	return nil
}
