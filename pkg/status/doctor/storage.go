package doctor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

const (
	// InspectEvery is the pause between two checks of every image.
	InspectEvery = 2 * time.Second
	checkEvery   = 5 * time.Minute  // for the operations of a start in Ceph, which cost more
	waitingEvery = 30 * time.Second // the same while Ceph blocks writes
	warmEvery    = 15               // rounds, so that the connections for fences stay open
	// staleAfter is the age at which a result expires. The check of one service finishes within two thirds of it,
	// unless it hangs in the kernel.
	staleAfter = time.Minute
)

// Host reports what a start needs of this node, apart from Ceph.
type Host interface {
	HasBridge(name string) bool
	// MapsVolumes returns an error if the kernel can't map an image or put a cache over it.
	MapsVolumes(ctx context.Context) error
	// VolumeFull reports whether the service's volume is mounted here and has no space left.
	VolumeFull(ctx context.Context, service core.ServiceName) bool
	// HasLibraryDevices returns an error if the kernel has no FUSE or no loop devices.
	HasLibraryDevices() error
	// CheckNetwork returns an error if a container could not be connected to the network on this node.
	CheckNetwork(ctx context.Context, network core.NetworkSpec) error
}

// Storage periodically checks whether this node could take each service.
type Storage struct {
	ceph   *Ceph
	links  []netip.Addr // this node's
	host   Host
	shares shares

	kernel *kernelClient

	mu      sync.Mutex
	ready   map[core.ServiceName]core.Ready
	ended   time.Time                            // when the newest check ended
	checked map[core.ServiceName]successfulCheck // of what a start needs of Ceph
	missing map[core.ServiceName]bool            // the last inspection found no RBD image
	stalled time.Time                            // when Ceph last left an inspection without a response
}

type successfulCheck struct {
	storage.Checked
	at     time.Time
	mapper string // for which it was made
}

// NewStorage returns a Storage that has no results until Watch runs.
func NewStorage(ceph *Ceph, links []netip.Addr, host Host) *Storage {
	return &Storage{
		ceph: ceph, links: links, host: host, kernel: &kernelClient{host: host, checkType: cephconf.CheckKernel},
		ready: map[core.ServiceName]core.Ready{}, checked: map[core.ServiceName]successfulCheck{},
		missing: map[core.ServiceName]bool{},
	}
}

// Watch checks every service until ctx is cancelled, and calls changed after each new result. It uses the clock of
// ctx. A value on startFailed triggers a full check at once, because missing permissions in Ceph may be why the
// start failed, and the node would otherwise be chosen again.
func (s *Storage) Watch(ctx context.Context, startFailed <-chan struct{}, state func() core.State, changed func()) {
	for round := 0; ctx.Err() == nil; round++ {
		st := state()
		for _, svc := range st.Spec.Services {
			if round%warmEvery == 0 {
				s.ceph.warm(ctx, svc.Volume)
			}
			ready := s.check(ctx, st, svc)
			if s.keep(map[core.ServiceName]core.Ready{svc.Name: ready}, clock.Now(ctx)) {
				changed()
			}
		}
		if which, err := clock.Wait(ctx, InspectEvery, startFailed); err == nil && which != clock.None {
			s.forgetChecks()
		}
	}
}

// keep stores new results, and reports whether one of them differs from the last.
func (s *Storage) keep(results map[core.ServiceName]core.Ready, now time.Time) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed = now.Sub(s.ended) > staleAfter // Ready gave another reason until now
	s.ended = now
	for name, ready := range results {
		changed = changed || s.ready[name] != ready
		s.ready[name] = ready
	}
	return changed
}

// Ready returns the newest result for each service. While a check hangs, this node is no candidate:
// a start would hang too.
func (s *Storage) Ready(now time.Time) map[core.ServiceName]core.Ready {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := maps.Clone(s.ready)
	if now.Sub(s.ended) <= staleAfter {
		return all
	}
	for name, ready := range all {
		all[name] = core.Ready{
			ImageEpoch: ready.ImageEpoch,
			Reason:     "the check of its storage and network hangs in the kernel, and a start would too: see journalctl -k on this node",
		}
	}
	return all
}

// CheckNow runs the full check of every service, regardless of when it last ran.
func (s *Storage) CheckNow(ctx context.Context, state core.State) map[core.ServiceName]core.Ready {
	s.forgetChecks()
	all := map[core.ServiceName]core.Ready{}
	for _, svc := range state.Spec.Services {
		all[svc.Name] = s.check(ctx, state, svc)
	}
	s.keep(all, clock.Now(ctx))
	return all
}

// forgetChecks makes the next check of each service try again what a start needs of Ceph and of the kernel.
func (s *Storage) forgetChecks() {
	s.kernel.forget()
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.checked)
}

