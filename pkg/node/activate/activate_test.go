package activate

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

func (s *stage) run() *fault.Failure {
	err := Run(s.t.Context(), s.plan, Parts{Records: RunDir(s.plan.Run), Lease: s, Mapper: s, Disk: s, Container: s, Caller: s})
	var failure *fault.Failure
	if err != nil && !errors.As(err, &failure) {
		s.t.Fatalf("run: %v is no failure", err)
	}
	return failure
}

func (s *stage) want(did ...string) {
	s.t.Helper()
	if !slices.Equal(s.did, did) {
		s.t.Errorf("did\n  %s\nwant\n  %s", strings.Join(s.did, ", "), strings.Join(did, ", "))
	}
}

func TestOrder(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	if failure := s.run(); failure != nil {
		t.Fatal(failure)
	}
	s.want("say lease", "map", "attach /fuse/image", "say mapped", "check /dev/loop7 ext4", "mount", "release loop", "say mounted", "grow", "start", "say started")
	rec, err := release.Load(s.plan.Run, "one")
	if err != nil {
		t.Fatal(err)
	}
	if rec.Epoch != 4 || rec.Run != 2 || rec.Storage.Device != "/dev/loop7" || rec.Storage.Address != "10.0.0.1:0/7" ||
		rec.Mapper.PID != os.Getpid() || rec.Init.PID != os.Getpid() || rec.HaltSignal != 10 ||
		!slices.Equal(rec.Network.Links, lxcspec.HostLinks("ko-one")) {
		t.Errorf("record %+v", rec)
	}
	unlock, err := release.Lock(t.Context(), s.plan.Run, "one")
	if err != nil {
		t.Fatalf("the lock stays: %v", err)
	}
	unlock()
}

// promotedStage returns fakes for a plan that ends at the device.
func promotedStage(t *testing.T) *stage {
	t.Helper()
	s := newStage(t)
	s.plan.Stage = core.StagePromoted
	return s
}

func TestPromotedOrder(t *testing.T) {
	t.Parallel()
	s := promotedStage(t)
	if failure := s.run(); failure != nil {
		t.Fatal(failure)
	}
	s.want("say lease", "map", "attach /fuse/image", "say mapped", "keep loop", "say promoted", "release loop")
	if rec, err := release.Load(s.plan.Run, "one"); err != nil || !rec.Storage.ExternalMount || rec.Storage.Device != "/dev/loop7" || rec.Init.PID != 0 {
		t.Errorf("record %+v, %v", rec, err)
	}
	s = promotedStage(t)
	s.krbd, s.plan.Volume.Spec.Mapper = true, "krbd"
	if failure := s.run(); failure != nil {
		t.Fatal(failure)
	}
	s.want("say lease", "map", "say mapped", "say promoted")
	if rec, err := release.Load(s.plan.Run, "one"); err != nil || !rec.Storage.ExternalMount || rec.Storage.Device != "/dev/rbd0" {
		t.Errorf("record %+v, %v", rec, err)
	}
}

// TestPromotedUndo: a device that was kept is released before anything below it.
func TestPromotedUndo(t *testing.T) {
	t.Parallel()
	for at, undone := range map[string][]string{
		"say mapped":   {"release loop", "cleared", "unmap"},
		"keep loop":    {"drop loop", "release loop", "cleared", "unmap"},
		"say promoted": {"drop loop", "release loop", "cleared", "unmap"},
	} {
		s := promotedStage(t)
		s.failAt[at] = fail(fault.CodeUnknown, "broken")
		if failure := s.run(); failure == nil {
			t.Errorf("%s: no failure", at)
			continue
		}
		i := slices.Index(s.did, at)
		if got := s.did[i+1:]; !slices.Equal(got, append(undone, "say failed")) {
			t.Errorf("%s: undone %v, want %v", at, got, undone)
		}
	}
	s := promotedStage(t)
	s.failAt["say promoted"], s.failAt["drop loop"] = fail(fault.CodeUnknown, "broken"), errors.New("busy")
	if failure := s.run(); failure == nil || !strings.Contains(failure.Message, "busy") || slices.Contains(s.did, "unmap") {
		t.Errorf("a device that stays loses its mapper: %v, %v", failure, s.did)
	}
}

