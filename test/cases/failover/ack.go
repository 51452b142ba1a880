package failover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	ackCuts  = 5
	ackLimit = 4 * time.Minute
	// Without dirsync a commit reaches the disk after 5 s with ext4 and after 30 s with XFS.
	shortestIdle, longestIdle = 100 * time.Millisecond, 3 * time.Second
	// ackBusy is how long a front-end is written to before it is left idle.
	ackBusy = 200 * time.Millisecond
	// ackCompared is the service on whose volume commits are timed before it runs.
	ackCompared = "three"
)

// ackCase cuts the power of a node at different times after the last acknowledgement of its
// front-ends. After each takeover every acknowledged record must be there. With several front-ends
// on one node, each power cut tests several idle times.
type ackCase struct {
	*harness.Cluster
	services []ackService
	tries    []*ackTry
	with     float64 // milliseconds of a commit on ext4, mounted as for a service
	without  float64 // the same without dirsync
}

type ackService struct {
	name, fs, address string
}

// ackTry is a front-end that was idle when its node lost power.
type ackTry struct {
	service ackService
	client  *lab.Client
	idle    time.Duration
	lost    bool
}

func (a *ackCase) run(ctx context.Context) error {
	if err := a.form(ctx); err != nil {
		return err
	}
	random := rand.New(rand.NewPCG(1, 0))
	idle := map[string][]time.Duration{"ext4": spread(random), "xfs": spread(random)}
	for range ackCuts {
		var tries []*ackTry
		for _, s := range a.services {
			tries = append(tries, &ackTry{service: s, idle: idle[s.fs][0]})
			idle[s.fs] = idle[s.fs][1:]
		}
		if err := a.cut(ctx, tries); err != nil {
			return err
		}
	}
	return a.nothingLost()
}

// spread returns the idle times for one file system, evenly spread and in random order.
func spread(random *rand.Rand) []time.Duration {
	const tries = 2 * ackCuts
	times := make([]time.Duration, tries)
	for i, at := range random.Perm(tries) {
		times[at] = shortestIdle + time.Duration((float64(i)+random.Float64())/tries*float64(longestIdle-shortestIdle))
	}
	return times
}

