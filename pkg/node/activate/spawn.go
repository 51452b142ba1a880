package activate

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage/krbd"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
)

// endGrace is how long a mapper may take to exit after it reported its failure.
const endGrace = 2 * time.Second

// Spawner is a Mapper in a process, session and cgroup of its own. It must outlive the helper, the daemon and a
// containment, or its device would hang. It is the last thing to be stopped.
type Spawner struct {
	Binary string // its `helper map` is the mapper, which reads the Plan from standard input
}

// Map implements Mapper.
func (s Spawner) Map(ctx context.Context, plan helper.Plan) (helper.Mapped, error) {
	cmd, in, out, err := s.start("map", plan)
	if err != nil {
		return helper.Mapped{}, err
	}
	return s.exchange(ctx, plan, cmd, in, out)
}

// start starts a helper that uses the image, in the mapper's cgroup.
func (s Spawner) start(child string, plan helper.Plan) (*exec.Cmd, io.WriteCloser, io.Reader, error) {
	failed := func(err error) (*exec.Cmd, io.WriteCloser, io.Reader, error) {
		return nil, nil, nil, fmt.Errorf("start mapper: %w", err)
	}
	cmd := helper.Command(s.Binary, child) // it outlives ctx
	group, err := helper.FreshCgroup(plan.MapCgroup)
	if err != nil {
		return nil, nil, nil, err
	}
	defer func() { _ = group.Close() }()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, UseCgroupFD: true, CgroupFD: int(group.Fd())}
	log, err := os.OpenFile(filepath.Join(plan.Volume.RunDir, "mapper.log"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, nil, nil, fmt.Errorf("create mapper log: %w", err)
	}
	defer func() { _ = log.Close() }()
	cmd.Stderr = log
	in, err := cmd.StdinPipe()
	if err != nil {
		return failed(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return failed(err)
	}
	if err := startFlusher(cmd); err != nil {
		return failed(err)
	}
	return cmd, in, out, nil
}

// exchange sends the plan and waits for the one response. Standard input stays open until then. If this process
// dies earlier, the mapper sees the end of its input and does not take the volume.
func (s Spawner) exchange(ctx context.Context, plan helper.Plan, cmd *exec.Cmd, in io.WriteCloser, out io.Reader) (helper.Mapped, error) {
	type answer struct {
		mapped helper.Mapped
		err    error
	}
	answered := make(chan answer, 1)
	go func() { // returns with the mapper's response or with the mapper
		var a answer
		a.err = json.NewEncoder(in).Encode(plan)
		if a.err == nil {
			a.err = json.NewDecoder(bufio.NewReader(out)).Decode(&a.mapped)
		}
		answered <- a
	}()
	var a answer
	select {
	case a = <-answered:
	case <-ctx.Done():
		a.err = fail(fault.CodeUnknown, "timed out waiting for the mapper: %s", plan.Volume.Hangs())
	}
	if a.err == nil && a.mapped.Failure != nil {
		a.err = a.mapped.Failure
	}
	if a.err == nil && a.mapped.PID > 0 {
		_ = in.Close()
		go func() { _ = cmd.Wait() }() // reaps it if it exits before this process
		return a.mapped, nil
	}
	_ = in.Close()
	if err := end(cmd, a.err != nil && ctx.Err() != nil); err != nil && a.err == nil {
		a.err = err
	}
	if errors.Is(a.err, io.EOF) {
		a.err = fail(fault.CodeUnknown, "the mapper exited without a response: see %s", filepath.Join(plan.Volume.RunDir, "mapper.log"))
	}
	if a.err != nil {
		// Nothing uses it yet. A killed mapper leaves its mount; a missing mapper is not an error.
		_ = unix.Unmount(release.FuseDir(plan.Run, plan.Service), unix.UMOUNT_NOFOLLOW)
	}
	return a.mapped, a.err
}

// end waits for a mapper that is exiting, and kills it if it takes too long or now is set.
func end(cmd *exec.Cmd, now bool) error {
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	if !now {
		timer := time.NewTimer(endGrace)
		defer timer.Stop()
		select {
		case err := <-ended:
			return err
		case <-timer.C:
		}
	}
	_ = cmd.Process.Kill()
	timer := time.NewTimer(endGrace)
	defer timer.Stop()
	select {
	case err := <-ended:
		return err
	case <-timer.C:
		return errors.New("the mapper was killed but has not exited")
	}
}

// startFlusher starts the mapper as a process on which memory reclaim depends, so that it does not
// wait for its own device when it needs memory. The flag belongs to the thread and is inherited.
// Without the capability it is not set.
func startFlusher(cmd *exec.Cmd) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0); err == nil {
		defer func() { _ = unix.Prctl(unix.PR_SET_IO_FLUSHER, 0, 0, 0, 0) }()
	}
	return cmd.Start()
}

// Unmap implements Mapper.
func (s Spawner) Unmap(ctx context.Context, plan helper.Plan, mapped helper.Mapped) error {
	if mapped.PID == 0 {
		return unmapKernel(ctx, plan, mapped)
	}
	mapper, err := release.LoadMapper(plan.Run, plan.Service)
	if err != nil {
		return err
	}
	if err := mapper.Signal(int(unix.SIGTERM)); err != nil {
		return err
	}
	if err := mapper.Wait(ctx); err != nil {
		return fmt.Errorf("unmap volume: %w", err)
	}
	exit, err := release.LoadMapperExit(plan.Run, plan.Service)
	if err != nil {
		return fmt.Errorf("the mapper exited without a response: %w", err)
	}
	if exit.Process != mapper.Process || !exit.Clean() {
		return fmt.Errorf("the mapper did not exit cleanly: flushed %v, unlocked %v, errors %d", exit.Flushed, exit.Unlocked, exit.IOErrors)
	}
	return nil
}

func unmapKernel(ctx context.Context, plan helper.Plan, mapped helper.Mapped) error {
	if mapped.Image == "" {
		return krbd.Unmap(ctx, mapped.Device)
	}
	if err := cacheOf(plan).Remove(ctx); err != nil {
		return err
	}
	if plan.Volume.Spec.LUN != "" {
		return lun.Remove(ctx, lun.DeviceName(cacheOf(plan).Name))
	}
	return krbd.Unmap(ctx, mapped.Image)
}
