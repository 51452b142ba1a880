package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

// A standalone host that reaches Ceph and no node learns of its storage fence only from Ceph's refusal. Its VMs have lost
// their disks by then, and their IP addresses are in use elsewhere. The host has no key of keepone, so it probes Ceph with
// the logins of its VMs.

const (
	// probeEvery keeps the probes, of about 50 ms each, below 1 % of a processor.
	probeEvery = 10 * time.Second
	// listEvery is how often the logins are read again, once one is known.
	listEvery = 5 * time.Minute
)

// kvmHost is this machine. libvirt.Host implements it.
type kvmHost interface {
	Writers(context.Context) (libvirt.Writers, error)
	CephLogins(context.Context, libvirt.Copy) ([]libvirt.CephLogin, error)
	IsRefusedByCeph(context.Context, libvirt.CephLogin) (bool, error)
	Kill(context.Context, libvirt.Writers) error
}

// cephWatch is the state of `keepone-host watch-ceph`.
type cephWatch struct {
	host     kvmHost
	log      io.Writer
	listed   libvirt.Writers
	listedAt time.Time
	users    map[libvirt.CephLogin][]libvirt.Copy // of each login in that listing
}

// watchCeph works until ctx is done. It logs only the first failure of a series.
func watchCeph(ctx context.Context, host kvmHost, log io.Writer) {
	w := cephWatch{host: host, log: log}
	for isFailing := false; ctx.Err() == nil; {
		err := w.check(ctx)
		if err != nil && !isFailing && ctx.Err() == nil {
			fmt.Fprintln(log, "can't check whether Ceph refuses this host:", err)
		}
		isFailing = err != nil
		select {
		case <-ctx.Done():
		case <-time.After(probeEvery):
		}
	}
}

// check destroys the VMs whose Ceph cluster refuses this host.
func (w *cephWatch) check(ctx context.Context) error {
	if len(w.users) == 0 || time.Since(w.listedAt) > listEvery {
		if err := w.list(ctx); err != nil {
			return err
		}
	}
	refused, err := w.refusedCopies(ctx)
	if len(refused) == 0 {
		return err
	}
	// Only a refusal after the listing shows that none of the listed VMs was started after a release.
	if err := w.list(ctx); err != nil {
		return err
	}
	refused, err = w.refusedCopies(ctx)
	if len(refused) == 0 {
		return err
	}
	for _, c := range refused {
		fmt.Fprintf(w.log, "destroying VM %d, because this host is on Ceph's blocklist\n", c.VM)
	}
	return w.host.Kill(ctx, libvirt.Writers{Boot: w.listed.Boot, Uptime: w.listed.Uptime, Copies: refused})
}

func (w *cephWatch) list(ctx context.Context) error {
	listed, err := w.host.Writers(ctx)
	if incomplete, is := errors.AsType[*libvirt.IncompleteListing](err); is && len(w.users) > 0 {
		w.keepRunning(incomplete.Writers)
		return nil
	}
	if err != nil {
		return err
	}
	users := map[libvirt.CephLogin][]libvirt.Copy{}
	for _, c := range listed.Copies {
		if !c.IsBrokenWithoutCeph() {
			continue
		}
		logins, err := w.loginsOf(ctx, c)
		if err != nil {
			return err
		}
		for _, login := range logins {
			users[login] = append(users[login], c)
		}
	}
	w.listed, w.users = listed, users
	w.listedAt = time.Now()
	return nil
}

// loginsOf returns the logins of a copy. Those of a copy that libvirt has forgotten come from the last listing.
func (w *cephWatch) loginsOf(ctx context.Context, c libvirt.Copy) ([]libvirt.CephLogin, error) {
	if !c.IsForgotten {
		return w.host.CephLogins(ctx, c)
	}
	var logins []libvirt.CephLogin
	for login, known := range w.users {
		if containsRun(known, c) {
			logins = append(logins, login)
		}
	}
	return logins, nil
}

func containsRun(copies []libvirt.Copy, c libvirt.Copy) bool {
	return slices.ContainsFunc(copies, func(other libvirt.Copy) bool { return other.VM == c.VM && other.DomainID == c.DomainID })
}

// keepRunning updates the listing while libvirt does not respond. Only libvirt knows the logins, so no copy is added.
func (w *cephWatch) keepRunning(listed libvirt.Writers) {
	for login, known := range w.users {
		w.users[login] = slices.DeleteFunc(slices.Clone(listed.Copies), func(c libvirt.Copy) bool { return !containsRun(known, c) })
	}
	w.listed = listed
	w.listedAt = time.Time{} // the next check tries libvirt again
}

// refusedCopies returns the listed VMs with a login that Ceph refuses. It continues after a probe that fails.
func (w *cephWatch) refusedCopies(ctx context.Context) (refused []libvirt.Copy, failures error) {
	for login, copies := range w.users {
		isRefused, err := w.host.IsRefusedByCeph(ctx, login)
		failures = errors.Join(failures, err)
		if isRefused {
			refused = append(refused, copies...)
		}
	}
	slices.SortFunc(refused, func(a, b libvirt.Copy) int { return a.VM - b.VM })
	return slices.CompactFunc(refused, func(a, b libvirt.Copy) bool { return a.VM == b.VM }), failures
}
