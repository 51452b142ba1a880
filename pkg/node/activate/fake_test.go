package activate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// stage has a fake for every part of an activation. It records their calls.
type stage struct {
	t      *testing.T
	plan   helper.Plan
	did    []string
	asked  int                   // number of lease checks
	failAt map[string]error      // errors by step
	before map[string]func()     // called right before an effect
	leases func(nth int) bool    // nil: always
	said   []helper.Progress     //
	goErr  error                 //
	krbd   bool                  //
	init   release.Process       // the running init
	full   bool                  //
	hold   func(context.Context) // called in Map
	up     standing              //
	taken  bool                  // another client has the lock
	broken bool                  // the container can't start
	// progress is how often a rollback reports progress. Each time takes half of the start's limit.
	progress int
}

// standing has what is active, as the kernel would show it.
type standing struct{ mapper, crashed, held, kept, mounted, container bool }

func (u standing) loop() bool { return u.held || u.kept || u.mounted }

// effect records the result of a successful step in up.
func (s *stage) effect(what string, change func(*standing)) error {
	err := s.do(what)
	if err == nil {
		change(&s.up)
	}
	return err
}

func newStage(t *testing.T) *stage {
	t.Helper()
	s := &stage{t: t, failAt: map[string]error{}, before: map[string]func(){}}
	run := t.TempDir()
	s.plan = helper.Plan{
		Run: run, Service: "one", Epoch: 4, BootID: "boot/1", Attempt: 2, Limit: 5 * time.Second,
		Volume: storage.Volume{
			Spec: core.VolumeSpec{Pool: "rbd", Image: "one", FS: "ext4"}, Mount: run + "/mnt", RunDir: release.Dir(run, "one"),
		},
		Container: helper.Container{Name: "one", Link: "ko-one"},
		Cgroup:    run + "/cgroup/run", MapCgroup: run + "/cgroup/map",
	}
	return s
}

func (s *stage) do(what string) error {
	if before := s.before[what]; before != nil {
		before()
	}
	s.did = append(s.did, what)
	return s.failAt[what]
}

func (s *stage) Lease(_ context.Context, service core.ServiceName, epoch core.Epoch) (boottime.Time, bool, error) {
	if service != s.plan.Service || epoch != s.plan.Epoch {
		return 0, false, fmt.Errorf("asked for %s %d", service, epoch)
	}
	s.asked++
	ok := s.leases == nil || s.leases(s.asked)
	return boottime.Now().Add(time.Minute), ok, nil
}

func (s *stage) Map(ctx context.Context, _ helper.Plan) (helper.Mapped, error) {
	if s.hold != nil {
		s.hold(ctx)
		if ctx.Err() != nil {
			return helper.Mapped{}, ctx.Err()
		}
	}
	m := helper.Mapped{PID: os.Getpid(), Address: "10.0.0.1:0/7", File: "/fuse/image"}
	if s.krbd {
		m = helper.Mapped{Address: "10.0.0.1:0/7", Device: "/dev/rbd0"}
	}
	if s.taken {
		return helper.Mapped{}, fail(fault.CodeImageStranger, "another client has it")
	}
	return m, s.effect("map", func(u *standing) { u.mapper = true })
}

func (s *stage) Unmap(context.Context, helper.Plan, helper.Mapped) error {
	if s.up.crashed {
		return errors.New("the mapper exited without a response")
	}
	return s.effect("unmap", func(u *standing) { u.mapper = false })
}

func (s *stage) RollBack(ctx context.Context, _ helper.Plan, approve func(string) error, progress func()) error {
	if err := approve("10.0.0.1:0/6"); err != nil {
		return err
	}
	for range s.progress {
		if err := clock.Pause(ctx, s.plan.Limit/2); err != nil {
			return err
		}
		progress()
	}
	return s.effect("roll back", func(*standing) {})
}

func (s *stage) Attach(_ context.Context, file string) (Loop, error) {
	if !s.up.mapper {
		return nil, os.ErrNotExist
	}
	return fakeLoop{s}, s.effect("attach "+file, func(u *standing) { u.held = true })
}

// fakeLoop exists while it is held, kept or mounted.
type fakeLoop struct{ s *stage }

func (fakeLoop) Name() string { return "/dev/loop7" }
func (l fakeLoop) Keep() error {
	return l.s.effect("keep loop", func(u *standing) { u.kept = true })
}

func (l fakeLoop) Drop() error {
	return l.s.effect("drop loop", func(u *standing) { u.kept = false })
}

func (l fakeLoop) Release() error {
	return l.s.effect("release loop", func(u *standing) { u.held = false })
}

func (l fakeLoop) Cleared(ctx context.Context) error {
	if l.s.up.loop() {
		<-ctx.Done()
		return ctx.Err()
	}
	return l.s.do("cleared")
}

func (s *stage) Full(context.Context, string) bool                     { return s.full }
func (s *stage) Carries(context.Context, string, release.Record) error { return s.do("carries") }

func (s *stage) Check(_ context.Context, device, fs string) error {
	return s.do("check " + device + " " + fs)
}

func (s *stage) Mount(context.Context, string, string, string) error {
	return s.effect("mount", func(u *standing) { u.mounted = true })
}

func (s *stage) Grow(context.Context, string, string, string) error { return s.do("grow") }

func (s *stage) Unmount(context.Context, string) error {
	return s.effect("unmount", func(u *standing) { u.mounted = false })
}

func (s *stage) Start(context.Context, helper.Plan) (release.Process, int, error) {
	if s.broken {
		return release.Process{}, 0, fail(fault.CodeContainerConfig, "broken")
	}
	if err := s.effect("start", func(u *standing) { u.container = true }); err != nil {
		return release.Process{}, 0, err
	}
	init, err := InitOf(os.Getpid())
	return init, 10, err
}

func (s *stage) Kill(_ context.Context, init release.Process) error {
	s.init = init
	return s.effect("kill", func(u *standing) { u.container = false })
}

func (s *stage) Report(p helper.Progress) error {
	s.said = append(s.said, p)
	return s.do("say " + string(p.Step))
}
func (s *stage) AwaitGo(context.Context) error { return s.goErr }

// Stage is the fake for the tests that the real parts pass too.
type Stage struct{ *stage }

// NewStage returns a new fake.
func NewStage(t *testing.T) Stage { return Stage{newStage(t)} }

// Plan returns what to activate.
func (s Stage) Plan() helper.Plan { return s.plan }

// Taken makes another client lock the volume.
func (s Stage) Taken() { s.taken = true }

// Spoil breaks the container.
func (s Stage) Spoil() { s.broken = true }

// Crash kills the mapper.
func (s Stage) Crash() { s.up.mapper, s.up.crashed = false, true }

// Up lists what is active, in the order of an activation.
func (s Stage) Up() []string {
	var up []string
	for _, part := range []struct {
		name string
		is   bool
	}{{"mapper", s.up.mapper}, {"loop", s.up.loop()}, {"mount", s.up.mounted}, {"container", s.up.container}} {
		if part.is {
			up = append(up, part.name)
		}
	}
	return up
}
