package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"
)

// cloud has the hosts, virtual machines and hooks, and does what OpenNebula does with them: it
// monitors the hosts, runs hooks, and places virtual machines. What is under way when the front-end
// is lost is not continued by the next one, as with the real program.
type cloud struct {
	ctx  context.Context // ends with the front-end
	stop context.CancelFunc
	work sync.WaitGroup
	log  string // file
	db   *records
	ask  func(ctx context.Context, host, order string) ([]int, error) // reachHost
	busy func(time.Duration)                                          // useProcessor

	mu        sync.Mutex
	hosts     []*host
	vms       []*storedVM
	hooks     []*hook
	jobs      []*backupJob
	documents []*document
	crowd     crowd
	queue     []*action // of the drivers for virtual machines, in the order of their arrival
}

// monitorInterval is far below OpenNebula's, so that tests are short. Hooks know it as
// MONITORING_INTERVAL_HOST.
const monitorInterval = time.Second

// openCloud continues with what an earlier front-end has stored. The caller must call close.
func openCloud(ctx context.Context, db *records, log string) (*cloud, error) {
	c := &cloud{db: db, log: log, ask: reachHost, busy: useProcessor}
	var errs [5]error
	c.hosts, errs[0] = load[host](db, "host")
	c.vms, errs[1] = load[storedVM](db, "guest")
	c.hooks, errs[2] = load[hook](db, "hook")
	c.jobs, errs[3] = load[backupJob](db, "job")
	c.documents, errs[4] = load[document](db, "document")
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	for _, h := range c.hosts {
		h.quietSince = time.Now()
	}
	c.ctx, c.stop = context.WithCancel(ctx)
	c.work.Go(c.run)
	return c, nil
}

// close ends everything that is under way.
func (c *cloud) close() {
	c.stop()
	c.work.Wait()
}

// run monitors hosts and places guests.
func (c *cloud) run() {
	tick := time.NewTicker(monitorInterval / 2)
	defer tick.Stop()
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-tick.C:
		}
		c.mu.Lock()
		c.monitorHosts()
		c.placeVMs()
		c.continueJobs()
		c.mu.Unlock()
	}
}

// store commits an object. If the database fails, the front-end ends.
func (c *cloud) store(kind string, id int, object any) {
	if err := c.db.save(kind, id, object); err != nil {
		c.logf("%v", err)
	}
}

// logf adds a line to the log. It ignores errors, because oned runs on a full disk too.
func (c *cloud) logf(format string, args ...any) {
	file, err := os.OpenFile(c.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return
	}
	defer file.Close()
	fmt.Fprintf(file, "%s %s\n", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}
