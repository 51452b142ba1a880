// Package vmports disconnects the VMs of an isolated KVM host from their networks, before a storage fence starts them elsewhere.
// It runs on the host itself: in keeponed on a node, and in keepone-host on a standalone host.
//
// No guarantee depends on it, because a host that is frozen does nothing. It keeps an old copy from using the addresses of the new
// one, and from writing to anything that its guest reaches over the network.
package vmports

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

const (
	pollEvery = 2 * time.Second
	// cephTimeout is how long Ceph has to respond to one probe.
	cephTimeout = 6 * time.Second
	// releaseTime is how long a host has to reach a node before its ports come up without a response from Ceph. It races the
	// release from a storage fence, which destroys the old copies within seconds.
	releaseTime = time.Minute
)

// Hypervisor is the libvirt of this host. libvirt.Host implements it.
type Hypervisor interface {
	Copies(context.Context) ([]libvirt.Copy, error)
	CephLogins(context.Context, libvirt.Copy) ([]libvirt.CephLogin, error)
	Ports(context.Context, libvirt.Copy) ([]string, error)
	IsRefusedByCeph(context.Context, libvirt.CephLogin) (bool, error)
}

// Ports are the host's ends of the VMs' network links. netif.HeldPorts implements it.
type Ports interface {
	// Hold takes a port down, and marks it in a way that outlasts this process.
	Hold(name string) error
	// Held returns the marked ports.
	Held() ([]string, error)
	Release(name string) error
}

// Watcher takes the ports of the VMs on Ceph down when the host has reached neither a node nor Ceph for almost guests_after. It
// brings them up again when the host turns out not to be fenced. Set all exported fields.
type Watcher struct {
	Hypervisor  Hypervisor
	Ports       Ports
	ReachesNode func(context.Context) bool
	// GuestsAfter returns the silence after which this host may get a storage fence, or 0 if no port may be taken down.
	GuestsAfter func() time.Duration
	Log         *slog.Logger

	mayHold  bool // some ports may be down, perhaps since an earlier process
	holdsAll bool // all ports were taken down in this isolation
	// logins are read once for each isolation, so that a libvirt that hangs later does not keep the ports down.
	logins         []libvirt.CephLogin
	isolatedSince  time.Time
	connectedSince time.Time // with a node
}

// contact is the result of a probe of Ceph.
type contact int

const (
	unknown contact = iota // the probe itself has failed
	silent
	accepts
	refuses
)

// Run works until ctx is done. It leaves the ports as they are, because a restart must not connect an old copy.
func (w *Watcher) Run(ctx context.Context) {
	held, err := w.Ports.Held()
	w.mayHold = err != nil || len(held) > 0
	for isFailing := false; clock.Pause(ctx, pollEvery) == nil; {
		err := w.poll(ctx)
		if err != nil && !isFailing && ctx.Err() == nil {
			w.Log.Warn("can't check or change the network ports of the VMs on Ceph", "err", err)
		}
		isFailing = err != nil
	}
}

func (w *Watcher) poll(ctx context.Context) error {
	began := clock.Now(ctx)
	reachesNode := w.ReachesNode(ctx)
	w.connectedSince = since(w.connectedSince, reachesNode, began)
	if !w.mayHold && (reachesNode || w.GuestsAfter() == 0) {
		w.isolatedSince = time.Time{}
		w.logins = nil
		return nil
	}
	ceph, err := w.probeCeph(ctx)
	isIsolated := !reachesNode && ceph == silent
	w.isolatedSince = since(w.isolatedSince, isIsolated, began)
	isBackForLong := reachesNode && began.Sub(w.connectedSince) >= releaseTime
	switch {
	case ceph == refuses: // the host is fenced, and its old copies are about to be destroyed
	case ceph == accepts, isBackForLong:
		return errors.Join(err, w.release())
	case isIsolated && w.isDue(ctx):
		return w.hold(ctx)
	}
	return err
}

// since returns when a condition has begun, or the zero time if it does not hold.
func since(last time.Time, holds bool, now time.Time) time.Time {
	switch {
	case !holds:
		return time.Time{}
	case last.IsZero():
		return now
	}
	return last
}