// check opens the image, and every few minutes tries what a start needs of Ceph.
func (s *Storage) check(ctx context.Context, state core.State, svc core.ServiceSpec) core.Ready {
	if s.kernel.keyringChanged() { // the open connections prove nothing about the new key
		s.forgetChecks()
	}
	configured := svc.Volume
	mapper, kernelErr := s.kernel.choose(ctx, configured)
	svc.Volume.Mapper = mapper.Name // some checks depend on the client
	ctx, cancel := clock.WithTimeout(ctx, maxInspectTimeout+maxCheckTimeout)
	defer cancel()
	image, err := s.ceph.inspect(ctx, helper.Inspect{Volume: svc.Volume, AsNewClient: true})
	s.recordInspection(svc, err, clock.Now(ctx))
	if err != nil {
		return core.Ready{Reason: withKeyProblem(err, kernelErr)}
	}
	ready := core.Ready{ImageEpoch: image.Epoch, Snapshots: manySnapshots(image)}
	checked, err := s.checkCeph(ctx, svc)
	if err != nil {
		ready.Reason = withKeyProblem(err, kernelErr)
	}
	if err == nil && storageOf(svc.Volume).inCeph && s.kernel.balancesReads.Swap(checked.BalancesReads) != checked.BalancesReads {
		_, kernelErr = s.kernel.choose(ctx, configured)
	}
	ready.CanCutOff = err == nil && checked.NoCutOff == ""
	if checked.NoCutOff != "" && state.Spec.PolicyOf(svc.Name).Uses(core.ProofStorage) {
		ready.Reason = checked.NoCutOff + `, so it can't cut a holder off: set proofs = ["bmc-off"] in [service.fencing]`
	}
	if err == nil && kernelErr != nil {
		ready.Reason = kernelErr.Error() // it can cut off others nevertheless
	}
	volumeProblem := storageOf(svc.Volume).problem(image, state, svc)
	reason := cmp.Or(volumeProblem, checked.Waits(), addressProblem(image.By, s.links), s.networkProblem(ctx, svc), s.shares.problem(ctx, svc))
	if reason != "" {
		ready.Reason = reason
	} else if s.host.VolumeFull(ctx, svc.Name) {
		ready.Reason = fmt.Sprintf("the volume of %s is full: free space in its container, or `keepone volume grow %[1]s --size +10G`", svc.Name)
	}
	ready.OK = ready.Reason == ""
	if ready.OK {
		ready.FixesBlocklist = checked.FixesBlocklist
	}
	return ready
}

// recordInspection records whether an inspection failed because the service has no RBD image, or because Ceph did not respond.
func (s *Storage) recordInspection(svc core.ServiceSpec, err error, now time.Time) {
	inCeph := storageOf(svc.Volume).inCeph
	s.mu.Lock()
	defer s.mu.Unlock()
	s.missing[svc.Name] = inCeph && fault.HasCode(err, fault.CodeImageMissing)
	if inCeph && fault.HasCode(err, fault.CodeCephAway) {
		s.stalled = now
	}
}

// LastCephStall returns when Ceph last did not respond to the inspection of an image, or the zero time.
func (s *Storage) LastCephStall() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stalled
}

// MissingImages returns the services whose last inspection found no RBD image.
func (s *Storage) MissingImages(state core.State) []core.ServiceName {
	s.mu.Lock()
	defer s.mu.Unlock()
	var names []core.ServiceName
	for _, svc := range state.Spec.Services {
		if s.missing[svc.Name] {
			names = append(names, svc.Name)
		}
	}
	return names
}

// checkCeph returns the last successful check of what a start needs of Ceph, or makes a new one if
// that is due.
func (s *Storage) checkCeph(ctx context.Context, svc core.ServiceSpec) (storage.Checked, error) {
	s.mu.Lock()
	last := s.checked[svc.Name]
	s.mu.Unlock()
	age := clock.Since(ctx, last.at)
	isRecent := age <= checkEvery && (last.Waits() == "" || age <= waitingEvery)
	if isRecent && last.mapper == svc.Volume.Mapper {
		return last.Checked, nil
	}
	checked, err := s.ceph.check(ctx, svc.Volume)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		last = s.checked[svc.Name]
		last.at = time.Time{}
		s.checked[svc.Name] = last
		return last.Checked, err
	}
	s.checked[svc.Name] = successfulCheck{checked, clock.Now(ctx), svc.Volume.Mapper}
	return checked, nil
}

// bridgeProblem returns why the container would have no network link here.
func (s *Storage) bridgeProblem(svc core.ServiceSpec) string {
	bridge := svc.Network.Bridge
	if bridge == "" || s.host.HasBridge(bridge) {
		return ""
	}
	return fmt.Sprintf("this node has no bridge %s for the container: create it (ip -brief link lists what exists)", bridge)
}
