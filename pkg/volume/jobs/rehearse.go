//go:build cgo

package jobs

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/driver/apparmor"
	"github.com/keepone-ha/keepone/pkg/driver/lxc"
	"github.com/keepone-ha/keepone/pkg/driver/systemd"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/volume/progress"
	"github.com/keepone-ha/keepone/pkg/volume/rehearsal"
)

// clone is one clone of a service on this node.
type clone struct {
	rehearsal.Job
	restart <-chan struct{}
	report  func(rehearsal.News)

	restored *rehearsal.Restored // from a backup
}

// runRehearse executes a rehearsal.Job. If the daemon exits for any reason, its pipe closes, which stops the rehearsal.
func runRehearse(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	signal.Ignore(unix.SIGHUP, unix.SIGPIPE)
	var order rehearsal.Job
	in := bufio.NewReader(stdin)
	if err := helper.ReadOrder(in, &order); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if order.Copy != nil {
		var stop context.CancelFunc
		ctx, stop = progress.WithWatchdog(ctx, order.Copy.StallLimit)
		defer stop()
	}
	restart := make(chan struct{})
	go func() { // returns with the caller
		defer cancel()
		for {
			if _, err := in.ReadString('\n'); err != nil {
				return
			}
			select {
			case restart <- struct{}{}:
			case <-ctx.Done():
				return
			}
		}
	}()
	out := json.NewEncoder(stdout)
	r := clone{Job: order, restart: restart, report: func(n rehearsal.News) {
		progress.Advance(ctx)
		_ = out.Encode(n) // without a caller it still cleans up
	}}
	unlock, err := r.lock()
	if err == nil {
		defer unlock()
		err = r.clean()
	}
	onlyCleansUp := r.Snapshot == "" && r.Drill == nil
	if err == nil && !onlyCleansUp && ctx.Err() == nil {
		if err := runWithin(ctx, r.Volume, shutdownTimeout, r.run); err != nil {
			r.report(rehearsal.News{Failure: fault.AsFailure(err)})
		}
		err = r.clean()
	}
	last := rehearsal.News{Done: err == nil}
	if err != nil {
		last.Failure = fault.AsFailure(err)
	}
	return out.Encode(last)
}

// lock waits for the helper of an earlier daemon, which may still remove its clone. That helper would mistake a
// new clone for its own.
func (r clone) lock() (unlock func(), err error) {
	const every = 100 * time.Millisecond
	dir, name := filepath.Split(r.Volume.RunDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create directory: %w", err)
	}
	file, err := os.OpenFile(filepath.Join(dir, "."+name+".lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock rehearsal: %w", err)
	}
	for end := time.Now().Add(watchTimeout + undoTimeout); ; time.Sleep(every) {
		err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return func() { _ = file.Close() }, nil
		}
		if time.Now().After(end) {
			_ = file.Close()
			return nil, fmt.Errorf("wait for an earlier rehearsal: %w", err)
		}
	}
}

func (r clone) step(format string, args ...any) {
	r.report(rehearsal.News{Step: fmt.Sprintf(format, args...)})
}

// clean removes everything of this rehearsal or an earlier one, whose helper may have been killed.
func (r clone) clean() error {
	ctx, cancel := context.WithTimeout(context.Background(), watchTimeout+undoTimeout)
	defer cancel()
	if err := r.kill(ctx); err != nil {
		return err
	}
	r.removeProfiles()
	left, err := os.ReadDir(r.Volume.RunDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("find mounts of a rehearsal: %w", err)
	}
	for _, entry := range left {
		if entry.IsDir() {
			forceUnmount(filepath.Join(r.Volume.RunDir, entry.Name()))
		}
	}
	_ = os.RemoveAll(r.log())
	_ = os.Remove(r.Volume.RunDir) // a directory that stays does no harm
	return backendFor(r.Volume.Spec).removeClone(ctx, r)
}

// removeProfiles removes the AppArmor profiles of the clones in mounts, and of all others that are still loaded. Each
// clone has a path and thus a profile of its own, which its killed monitor leaves in the kernel and in LXC's cache. The
// containers must have been killed. A profile that stays only uses memory.
func (r clone) removeProfiles(mounts ...string) {
	node := apparmor.Local()
	loaded, err := node.LoadedBelow(r.Volume.RunDir)
	for _, dir := range append(loaded, mounts...) {
		err = errors.Join(err, node.Remove(dir))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "the AppArmor profile of a rehearsal is left:", err)
	}
}

func (r clone) kill(ctx context.Context) error {
	for _, path := range []string{r.Cgroup, r.Scope} {
		if path == "" {
			continue
		}
		if err := helper.KillCgroup(ctx, path); err != nil {
			return err
		}
	}
	return nil
}

// run clones the snapshot or restores the backup, and keeps the container running until ctx is done.
func (r clone) run(ctx context.Context, v storage.Volume) error {
	return backendFor(v.Spec).runClone(ctx, r, v)
}

// use runs or copies the container in the mounted clone.
func (r clone) use(ctx context.Context, mount string) error {
	if r.Copy == nil {
		return r.keepRunning(ctx, mount)
	}
	if err := (localCopy{dir: r.Copy.Dir, step: r.step}).copyInAdvance(ctx, mount, r.Copy.Began); err != nil {
		return err
	}
	r.report(rehearsal.News{Clone: &rehearsal.CloneRun{Dir: mount}})
	return nil
}

