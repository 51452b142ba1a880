package release

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// fakeHost is a machine with one running service. Each test sets one fault.
type fakeHost struct {
	running, mapperRunning bool // populated
	init                   Process
	unkillable             bool
	dying                  bool          // its processes were killed and wait in the kernel
	cgroupsUnreadable      bool          // cgroups can't be read
	cgroupsLocked          chan struct{} // until it is closed, the kernel's lock on cgroups is held
	frozen                 bool
	freezeErr              error
	outsiderErr            error
	linkGone               bool
	linkStaysUp            bool
	linksLocked            chan struct{} // until it is closed, the kernel's lock on links is held
	waitingForLinks        atomic.Int32  // calls that wait for that lock
	mounted                bool
	fuse                   bool
	otherMounts            []Mount
	mapped                 bool
	findErr                error // another device can't be identified
	hangSync               bool
	syncErr                error
	hangUnmount            bool // until the connection is aborted
	slowUnmount            time.Duration
	busyUnmounts           int // how many unmounts return EBUSY first
	fsError                string
	deviceStays            bool
	number                 uint32 // of /dev/loop3
	aborted                bool
	readErr                error
	log                    []string
	after                  func() // called after each entry of log

	mu sync.Mutex // for tests with two stops
}

func (w *fakeHost) note(what string) {
	w.log = append(w.log, what)
	if w.after != nil {
		w.after()
	}
}

func (w *fakeHost) host() *host {
	return &host{cgroups: fakeCgroups{w}, links: fakeLinks{w}, mounts: fakeMounts{w}, devices: fakeDevices{w}, calls: &pendingCalls{}}
}

type fakeCgroups struct{ w *fakeHost }

func (f fakeCgroups) Populated(path string) (bool, error) {
	if f.w.cgroupsUnreadable {
		return true, errors.New("no cgroup file system")
	}
	if filepath.Base(path) == "map" {
		return f.w.mapperRunning, nil
	}
	return f.w.running, nil
}

func (f fakeCgroups) Kill(path string) error {
	if f.w.cgroupsLocked != nil {
		<-f.w.cgroupsLocked
		return nil
	}
	f.w.note("kill " + filepath.Base(path))
	if filepath.Base(path) == "map" {
		f.w.mapperRunning = false
	} else if !f.w.unkillable || f.w.aborted {
		f.w.running = false
	}
	return nil
}
func (f fakeCgroups) Init(string) (Process, bool) { return f.w.init, f.w.init.PID != 0 }
func (f fakeCgroups) AllDying(string) bool        { return f.w.dying }
func (fakeCgroups) Survivors(string) []string     { return []string{"pid 7 (x) in state D at io_schedule"} }

func (f fakeCgroups) SetFrozen(_ string, frozen bool) error {
	if f.w.freezeErr != nil {
		return f.w.freezeErr
	}
	f.w.frozen = frozen
	f.w.note(map[bool]string{true: "freeze", false: "continue"}[frozen])
	return nil
}
func (f fakeCgroups) IsFrozen(string) bool                { return f.w.frozen }
func (f fakeCgroups) KillOutsiders(string, Process) error { return f.w.outsiderErr }

type fakeLinks struct{ w *fakeHost }

func (f fakeLinks) Up(int) error {
	f.w.note("up")
	return nil
}

func (f fakeLinks) Unpin(int, [6]byte) error {
	f.w.note("unpin")
	return nil
}

func (f fakeLinks) Find(string) (int, error) {
	if f.w.linkGone {
		return 0, nil
	}
	return 17, nil
}

func (f fakeLinks) Down(int) error {
	if f.w.linksLocked != nil {
		f.w.waitingForLinks.Add(1)
		<-f.w.linksLocked
		return nil
	}
	f.w.note("link")
	if f.w.linkStaysUp {
		return unix.EBUSY
	}
	return nil
}

func (f fakeLinks) LeaveBridge(int) error {
	f.w.note("bridge")
	return nil
}

