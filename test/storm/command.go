// Package storm is `make chaos`. It injects random faults into a cluster that is in use, and judges the result.
package storm

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	lab.Handle(lab.Command{Name: "chaos", Help: "chaos [-lab namespaces|cloud|vm] [-duration 15m] [-seed 1] [-manager keepone] [-json file]: faults, one after another, then a verdict", OnHost: chaosVerb})
	lab.Handle(lab.Command{Name: "chaos-inside", Help: "chaos-inside ORDERS: chaos in its own lab (used by chaos)", InLab: chaosInside})
}

// chaosOrders has the options of a fault storm.
type chaosOrders struct {
	Lab      string // one of sites
	Manager  string
	Frontend string // see lab.Options
	Seed     uint64
	Duration time.Duration // no fault begins after it
	Faults   int           // number of faults; 0: any
	Keep     bool          // keep the journals of a clean storm too
}

const chaosFile = "chaos.json"

// errViolation is the result of a storm with a bad verdict.
var errViolation = errors.New("the cluster did not keep its promises")

func chaosVerb(ctx context.Context, host *lab.Host, args []string) error {
	flags := flag.NewFlagSet("chaos", flag.ContinueOnError)
	flags.SetOutput(host.Stdio.Err)
	var o chaosOrders
	flags.DurationVar(&o.Duration, "duration", 15*time.Minute, "how long faults strike")
	flags.Uint64Var(&o.Seed, "seed", 1, "of the plan of faults; 0: a fresh one")
	flags.StringVar(&o.Lab, "lab", "namespaces", "what nodes are made of: namespaces; cloud for namespaces with Ceph and guests on them; vm for virtual machines")
	flags.StringVar(&o.Manager, "manager", "keepone", "who orders the service: keepone, or pacemaker with corosync")
	file := flags.String("json", "", "write the figures to this file")
	if err := flags.Parse(args); err != nil {
		return fmt.Errorf("%w: %w", lab.ErrUsage, err)
	}
	o.Frontend = lab.FrontendFile()
	if err := o.valid(); err != nil {
		return err
	}
	if o.Seed == 0 {
		o.Seed = rand.Uint64N(1 << 31)
	}
	o.Keep = host.Keep
	if o.site().machines {
		if err := host.PrepareMachines(ctx); err != nil {
			return err
		}
	}
	return o.run(ctx, host, *file)
}

// run runs the storm in a lab, prints its figures when the lab has ended, and keeps the logs unless
// all is well.
func (o chaosOrders) run(ctx context.Context, host *lab.Host, file string) error {
	work, err := os.MkdirTemp("", "keepone-lab-chaos-")
	if err != nil {
		return fmt.Errorf("make work folder: %w", err)
	}
	defer func() { _ = os.RemoveAll(work) }()
	if o.Frontend != "" || o.site().cloud {
		if err := lab.PrepareFrontendAndGuests(ctx, work, o.site().cloud); err != nil {
			return err
		}
	}
	text, err := json.Marshal(o)
	if err != nil {
		return fmt.Errorf("encode orders: %w", err)
	}
	err = host.RunInNamespaces(ctx, lab.Invocation{Command: "chaos-inside", Args: []string{string(text)}, Work: work, Keep: true})
	if ctx.Err() != nil {
		return errors.Join(fmt.Errorf("chaos: stopped, and cleaned up: seed %d, manager %s", o.Seed, o.Manager), err)
	}
	var v verdict
	if text, readErr := os.ReadFile(filepath.Join(work, chaosFile)); readErr == nil {
		if readErr = json.Unmarshal(text, &v); readErr != nil {
			return errors.Join(err, fmt.Errorf("read figures: %w", readErr))
		}
		err = errors.Join(err, v.print(host.Stdio.Out))
	} else if err == nil {
		err = fmt.Errorf("read figures: %w", readErr) // a missing verdict is a failure
	}
	if file != "" && v.Schema > 0 {
		err = errors.Join(err, v.write(file))
	}
	name := "chaos-" + o.Manager
	if o.Lab != "namespaces" {
		name = "chaos-" + o.Lab
	}
	if err != nil {
		return harness.KeepLogs(host, name, work, err)
	}
	if host.Keep {
		fmt.Fprintf(host.Stdio.Out, "logs: %s\n", harness.KeepWork(host, name+"-passed", work))
	}
	return nil
}

func chaosInside(ctx context.Context, ns *lab.Namespaces, args []string) error {
	var o chaosOrders
	if len(args) != 1 || json.Unmarshal([]byte(args[0]), &o) != nil {
		return fmt.Errorf("%w: ORDERS", lab.ErrUsage)
	}
	at := o.site()
	ctx, cancel := context.WithTimeoutCause(ctx, o.Duration+at.grace, errors.New("the storm did not end in its time"))
	defer cancel()
	log, err := os.Create(filepath.Join(ns.Work, "lab.log"))
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	defer func() { _ = log.Close() }()
	tell := harness.Narrator{Out: ns.Stdio.Out, Began: time.Now()}
	tell.Say("chaos with seed %d: making 3 nodes (%s) with two links and an IPMI BMC each, and a Ceph cluster; %s orders the service", o.Seed, at.says, o.Manager)
	options := at.options(log)
	options.Frontend = o.Frontend
	l, err := lab.New(ctx, ns, options)
	if err != nil {
		return err
	}
	defer func() { _ = l.Down(context.WithoutCancel(ctx)) }()
	formed, err := o.formSubject(ctx, l)
	if err != nil {
		return err
	}
	s := newStorm(o, formed, tell, ns.Work)
	v, err := s.rage(ctx)
	if at.machines && ctx.Err() == nil && (err != nil || len(v.Violations) > 0 || o.Keep) {
		machines.KeepJournals(ctx, s.subject.Cluster, "storm")
	}
	if err != nil {
		return errors.Join(fmt.Errorf("seed %d, fault %d: %w", o.Seed, s.faults, err), context.Cause(ctx))
	}
	return v.write(filepath.Join(ns.Work, chaosFile))
}
