package restart

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/trial"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmfiles"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmfiles/store"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Unmanaged is a cloud that keepone does not run.
type Unmanaged struct {
	// Cloud should be an *oned.Snapshot, because the details of every VM are read.
	Cloud Reader
	Hosts []oned.Offer
	// Reach returns a host as the front-end reaches it.
	Reach func(host string) libvirt.Host
	// Silent contains the IDs of the hosts that have not responded. They get no VM.
	Silent map[int]bool
	Site   protection.Unmanaged
	Ceph   ceph.Layout
	// OnTrials gets the number of trial starts that are left. It is called only if Site.HasTried asks for them.
	OnTrials func(left int)
}

// Protection returns what `keepone vm list` would show once keepone is installed, provided that every host has a BMC that works,
// and that the front-end survives. It changes nothing, except for a moment during a trial start.
func (u Unmanaged) Protection(ctx context.Context) (opennebula.ProtectionReport, error) {
	s, err := u.read(ctx)
	if err != nil {
		return opennebula.ProtectionReport{}, err
	}
	forecast, err := forecastAll(ctx, s)
	if err != nil {
		return opennebula.ProtectionReport{}, err
	}
	for i := range forecast.Hosts {
		forecast.Hosts[i].Machine = hoststate.Machine{} // so that every host is inspected
	}
	inspector := protection.Inspector{Reach: u.reachUnlessSilent}
	in := protection.Input{Inspected: inspector.Inspect(ctx, forecast), Unmanaged: &u.Site, Ceph: ceph.Survey{Layout: u.Ceph}}
	s.MissingLinks = s.MissingLinks.Update(forecast, in.Inspected.Links)
	s.Writes = in.Inspected.UpdateWrites(s.Writes, forecast)
	if u.Site.HasTried {
		s.Trials = u.runTrials(ctx, in.Inspected.ForTrials(forecast))
	}
	if in.Forecast, err = forecastAll(ctx, s); err != nil {
		return opennebula.ProtectionReport{}, err
	}
	return protection.Assess(in)
}

// read returns the inventory that a Restarter would have on a calm day.
func (u Unmanaged) read(ctx context.Context) (*decide.Inventory, error) {
	vms, err := u.Cloud.VMs(ctx)
	if err != nil {
		return nil, err
	}
	s := &decide.Inventory{Now: clock.Now(ctx), Asked: true, Requirements: decide.RequirementResults{}}
	s.Inventory = cloud.Inventory{VMs: vms, Details: map[int]oned.Details{}}
	var ids []int
	for _, vm := range vms {
		ids = append(ids, vm.ID)
	}
	if err := s.ReadDetails(ctx, u.Cloud, ids); err != nil {
		return nil, err
	}
	if err := new(placementRules).read(ctx, u.Cloud, s); err != nil {
		return nil, err
	}
	for _, offer := range u.Hosts {
		h := &decide.Host{Offer: offer, Machine: hoststate.Machine{Name: core.NodeName(offer.Name), State: hoststate.Up}}
		if !u.Silent[offer.ID] {
			h.Response = decide.Response{AskedAt: s.Now, Domains: libvirt.Domains{}}
		}
		s.Hosts = append(s.Hosts, h)
	}
	s.Storage.Copied = u.copyableFiles(ctx, s)
	return s, nil
}

// copyableFiles returns the files of which keepone could keep a copy.
func (u Unmanaged) copyableFiles(ctx context.Context, s *decide.Inventory) map[int]vmstate.HostFiles {
	copyable := map[int]vmstate.HostFiles{}
	for _, h := range s.Hosts {
		vms := slices.DeleteFunc(s.ActiveOn(h), func(vm int) bool { return !vmstate.NeedsCopy(s.Details[vm], h.Offer) })
		if len(vms) == 0 || u.Silent[h.ID] {
			continue
		}
		login := store.Host(func(ctx context.Context, script string, _ io.Reader, out io.Writer) error {
			text, err := u.Reach(h.Name).Run(ctx, "sh", "-c", script)
			_, _ = out.Write(text) // the reader notices what is missing
			return err
		})
		kinds, _ := login.Copyable(ctx, vms) // the inspection reports a host that does not respond
		for vm, of := range kinds {
			copyable[vm] = vmfiles.FilesOf(of)
		}
	}
	return copyable
}

// runTrials runs each trial once.
func (u Unmanaged) runTrials(ctx context.Context, cloud trial.Cloud) trial.ByVM {
	runner := trial.Runner{Try: func(ctx context.Context, host string, t libvirt.Trial) (libvirt.TrialResult, error) {
		return u.Reach(host).Try(ctx, t)
	}}
	runner.Update(trial.Results{}, cloud, math.MaxInt)
	for runner.Missing() > 0 && ctx.Err() == nil {
		u.OnTrials(runner.Missing())
		if runner.Round(ctx, func() bool { return true }) == 0 { // only hosts without a login are left
			break
		}
	}
	return runner.Update(trial.Results{}, cloud, math.MaxInt).ByVM()
}

var errSilentHost = errors.New("the front-end can't log in there")

func (u Unmanaged) reachUnlessSilent(name string) protection.Hypervisor {
	for _, h := range u.Hosts {
		if h.Name == name && u.Silent[h.ID] {
			return libvirt.Host{Run: func(context.Context, ...string) ([]byte, error) { return nil, errSilentHost }}
		}
	}
	return u.Reach(name)
}