// TestPromotedAsks: lease, tombstone and committed client are checked before the device is kept
// (I4, I6, I7).
func TestPromotedAsks(t *testing.T) {
	t.Parallel()
	steps := []string{"say lease", "map", "attach /fuse/image", "keep loop"}
	for n, next := range steps {
		s := promotedStage(t)
		s.leases = func(nth int) bool { return nth <= n }
		if failure := s.run(); failure == nil || failure.Code != fault.CodeLease || slices.Contains(s.did, next) {
			t.Errorf("%s without a lease: %v, %v", next, failure, s.did)
		}
	}
	for i, next := range steps[1:] {
		s := promotedStage(t)
		s.before[steps[i]] = func() {
			if err := release.WriteTombstone(s.plan.Run, "one", 4, 2, "by hand"); err != nil {
				t.Error(err)
			}
		}
		if failure := s.run(); failure == nil || failure.Code != fault.CodeTombstone || slices.Contains(s.did, next) {
			t.Errorf("%s after a stop: %v, %v", next, failure, s.did)
		}
	}
	s := promotedStage(t)
	s.goErr = errors.New("the caller is gone")
	if failure := s.run(); failure == nil || slices.Contains(s.did, "keep loop") || !slices.Contains(s.did, "unmap") {
		t.Errorf("kept without a committed client: %v, %v", failure, s.did)
	}
}

// TestStoppedWhileKept: a stop while the device is being kept may have missed it.
func TestStoppedWhileKept(t *testing.T) {
	t.Parallel()
	s := promotedStage(t)
	s.before["keep loop"] = func() { _ = release.WriteTombstone(s.plan.Run, "one", 4, 2, "by hand") }
	if failure := s.run(); failure == nil || failure.Code != fault.CodeTombstone || !slices.Contains(s.did, "drop loop") {
		t.Errorf("it was stopped, and the device stays: %v, %v", failure, s.did)
	}
}

// TestRaiseSaysWhatIsMissing: a container start without a mounted volume reports what is missing.
func TestRaiseSaysWhatIsMissing(t *testing.T) {
	t.Parallel()
	before := release.Record{Storage: release.Storage{ExternalMount: true, Device: "/dev/loop7", Mount: "/v/one"}}
	plan := helper.Plan{Service: "one", Restart: true}
	err := mayFollow(plan, before, release.Facts{MapperAlive: true})
	if err == nil || !strings.Contains(err.Error(), "/dev/loop7 is not mounted at /v/one") {
		t.Errorf("%v", err)
	}
	if err := mayFollow(plan, before, release.Facts{MapperAlive: true, Mounted: true}); err != nil {
		t.Error(err)
	}
	if err := mayFollow(helper.Plan{Service: "one"}, before, release.Facts{MapperAlive: true}); err == nil {
		t.Error("a second activation beside a volume that is kept")
	}
}

func TestKernelMapping(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	s.krbd, s.plan.Volume.Spec.Mapper = true, "krbd"
	s.failAt["mount"] = fail(fault.CodeFileSystem, "broken")
	if failure := s.run(); failure == nil || failure.Code != fault.CodeFileSystem {
		t.Fatal(failure)
	}
	s.want("say lease", "map", "say mapped", "check /dev/rbd0 ext4", "mount", "unmount", "unmap", "say failed")
}

// TestUndo: after a failure at any step everything is taken down in reverse order, and the failure
// is reported last.
func TestUndo(t *testing.T) {
	t.Parallel()
	broken := fail(fault.CodeContainerConfig, "broken")
	for at, undone := range map[string][]string{
		"map":                   {},
		"attach /fuse/image":    {"unmap"},
		"say mapped":            {"release loop", "cleared", "unmap"},
		"check /dev/loop7 ext4": {"release loop", "cleared", "unmap"},
		"mount":                 {"unmount", "release loop", "cleared", "unmap"},
		"start":                 {"unmount", "release loop", "cleared", "unmap"},
		"say started":           {"kill", "unmount", "release loop", "cleared", "unmap"},
	} {
		s := newStage(t)
		s.failAt[at] = broken
		failure := s.run()
		if failure == nil || failure.Code != broken.Code {
			t.Errorf("%s: %v", at, failure)
			continue
		}
		i := slices.Index(s.did, at)
		if got := s.did[i+1:]; !slices.Equal(got, append(undone, "say failed")) {
			t.Errorf("%s: undone %v, want %v", at, got, undone)
		}
		if _, err := release.Load(s.plan.Run, "one"); err != nil {
			t.Errorf("%s: no record: %v", at, err)
		}
	}
}

