// Package adopt moves a running OpenNebula front-end from its machine into the volume of a service.
//
// The old front-end runs while its files are copied. It stops for the last copy only, and starts
// again by itself if this node stays silent or the old machine reboots. The switch is one file on
// the old machine, after which its front-end does not start any more. Only then may keepone start
// its own. See docs/dev/decisions/0036-adopt.md.
//
// In an HA zone of OpenNebula, every server takes these steps, and the leader is copied. See
// docs/dev/decisions/0045-adopt-zone.md.
package adopt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// silenceTimeout is how long the old machine waits for a sign of this node during the last copy before it restarts
	// the old front-end. renewEvery is the interval of these signs.
	silenceTimeout = 2 * time.Minute
	renewEvery     = 15 * time.Second
	// lastCopyTimeout applies to the last copy, during which no front-end runs.
	lastCopyTimeout = 15 * time.Minute
	// syncEvery limits how much an interrupted copy has to read again.
	syncEvery = time.Minute
	// maxPasses limits the passes while the old front-end runs. After a pass shorter than shortPass, another one
	// would not reduce the downtime.
	maxPasses = 6
	shortPass = 15 * time.Second
	// maxLeaderChanges is how often one command follows a new leader of a zone.
	maxLeaderChanges = 2
	// margin allows for an adjustment of this node's clock. clockStep allows for the old machine's file times,
	// which lag slightly behind its clock.
	margin    = time.Minute
	clockStep = 2 * time.Second
)

// Cluster is what an adoption needs of keepone.
type Cluster interface {
	// Mount calls use while the adoption's volume is mounted on this node. The volume is incomplete,
	// so no node starts it.
	Mount(ctx context.Context, adoption string, size uint64, use func(ctx context.Context, mount string) error) error
	// Mark marks the adoption's volume as complete or, after an undo, as one that never starts again. It
	// is refused while a node holds the volume. The error is ErrStorage if only Ceph failed.
	Mark(ctx context.Context, adoption string, complete bool) error
	// Start and Stop return when the service has started or stopped. A stopped service stays stopped.
	Start(ctx context.Context) error
	Stop(ctx context.Context) error
	// Resume sets whether this node continues the adoption when it boots.
	Resume(ctx context.Context, on bool) error
}

// ErrStorage is returned if a request to Ceph or to the LUN failed.
var ErrStorage = errors.New("the volume was not changed because of a storage error")

// Adoption is one adoption on this node.
type Adoption struct {
	Record
	Dir     string // with the record and the keys
	Cluster Cluster
	Address string // of the service, to query OpenNebula after the switch
	Limit   uint64 // of the copy, in bytes per second; 0: unlimited
	Say     func(format string, args ...any)
	Report  func(Progress)
	// Confirm asks the operator whether to stop the old front-end. It is called after the copy.
	Confirm func(ctx context.Context) error
	Checked []string // hosts and unreachable servers that are skipped, because an operator has checked them

	inspect func(ctx context.Context) (Front, Plan, error) // finds the new leader of a zone

	volume   *os.File // the mounted volume
	reliable bool     // the volume contains everything that earlier passes wrote
}

func (a *Adoption) enter(step Step) error {
	a.Step = step
	return a.save(a.Dir)
}

// Run adopts the front-end, or continues its adoption. When it fails before the switch, the old
// front-end runs.
func (a *Adoption) Run(ctx context.Context, front Front, plan Plan) error {
	defer a.disconnect()
	if a.Step == Copying {
		if err := a.install(ctx, front, plan); err != nil {
			return err
		}
		if err := a.Cluster.Stop(ctx); err != nil { // nothing starts before the switch
			return err
		}
		if err := a.Cluster.Mount(ctx, a.ID, a.Size, func(ctx context.Context, mount string) error { return a.fillFromLeader(ctx, mount, front, plan) }); err != nil {
			return err
		}
	}
	return a.Continue(ctx)
}

// follow updates the record from the latest inspection. The leader of a zone may have changed since the last one.
func (a *Adoption) follow(front Front, plan Plan) error {
	if (a.Zone == nil) != (plan.zone == nil) {
		return errServersChanged
	}
	if a.Zone != nil {
		if !slices.EqualFunc(a.Zone.Servers, plan.zone.Servers, func(was, is Server) bool { return was.ID == is.ID }) {
			return errServersChanged
		}
		if a.Zone.Source != plan.zone.Source {
			a.Changed = time.Time{} // I8: files of two machines may differ although their size and time are equal
		}
	}
	a.Zone = plan.zone
	a.Database = ""
	if front.hasRemoteDatabase() {
		a.Database = front.Database.Server
	}
	return a.save(a.Dir)
}

// install records an inspection, and prepares each old machine for the switch.
func (a *Adoption) install(ctx context.Context, front Front, plan Plan) error {
	if err := a.follow(front, plan); err != nil {
		return err
	}
	for i, m := range a.machines() {
		own := plan
		if a.Zone != nil {
			own = plan.members[i].plan
		}
		err := m.installKey(ctx, a.ID)
		if err == nil {
			err = m.install(ctx, a.ID, own)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", m.Target, err)
		}
	}
	return nil
}