type fakeMounts struct{ w *fakeHost }

func (f fakeMounts) List() ([]Mount, error) {
	f.w.mu.Lock()
	defer f.w.mu.Unlock()
	var m []Mount
	if f.w.fuse {
		m = append(m, Mount{Minor: 45, Path: "/f", Type: "fuse"})
	}
	if f.w.mounted {
		m = append(m, Mount{Major: 7, Minor: 3, Path: "/m", Type: "ext4", Source: "/dev/loop3"})
	}
	return append(m, f.w.otherMounts...), nil
}

func (f fakeMounts) Sync(ctx context.Context, _ Mount) error {
	f.w.note("sync")
	if f.w.hangSync {
		<-ctx.Done()
		return ctx.Err()
	}
	return f.w.syncErr
}

func (f fakeMounts) Thaw(context.Context, Mount) error { f.w.note("thaw"); return nil }

func (f fakeMounts) Unmount(ctx context.Context, path string, detach bool) error {
	if path == "/f" {
		f.w.fuse = false
		return nil
	}
	f.w.note("unmount")
	if f.w.hangUnmount && !f.w.aborted && !detach {
		<-ctx.Done()
		return ctx.Err()
	}
	if f.w.slowUnmount > 0 {
		select {
		case <-time.After(f.w.slowUnmount):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if f.w.busyUnmounts > 0 {
		f.w.busyUnmounts--
		return unix.EBUSY
	}
	f.w.mounted = false
	return nil
}

func (f fakeMounts) UnmountElsewhere(context.Context, string) error { f.w.note("forget"); return nil }
func (f fakeMounts) FileSystemError(Mount) string                   { return f.w.fsError }

type fakeDevices struct{ w *fakeHost }

func (f fakeDevices) Find(context.Context, deviceQuery) ([]string, error) {
	f.w.mu.Lock()
	defer f.w.mu.Unlock()
	if f.w.mapped {
		return []string{"/dev/loop3"}, f.w.findErr
	}
	return nil, f.w.findErr
}

func (f fakeDevices) Number(string) (major, minor uint32, err error) { return 7, f.w.number, nil }

func (f fakeDevices) Detach(context.Context, string, deviceQuery) error {
	f.w.note("detach")
	f.w.mapped = f.w.deviceStays
	return nil
}

func (f fakeDevices) Read(context.Context, string) error { return f.w.readErr }

func (fakeDevices) RemoveLoop(context.Context, string) {}

func (f fakeDevices) Abort(_ context.Context, want deviceQuery) error {
	f.w.note("abort")
	f.w.aborted = want.connection == 45
	return nil
}

func newFakeHost() *fakeHost {
	return &fakeHost{running: true, mounted: true, mapped: true, number: 3}
}

func exampleRecord() Record {
	return Record{
		Service: "one", Epoch: 2, Run: 1,
		Cgroups: Cgroups{Container: "/cg/one/run", Mapper: "/cg/one/map"},
		Storage: Storage{Mount: "/m", Kind: KindLoop, Device: "/dev/loop3", FuseDir: "/f"},
		Network: Network{Links: []string{"veth1"}},
	}
}

// saveCleanMapperExit saves the files of a mapper that has exited cleanly.
func saveCleanMapperExit(t *testing.T, dir string) {
	t.Helper()
	gone := Process{PID: 1 << 30, Start: 1}
	if err := exampleRecord().Save(dir); err != nil {
		t.Fatal(err)
	}
	service := Dir(dir, "one")
	if err := saveJSON(filepath.Join(service, "mapper.json"), Mapper{Process: gone, Connection: 45}); err != nil {
		t.Fatal(err)
	}
	exit := MapperExit{Process: gone, Flushed: true, Unlocked: true}
	if err := saveJSON(filepath.Join(service, "mapper-exit.json"), exit); err != nil {
		t.Fatal(err)
	}
}