// TestUndoStops: if the unmount fails, the device stays and the failure says so.
func TestUndoStops(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	s.failAt["start"] = fail(fault.CodeContainerStart, "no init")
	s.failAt["unmount"] = errors.New("busy")
	failure := s.run()
	if failure == nil || failure.Code != fault.CodeContainerStart || !strings.Contains(failure.Message, "busy") {
		t.Fatal(failure)
	}
	if slices.Contains(s.did, "unmap") || slices.Contains(s.did, "cleared") {
		t.Errorf("did %v", s.did)
	}
}

var effects = []string{"map", "attach /fuse/image", "check /dev/loop7 ext4", "mount", "start"}

// TestPausedStarter: a starter that was suspended before a step and resumes after a stop does not
// take the step (I7).
func TestPausedStarter(t *testing.T) {
	t.Parallel()
	// The stop comes during the step before, or before the first step.
	for i, next := range effects {
		s := newStage(t)
		during := "say lease"
		if i > 0 {
			during = effects[i-1]
		}
		s.before[during] = func() {
			if err := release.WriteTombstone(s.plan.Run, "one", 4, 2, "by hand"); err != nil {
				t.Error(err)
			}
		}
		if failure := s.run(); failure == nil || failure.Code != fault.CodeTombstone {
			t.Errorf("%s: %v", next, failure)
		}
		if slices.Contains(s.did, next) {
			t.Errorf("%s was done after a stop: %v", next, s.did)
		}
	}
	s := newStage(t)
	s.before["start"] = func() { _ = release.WriteTombstone(s.plan.Run, "one", 4, 2, "by hand") }
	if failure := s.run(); failure == nil || failure.Code != fault.CodeTombstone || !slices.Contains(s.did, "kill") || s.init.PID != os.Getpid() {
		t.Errorf("a container that started during a stop still runs: %v, %v", failure, s.did)
	}
	s = newStage(t)
	if err := release.WriteTombstone(s.plan.Run, "one", 4, 1, "the attempt before"); err != nil {
		t.Fatal(err)
	}
	if failure := s.run(); failure != nil {
		t.Errorf("an older tombstone stops a newer attempt: %v", failure)
	}
}

// TestTombstoneUnreadable: a starter that can't read whether it was stopped does nothing (I7).
func TestTombstoneUnreadable(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	if err := os.MkdirAll(filepath.Join(release.Dir(s.plan.Run, "one"), "tombstone"), 0o700); err != nil {
		t.Fatal(err)
	}
	if failure := s.run(); failure == nil || failure.Code != fault.CodeTombstone {
		t.Errorf("got %v", failure)
	}
	s.want("say failed")
}

// TestGuardAway: a starter whose guard does not answer does nothing (I4).
func TestGuardAway(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	err := Ready(t.Context(), RunDir(s.plan.Run), failingGuard{}, s.plan)
	var failure *fault.Failure
	if !errors.As(err, &failure) || failure.Code != fault.CodeLease {
		t.Errorf("got %v", err)
	}
}

// failingGuard returns an error together with a valid lease, to test that the error counts.
type failingGuard struct{}

func (failingGuard) Lease(context.Context, core.ServiceName, core.Epoch) (boottime.Time, bool, error) {
	return boottime.Now().Add(time.Hour), true, errors.New("no answer")
}