// form forms a cluster with all services.
func (a *ackCase) form(ctx context.Context) error {
	c, err := harness.Prepare(ctx, a.Lab, func(c *harness.Cluster) {
		head, block, _ := strings.Cut(c.Document, "[[service]]\n")
		for i := range a.services {
			s := &a.services[i]
			s.address = lab.ServiceAddress(i + 1)
			head += "[[service]]\nprefer = [\"n1\", \"n2\"]\n" + strings.NewReplacer(
				`name = "one"`, fmt.Sprintf("name = %q", s.name), `image = "one"`, fmt.Sprintf("image = %q", s.name),
				`fs = "ext4"`, fmt.Sprintf("fs = %q", s.fs), c.Address+"/", s.address+"/").Replace(block)
		}
		c.Document = head
	})
	if err != nil {
		return err
	}
	a.Cluster = c
	if err := c.Tarball(c.Node(1).Path(harness.FrontendTar), lab.Payload{Credentials: harness.Session}); err != nil {
		return err
	}
	for _, s := range a.services {
		if s.name == ackCompared {
			err = a.createAndCompare(ctx, s)
		} else {
			_, err = c.Keepone(ctx, c.Node(1), "volume", "create", s.name, "--size", harness.SmallestXFS, "--from", harness.FrontendTar)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitServices waits until every service answers, none of them on the named node, and returns
// their holders.
func (a *ackCase) awaitServices(ctx context.Context, not *lab.Node) (map[string]*lab.Node, error) {
	holders := map[string]*lab.Node{}
	err := harness.Await(ctx, harness.FormLimit, "all services running", func() error {
		s, err := a.Status(ctx, a.AnyUp(not))
		if err != nil {
			return err
		}
		for _, svc := range s.Services {
			holders[svc.Name] = a.Named(svc.Holder)
			if svc.State != "running" || svc.Holder == "" || holders[svc.Name] == not {
				return fmt.Errorf("%s is %s on %q: %s", svc.Name, svc.State, svc.Holder, svc.Reason)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, s := range a.services {
		if _, err := lab.AwaitAnswer(ctx, s.address, harness.Session, harness.TakeoverBound); err != nil {
			return nil, err
		}
	}
	return holders, nil
}

// gather moves all services to one node once the others could take over, and returns it.
func (a *ackCase) gather(ctx context.Context) (*lab.Node, error) {
	holders, err := a.awaitServices(ctx, nil)
	if err == nil {
		err = a.AwaitCandidates(ctx, harness.FormLimit)
	}
	if err != nil {
		return nil, err
	}
	to := holders[harness.Service]
	var moves sync.WaitGroup
	errs := make([]error, len(a.services))
	for i, s := range a.services {
		if holders[s.name] != to {
			moves.Go(func() { _, errs[i] = a.Keepone(ctx, to, "switchover", s.name, "--to", to.Name, "--yes") })
		}
	}
	moves.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return to, a.AwaitCandidates(ctx, harness.FormLimit)
}

// cut leaves each front-end idle for its time, cuts the node's power, and reads all records
// elsewhere.
func (a *ackCase) cut(ctx context.Context, tries []*ackTry) error {
	holder, err := a.gather(ctx)
	if err != nil {
		return err
	}
	at := time.Now().Add(longestIdle + 2*ackBusy)
	errs := make([]error, len(tries))
	var all sync.WaitGroup
	for i, t := range tries {
		all.Go(func() { errs[i] = a.leaveIdle(ctx, t, at) })
	}
	all.Wait()
	if err := errors.Join(append(errs, harness.Pass(ctx, time.Until(at)))...); err != nil {
		return err
	}
	now := time.Now()
	if err := holder.PowerCut(ctx); err != nil {
		return err
	}
	a.tries = append(a.tries, tries...)
	if _, err := a.awaitServices(ctx, holder); err != nil {
		return err
	}
	for _, t := range tries {
		t.idle = now.Sub(t.client.GapAround(now).Last)
	}
	return errors.Join(a.verify(ctx), holder.PowerOn(ctx))
}

// leaveIdle writes to a front-end until its idle time begins.
func (a *ackCase) leaveIdle(ctx context.Context, t *ackTry, cut time.Time) error {
	if err := harness.Pass(ctx, time.Until(cut.Add(-t.idle-ackBusy))); err != nil {
		return err
	}
	t.client = a.Client(ctx, t.service.address)
	defer t.client.Stop()
	if _, err := t.client.AwaitAck(ctx, time.Now(), 5*time.Second); err != nil {
		return err
	}
	return harness.Pass(ctx, time.Until(cut.Add(-t.idle)))
}

// verify reads what was acknowledged in all tries so far. A later takeover must not lose it either.
func (a *ackCase) verify(ctx context.Context) error {
	for _, t := range a.tries {
		v, err := t.client.Verify(ctx)
		if err != nil {
			return err
		}
		if len(v.Missing) > 0 && !t.lost {
			t.lost = true
			a.Printf("ack: %s (%s), cut %.2f s after its last acknowledgement, lost %d records", t.service.name, t.service.fs, t.idle.Seconds(), len(v.Missing))
		}
	}
	return nil
}

func (a *ackCase) countLost() (lost int) {
	for _, t := range a.tries {
		if t.lost {
			lost++
		}
	}
	return lost
}

func (a *ackCase) nothingLost() error {
	if lost := a.countLost(); lost > 0 {
		return fmt.Errorf("%w: acknowledged records were lost in %d of %d power cuts", lab.ErrBroken, lost, len(a.tries))
	}
	return nil
}

func (a *ackCase) summary() string {
	return fmt.Sprintf("ack: tries=%d lost=%d fs=ext4,xfs commit_ms=%.1f/%.1f", len(a.tries), a.countLost(), a.with, a.without)
}