// isDue reports whether the ports have to go down now. The margin covers the delay with which the isolation was noticed, and
// one probe. A node may have come back during the last one.
func (w *Watcher) isDue(ctx context.Context) bool {
	after := w.GuestsAfter()
	margin := min(after/6, 2*cephTimeout)
	mayBeFencedSoon := after > 0 && clock.Since(ctx, w.isolatedSince) >= after-margin
	return mayBeFencedSoon && !w.holdsAll && !w.ReachesNode(ctx)
}

// probeCeph probes Ceph with the logins of the VMs. A host without such VMs counts as accepted.
func (w *Watcher) probeCeph(ctx context.Context) (contact, error) {
	if err := w.readLogins(ctx); err != nil {
		return unknown, err
	}
	ctx, cancel := clock.WithTimeout(ctx, cephTimeout)
	defer cancel()
	found := make([]contact, len(w.logins))
	failures := make([]error, len(w.logins))
	var probes clock.Group
	for i, login := range w.logins {
		probes.Go(ctx, func(ctx context.Context) { found[i], failures[i] = w.probe(ctx, login) })
	}
	probes.Wait()
	switch {
	case slices.Contains(found, refuses):
		return refuses, nil
	case len(found) == 0, slices.Contains(found, accepts):
		return accepts, nil
	case slices.Contains(found, unknown): // I10: a missing key or program must not disconnect VMs that work
		return unknown, errors.Join(failures...)
	}
	return silent, nil
}

func (w *Watcher) probe(ctx context.Context, login libvirt.CephLogin) (contact, error) {
	isRefused, err := w.Hypervisor.IsRefusedByCeph(ctx, login)
	switch {
	case isRefused:
		return refuses, nil
	case err == nil:
		return accepts, nil
	case errors.Is(err, libvirt.ErrCephSilent):
		return silent, nil
	}
	return unknown, err
}

// copiesOnCeph returns the VMs that a storage fence may start elsewhere.
func (w *Watcher) copiesOnCeph(ctx context.Context) ([]libvirt.Copy, error) {
	all, err := w.Hypervisor.Copies(ctx)
	if errors.Is(err, libvirt.ErrNone) {
		return nil, nil
	}
	return slices.DeleteFunc(all, func(c libvirt.Copy) bool { return !c.IsBrokenWithoutCeph() }), err
}

func (w *Watcher) readLogins(ctx context.Context) error {
	if len(w.logins) > 0 {
		return nil
	}
	copies, err := w.copiesOnCeph(ctx)
	if err != nil {
		return err
	}
	var all []libvirt.CephLogin
	for _, c := range copies {
		logins, err := w.Hypervisor.CephLogins(ctx, c)
		if err != nil {
			return err
		}
		for _, login := range logins {
			if !slices.Contains(all, login) {
				all = append(all, login)
			}
		}
	}
	w.logins = all
	return nil
}

// hold takes the ports down. It continues after a VM that fails, and the next poll repeats it then.
func (w *Watcher) hold(ctx context.Context) error {
	copies, err := w.copiesOnCeph(ctx)
	if err != nil {
		return err
	}
	if !w.mayHold {
		w.Log.Warn("disconnecting the VMs on Ceph from their networks, because this host reaches neither a node nor Ceph", "vms", len(copies))
	}
	w.mayHold = true
	var failures []error
	for _, c := range copies {
		ports, err := w.Hypervisor.Ports(ctx, c)
		failures = append(failures, err)
		for _, port := range ports {
			failures = append(failures, w.Ports.Hold(port))
		}
	}
	err = errors.Join(failures...)
	w.holdsAll = err == nil
	return err
}

// release brings the ports up that this process or an earlier one has taken down.
func (w *Watcher) release() error {
	if !w.mayHold {
		return nil
	}
	w.holdsAll = false
	held, err := w.Ports.Held()
	for _, port := range held {
		err = errors.Join(err, w.Ports.Release(port))
	}
	if err != nil {
		return err
	}
	w.mayHold = false
	if len(held) > 0 {
		w.Log.Info("the VMs on Ceph are connected to their networks again", "ports", len(held))
	}
	return nil
}