// TestLeaseBeforeEachStep: when the nth check of the lease fails, the next step is not taken (I4).
func TestLeaseBeforeEachStep(t *testing.T) {
	t.Parallel()
	all := append([]string{"say lease"}, effects...)
	for n, next := range all {
		s := newStage(t)
		s.leases = func(nth int) bool { return nth <= n }
		if failure := s.run(); failure == nil || failure.Code != fault.CodeLease {
			t.Errorf("%s: %v", next, failure)
		}
		if slices.Contains(s.did, next) {
			t.Errorf("%s was done without a lease", next)
		}
	}
}

func TestNotCommitted(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	s.goErr = errors.New("the caller is gone")
	if failure := s.run(); failure == nil || !strings.Contains(failure.Message, "gone") {
		t.Fatal(failure)
	}
	if slices.Contains(s.did, "check /dev/loop7 ext4") || !slices.Contains(s.did, "unmap") { // I6
		t.Errorf("did %v", s.did)
	}
}

func TestTimeIsUnknown(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	s.plan.Limit = 10 * time.Millisecond
	s.hold = func(ctx context.Context) { <-ctx.Done() }
	if failure := s.run(); failure == nil || failure.Code != fault.CodeUnknown {
		t.Fatal(failure)
	}
}

func TestVolumeFull(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	s.full = true
	s.failAt["start"] = fail(fault.CodeContainerStart, "No space left on device")
	if failure := s.run(); failure == nil || failure.Code != fault.CodeVolumeFull {
		t.Fatal(failure)
	}
}

func TestMayFollow(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		restart bool
		facts   release.Facts
		may     bool
	}{
		{false, release.Facts{}, true},
		{false, release.Facts{HasProcesses: true}, true}, // this helper
		{false, release.Facts{InitAlive: true}, false},
		{false, release.Facts{Mounted: true}, false},
		{false, release.Facts{MapperAlive: true}, false},
		{false, release.Facts{MapperHasProcesses: true}, false},
		{true, release.Facts{Mounted: true, MapperAlive: true, MapperHasProcesses: true, HasProcesses: true}, true},
		{true, release.Facts{Mounted: true, MapperAlive: true, InitAlive: true}, false},
		{true, release.Facts{Mounted: true}, false},
		{true, release.Facts{}, false},
	} {
		err := mayFollow(helper.Plan{Restart: test.restart}, release.Record{}, test.facts)
		if (err == nil) != test.may {
			t.Errorf("restart %v after %+v: %v", test.restart, test.facts, err)
		}
	}
}

// TestContainerOnItsVolumeAlone: what another process mounted may be something else.
func TestContainerOnItsVolumeAlone(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		s := newStage(t)
		s.failAt["carries"] = errors.New("another device is there")
		s.plan.Restart = restart
		r := &run{Parts: Parts{RunDir(s.plan.Run), s, s, s, s, s}, plan: s.plan, last: time.Now(), record: release.Record{Service: s.plan.Service}}
		err := r.container(t.Context())
		if restart && (err == nil || slices.Contains(s.did, "start")) {
			t.Errorf("started on something else: %v, %v", err, s.did)
		}
		if !restart && err != nil {
			t.Errorf("what it has just mounted itself: %v", err)
		}
	}
}

// TestSecond starts a run beside the first, whose init is this process.
func TestSecond(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	if failure := s.run(); failure != nil {
		t.Fatal(failure)
	}
	again := newStage(t)
	again.plan.Run, again.plan.Attempt = s.plan.Run, 3
	if failure := again.run(); failure == nil {
		t.Error("a second activation beside the first")
	}
	again.want("say failed")
	again = newStage(t)
	again.plan.Restart = true
	if failure := again.run(); failure == nil {
		t.Error("a restart of nothing")
	}
	again.want("say failed")
}

func TestStream(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]bool{"{\"Go\":true}\n": true, "{\"Go\":false}\n": false, "": false, "{\"Go\":true": false} {
		var out strings.Builder
		s := NewStream(strings.NewReader(in), &out)
		if err := s.AwaitGo(t.Context()); (err == nil) != want {
			t.Errorf("%q: %v", in, err)
		}
		if err := s.Report(helper.Progress{Step: helper.StepLease}); err != nil || out.String() != "{\"Step\":\"lease\",\"Took\":0}\n" {
			t.Errorf("report: %q, %v", out.String(), err)
		}
	}
}
