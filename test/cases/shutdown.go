package cases

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("shutdown-all", kind{spread: true}, shutdownOfAll)
}

// neverFenced returns an error if the history has a fence or a failover.
func (c *cluster) neverFenced(ctx context.Context, ask *lab.Node) error {
	events, err := c.history(ctx, ask)
	for _, e := range events {
		if e.Kind == "fence" || e.Kind == "failover" {
			err = errors.Join(err, fmt.Errorf("event %d: %s: %s", e.ID, e.Kind, e.Reason))
		}
	}
	return err
}

// shutdownOfAll shuts all nodes down at the same time, as a UPS has them do. Each one also runs a monitor
// and an OSD of Ceph. The front-end needs some seconds to stop, as a database does. The other nodes stay
// until its volume is written back and released. The lab's OSDs keep their data in memory, so that the nodes
// stay off.
func shutdownOfAll(ctx context.Context, c *cluster) error {
	holder, client, err := c.busyHolder(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	const needs = 8 * time.Second
	if err := holder.SignalProgram(lab.FrontendProgram, syscall.SIGSTOP); err != nil {
		return err
	}
	continued := make(chan error, 1)
	time.AfterFunc(needs, func() { continued <- holder.SignalProgram(lab.FrontendProgram, syscall.SIGCONT) })
	errs := make([]error, len(c.Nodes()))
	var all sync.WaitGroup
	for i, n := range c.Nodes() {
		all.Go(func() {
			began := time.Now()
			out, err := c.keepone(ctx, n, "service", "stop", "--shutdown", "--yes")
			c.Logf("%s: the stop took %s: %s", n.Name, time.Since(began), out)
			if n == holder {
				err = errors.Join(err, contains("the stop", out, []string{"is stopped on this node, and its volume is released"}))
			}
			errs[i] = errors.Join(err, n.Stop(ctx, lab.Daemon), n.Stop(ctx, lab.Guard), n.PowerCut(ctx))
		})
	}
	all.Wait()
	return errors.Join(append(errs, <-continued)...)
}
