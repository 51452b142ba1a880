package doctor

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// fakeCeph serves a connection by the caps that the key had when the connection was made, as Ceph
// does.
type fakeCeph struct {
	caps  helper.Response // answer to a check
	image storage.Image
	asked int // inspections
}

func (f *fakeCeph) connect() Connection { return &fakeConnection{ceph: f} }

type fakeConnection struct {
	ceph *fakeCeph
	caps *helper.Response
}

func (c *fakeConnection) Close() { c.caps = nil }

func (c *fakeConnection) Do(_ context.Context, r helper.Request) (helper.Response, error) {
	if c.caps == nil {
		caps := c.ceph.caps
		c.caps = &caps
	}
	if r.Inspect != nil {
		c.ceph.asked++
		image := c.ceph.image
		return helper.Response{Image: &image}, nil
	}
	if c.caps.Failure != nil {
		return helper.Response{}, c.caps.Failure
	}
	return *c.caps, nil
}

type fakeHost struct{}

func (fakeHost) HasBridge(name string) bool                        { return name == "br0" }
func (fakeHost) MapsVolumes(context.Context) error                 { return nil }
func (fakeHost) VolumeFull(context.Context, core.ServiceName) bool { return false }

var (
	ourLinks = []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")}
	oneState = core.State{Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one"}}}}
)

func newFakeStorage(t *testing.T) (*Storage, *fakeCeph) {
	t.Helper()
	fake := &fakeCeph{image: storage.Image{Size: 1, By: "10.0.0.1:0/7"}}
	ceph := NewCeph(fake.connect)
	t.Cleanup(ceph.Close)
	return NewStorage(ceph, ourLinks, fakeHost{}), fake
}

// TestChecksConnectAnew: a start makes a new connection to Ceph, so a check must not rely on the
// rights of an old one.
func TestChecksConnectAnew(t *testing.T) {
	s, ceph := newFakeStorage(t)
	for _, step := range []struct {
		answer helper.Response
		reason string
	}{
		{helper.Response{Checked: &storage.Checked{}}, ""},
		{helper.Response{Failure: &fault.Failure{Code: fault.CodeNoCap, Message: "Ceph refuses pool data"}}, "refuses pool data"},
		{helper.Response{Checked: &storage.Checked{Full: []string{"data"}}}, "pool data is full"},
		{helper.Response{Checked: &storage.Checked{}}, ""},
	} {
		ceph.caps = step.answer
		if got := s.CheckNow(t.Context(), oneState)["one"]; got.OK != (step.reason == "") || !strings.Contains(got.Reason, step.reason) {
			t.Errorf("Ceph answers %+v: %+v", step.answer, got)
		}
	}
}

// TestTargetWithoutStorageProof: a policy that counts on a proof that the target can't give is reported before any failover.
func TestTargetWithoutStorageProof(t *testing.T) {
	s, target := newFakeStorage(t)
	target.caps = helper.Response{Checked: &storage.Checked{NoCutOff: "no PREEMPT AND ABORT"}}
	state := core.State{Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one", Volume: core.VolumeSpec{LUN: core.LUNPrefix + "1"}}}}}

	state.Spec.Fencing = core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}}
	got := s.CheckNow(t.Context(), state)["one"]
	if got.MayCutOff() || !strings.Contains(got.Reason, "no PREEMPT AND ABORT") || !strings.Contains(got.Reason, `proofs = ["bmc-off"]`) {
		t.Errorf("with storage in the policy: %+v", got)
	}

	state.Spec.Fencing.Proofs = []core.ProofKind{core.ProofBMCOff}
	if got := s.CheckNow(t.Context(), state)["one"]; !got.OK || got.CanCutOff {
		t.Errorf("without it: %+v", got)
	}
}

// TestHangingCheck: while a check hangs, the last result no longer makes this node a candidate.
func TestHangingCheck(t *testing.T) {
	s, _ := newFakeStorage(t)
	now := time.Now()
	s.keep(map[core.ServiceName]core.Ready{"one": {OK: true, ImageEpoch: 7}}, now)
	for age, ok := range map[time.Duration]bool{staleAfter / 2: true, 2 * staleAfter: false} {
		if got := s.Ready(now.Add(age))["one"]; got.OK != ok || got.ImageEpoch != 7 || ok != (got.Reason == "") {
			t.Errorf("%s after the last check: %+v", age, got)
		}
	}
}

// TestWatch: each change is reported once, and a failed start ends the pause.
func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ceph := newFakeStorage(t)
		ctx, stop := context.WithCancel(t.Context())
		ended, startFailed, changes := make(chan struct{}), make(chan struct{}), 0
		go func() {
			defer close(ended)
			s.Watch(ctx, startFailed, func() core.State { return oneState }, func() { changes++ })
		}()
		time.Sleep(5*InspectEvery - InspectEvery/2)
		if got := s.Ready(time.Now())["one"]; !got.OK || changes != 1 {
			t.Errorf("%d changes, %+v", changes, got)
		}
		ceph.image.Size = 0
		startFailed <- struct{}{}
		synctest.Wait()
		if got := s.Ready(time.Now())["one"]; got.OK || changes != 2 || ceph.asked != 7 { // one of them warmed the connection for fences
			t.Errorf("%d changes, %d inspections, %+v", changes, ceph.asked, got)
		}
		stop()
		<-ended
	})
}

func TestBridgeProblem(t *testing.T) {
	s, _ := newFakeStorage(t)
	for bridge, want := range map[string]string{"": "", "br0": "", "br9": "no bridge br9"} {
		got := s.bridgeProblem(core.ServiceSpec{Network: core.NetworkSpec{Bridge: bridge}})
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%q: %q, want %q", bridge, got, want)
		}
	}
}

func (fakeHost) CheckNetwork(context.Context, core.NetworkSpec) error { return nil }
func (fakeHost) HasLibraryDevices() error                             { return nil }