// fillFromLeader is fill that continues from the new leader if a zone has elected one during the copy.
func (a *Adoption) fillFromLeader(ctx context.Context, mount string, front Front, plan Plan) error {
	for changes := 0; ; changes++ {
		err := a.fill(ctx, mount, front, plan)
		if !errors.Is(err, errLeaderChanged) || changes == maxLeaderChanges {
			return err
		}
		a.Say("%v, so the copy continues from there", err)
		if front, plan, err = a.inspect(ctx); err != nil {
			return err
		}
		if err := a.install(ctx, front, plan); err != nil {
			return err
		}
	}
}

// fill copies the old machine into the mounted volume. On success the old front-end is stopped, all data is in the
// volume, and the step is Switching.
func (a *Adoption) fill(ctx context.Context, mount string, front Front, plan Plan) error {
	rules := filepath.Join(a.Dir, "rules")
	if err := os.WriteFile(rules, []byte(strings.Join(plan.Exclude, "\n")+"\n"), 0o600); err != nil {
		return fmt.Errorf("write rules: %w", err)
	}
	held, err := holdMount(mount)
	if err != nil {
		return err
	}
	defer held.Close()
	a.volume = held
	root := filepath.Join(mount, "rootfs")
	if err := os.MkdirAll(root, 0o755); err != nil {
		return fmt.Errorf("create root directory: %w", err)
	}
	own, err := ownRsync(ctx)
	if err != nil {
		return err
	}
	c := copier{machine: a.machine(), rules: rules, limit: a.Limit, inPlace: canUpdateInPlace(front.Rsync, own), report: a.Report}
	if !c.inPlace {
		a.Say("changed files are rewritten completely, which takes longer and needs more space: in-place updates need rsync 3.3.0 on this node (%s) and 3.1.3 on %s (%s)",
			own, front.Host, front.Rsync)
	}
	if err := a.copyRunning(ctx, c, root); err != nil {
		return err
	}
	if err := writeContainerFiles(mount, front, plan); err != nil {
		return err
	}
	if err := a.adaptCopy(mount, plan); err != nil { // a trial, so that an error causes no downtime
		return err
	}
	began := time.Now()
	if err := a.Confirm(ctx); err != nil {
		return err
	}
	if time.Since(began) > shortPass { // keeps changes made during the prompt out of the last copy
		if err := a.pass(ctx, c, root); err != nil {
			return err
		}
	}
	return a.copyStopped(ctx, c, mount, plan)
}

// copyRunning copies until a pass is short, or no shorter than the one before it.
func (a *Adoption) copyRunning(ctx context.Context, c copier, root string) error {
	for n, before := 1, time.Duration(0); ; n++ {
		began := time.Now()
		if err := a.pass(ctx, c, root); err != nil {
			return err
		}
		took := time.Since(began)
		a.Say("pass %d of the copy took %s", n, took.Round(time.Second))
		hasStoppedShrinking := n > 1 && took > before*3/4
		if took < shortPass || n >= maxPasses || hasStoppedShrinking {
			return nil
		}
		before = took
	}
}

// pass is one pass of the copy while the old front-end runs. Afterwards its data is on disk.
func (a *Adoption) pass(ctx context.Context, c copier, root string) error {
	if err := a.prepare(ctx, root); err != nil {
		return err
	}
	stop := runPeriodically(syncEvery, a.sync)
	err := c.pass(ctx, root, false)
	if err = errors.Join(err, stop()); err != nil {
		return err
	}
	a.Exact = true
	return a.sync()
}

// prepare makes the next pass read each file again that the last one may have read while it
// changed, or that may have lost data in a power cut.
func (a *Adoption) prepare(ctx context.Context, root string) error {
	if err := forceComparison(root, a.Changed, a.complete()); err != nil {
		return fmt.Errorf("find files that may be incomplete: %w", err)
	}
	a.reliable = true
	now, err := a.machine().now(ctx)
	if err != nil {
		return err
	}
	if err := a.sync(); err != nil {
		return err
	}
	a.Changed = now.Add(-clockStep)
	return a.save(a.Dir)
}

// complete returns the time, by this node's clock, up to which all writes have reached the volume.
func (a *Adoption) complete() time.Time {
	switch {
	case !a.Exact:
		return time.Time{}
	case a.reliable: // no power cut since then
		return time.Now().Add(time.Hour)
	}
	return a.Written
}

// sync flushes the volume, and records the time after which files may be incomplete following a power cut.
func (a *Adoption) sync() error {
	now := time.Now().Add(-margin)
	if err := syncAll(a.volume); err != nil {
		return err
	}
	a.Written = now
	return a.save(a.Dir)
}

// runPeriodically calls f at intervals until f fails or stop is called. stop returns the error of f.
func runPeriodically(every time.Duration, f func() error) (stop func() error) {
	end, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		tick := time.NewTicker(every)
		defer tick.Stop()
		for {
			select {
			case <-end:
				ended <- nil
				return
			case <-tick.C:
				if err := f(); err != nil {
					ended <- err
					return
				}
			}
		}
	}()
	return func() error {
		close(end)
		return <-ended
	}
}

// Begin writes the record of a new adoption.
func (a *Adoption) Begin() error {
	a.Began, a.Exact = time.Now().UTC(), true
	return a.enter(Copying)
}