// keepRunning starts the container, and again after each restart request.
func (r clone) keepRunning(ctx context.Context, mount string) error {
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), undoTimeout)
		defer cancel()
		if r.kill(ctx) == nil { // otherwise clean repeats it, and reports an error
			r.removeProfiles(mount)
		}
	}()
	for first := true; ; first = false {
		started, err := r.start(ctx, mount)
		if err != nil {
			return err
		}
		if first && len(started.Omitted) > 0 {
			r.step("the clone does not get these directories of the host: %s", strings.Join(started.Omitted, ", "))
		}
		init, err := release.ProcessOf(started.InitPID)
		if err != nil {
			return &fault.Failure{Code: fault.CodeContainerStart, Message: "the clone's container exited as soon as it started"}
		}
		r.report(rehearsal.News{Clone: &rehearsal.CloneRun{Dir: mount, InitPID: started.InitPID, Restored: r.restored}})
		select {
		case <-ctx.Done():
			return nil
		case <-r.restart:
		}
		if err := r.shutDown(ctx, init, started.HaltSignal); err != nil {
			return err
		}
	}
}

// shutDown lets the container's init shut down within the service's stop timeout, and then kills it.
func (r clone) shutDown(ctx context.Context, init release.Process, signal int) error {
	graceful, cancel := context.WithTimeout(ctx, r.StopLimit)
	defer cancel()
	_ = init.ShutDown(graceful, signal) // after an error it is killed
	ctx, cancel = context.WithTimeout(ctx, undoTimeout)
	defer cancel()
	return r.kill(ctx)
}

// isolatedStart is the request for `keeponed helper rehearse-start`, which starts the container from within its cgroup.
type isolatedStart struct {
	Options lxc.Options
	Limit   time.Duration
}

// isolatedStarted is its response.
type isolatedStarted struct {
	Started lxc.Started
	Failure *fault.Failure `json:",omitempty"`
}

// cloneStartTimeout is the timeout for LXC's part of a start. It includes the compilation of the clone's
// AppArmor profile at a low priority, but not the init's own start.
const cloneStartTimeout = 3 * time.Minute

// start starts the container in a new cgroup.
func (r clone) start(ctx context.Context, mount string) (lxc.Started, error) {
	ctx, cancel := context.WithTimeout(ctx, cloneStartTimeout)
	defer cancel()
	if err := os.MkdirAll(r.log(), 0o700); err != nil {
		return lxc.Started{}, fmt.Errorf("create directory: %w", err)
	}
	group, err := helper.FreshCgroup(r.Cgroup)
	if err != nil {
		return lxc.Started{}, err
	}
	defer func() { _ = group.Close() }()
	cmd := helper.Command(helper.Self, "rehearse-start")
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(group.Fd()), Setsid: true}
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return lxc.Started{}, fmt.Errorf("start clone: %w", err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return lxc.Started{}, fmt.Errorf("start clone: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return lxc.Started{}, fmt.Errorf("start clone: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	defer stop()
	var answer isolatedStarted
	order := isolatedStart{lxc.Options{
		Dir: mount, RunDir: r.log(), Cgroup: r.limit(ctx, cmd.Process.Pid), Console: filepath.Join(r.log(), "console.log"), Isolated: true, HostName: r.HostName,
	}, cloneStartTimeout}
	err = json.NewEncoder(stdin).Encode(order)
	if err == nil {
		err = json.NewDecoder(stdout).Decode(&answer)
	}
	if err = errors.Join(err, cmd.Wait()); err != nil {
		return answer.Started, fmt.Errorf("start clone: %w", err)
	}
	if answer.Failure != nil {
		return answer.Started, answer.Failure
	}
	return answer.Started, nil
}

func (r clone) log() string { return r.Volume.RunDir + ".log" }

// limit moves the starter into a scope of systemd with a limited share of the node. Without systemd
// it stays in its cgroup, whose processes are only the first that the kernel kills. It returns the
// cgroup.
func (r clone) limit(ctx context.Context, pid int) string {
	const small = 20 // a fifth of the share that others have
	var node unix.Sysinfo_t
	if r.Scope == "" || unix.Sysinfo(&node) != nil {
		return r.Cgroup
	}
	scope := systemd.Scope{
		Path: r.Scope, Description: "keepone: rehearsal with a clone of " + r.HostName,
		Memory: node.Totalram * uint64(node.Unit) / 2, CPUWeight: small,
	}
	if err := scope.Adopt(ctx, pid); err != nil {
		fmt.Fprintln(os.Stderr, "systemd did not create a scope for the rehearsal:", err)
		return r.Cgroup
	}
	return r.Scope
}

// runRehearseStart starts the container of a rehearsal. The container inherits that it is the first to be killed
// when memory is short, and has a low CPU priority.
func runRehearseStart(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	const first, nice = "1000", 10
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte(first), 0o600)
	_ = unix.Setpriority(unix.PRIO_PROCESS, 0, nice)
	var order isolatedStart
	if err := helper.ReadOrder(bufio.NewReader(stdin), &order); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, order.Limit)
	defer cancel()
	started, err := lxc.Start(ctx, order.Options)
	answer := isolatedStarted{Started: started}
	if err != nil {
		answer.Failure = fault.AsFailure(err)
	}
	return json.NewEncoder(stdout).Encode(answer)
}
