package app

import (
	"context"
	"errors"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/network/netif"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephmon"
	"github.com/keepone-ha/keepone/pkg/storage/cephnotify"
)

// restoreEvery is how often the daemon retries to restore the settings of a monitor that did not respond.
const restoreEvery = 15 * time.Second

// MonitorOverrides returns the record of the settings that keepone has changed in this node's Ceph monitors.
func MonitorOverrides(runDir string) *cephmon.Overrides {
	return &cephmon.Overrides{File: filepath.Join(runDir, cephmon.OverridesFile)}
}

// restoreMonitors removes the changed settings that an earlier daemon or a failed request has left in the monitors.
func (a *App) restoreMonitors(ctx context.Context) {
	logged := false
	for {
		err := a.overrides.Restore(ctx)
		if err != nil && !logged && ctx.Err() == nil {
			a.log.Warn("can't restore the settings of Ceph's monitor: trying again later", "err", err)
		}
		logged = err != nil
		if clock.Pause(ctx, restoreEvery) != nil {
			return
		}
	}
}

// newCephNotifier creates the notifier that informs Ceph about lost nodes.
func (a *App) newCephNotifier() cephnotify.Notifier {
	return cephnotify.Notifier{
		Watch: a.replica.Watch, Now: a.replica.Now, Leads: a.leads, Machine: cephMachine{a.overrides}, Connect: a.checks.ceph.LostOSDs, Log: a.log,
		MoreAddresses: a.offers.CephAddresses, Placement: &a.placement, Propose: a.replica.Propose,
		Self: a.file.Name, LastStall: a.checks.storage.LastCephStall,
	}
}

// cephMachine implements cephnotify.Machine.
type cephMachine struct{ overrides *cephmon.Overrides }

func (c cephMachine) monitors() []cephmon.Monitor {
	var all []cephmon.Monitor
	for _, socket := range cephmon.LocalSockets() {
		all = append(all, cephmon.Monitor{Socket: socket, Overrides: c.overrides})
	}
	return all
}

func (cephMachine) LeaveMonitors(off []netip.Addr) error {
	_, err := netif.Disconnect(off, ceph.IsMonitorPort)
	return err
}

func (cephMachine) LeaveOSDs(off []netip.Addr) error {
	_, err := netif.Disconnect(off, cephmon.IsOSDPort)
	return err
}

func (c cephMachine) ShortenCommits(ctx context.Context) (restore func() error, err error) {
	var restores []func() error
	var errs []error
	for _, monitor := range c.monitors() {
		restoreOne, err := monitor.ShortenCommits(ctx)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		restores = append(restores, restoreOne)
	}
	return func() error {
		var errs []error
		for _, restoreOne := range restores {
			errs = append(errs, restoreOne())
		}
		return errors.Join(errs...)
	}, errors.Join(errs...)
}

func (c cephMachine) ReplaceQuorum(ctx context.Context, off []netip.Addr) error {
	var errs []error
	for _, monitor := range c.monitors() {
		_, err := monitor.ReplaceQuorum(ctx, off)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (cephMachine) AnyResponds(ctx context.Context, at []netip.AddrPort) bool {
	return ceph.AnyResponds(ctx, at)
}

func (c cephMachine) CallElection(ctx context.Context, at []netip.Addr) error {
	var errs []error
	for _, monitor := range c.monitors() {
		errs = append(errs, monitor.CallElection(ctx, at))
	}
	return errors.Join(errs...)
}

func (c cephMachine) RejoinQuorum(ctx context.Context) error {
	var errs []error
	for _, monitor := range c.monitors() {
		errs = append(errs, monitor.Rejoin(ctx))
	}
	return errors.Join(errs...)
}

func (cephMachine) HasOSDs() bool { return len(cephmon.LocalOSDSockets()) > 0 }

func (cephMachine) FetchMaps(ctx context.Context) error {
	var errs []error
	for _, socket := range cephmon.LocalOSDSockets() {
		errs = append(errs, cephmon.OSD{Socket: socket}.FetchMap(ctx))
	}
	return errors.Join(errs...)
}
