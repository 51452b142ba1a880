//go:build cgo

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/activate"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/imagefs"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// unmountTimeout is how long a mapper that was told to exit waits for its file's last user. The caller has
// detached the loop device before, but the kernel of a busy node may need seconds to close it. The caller waits
// for 10 s or more, see release.Options.MapperTimeout.
const unmountTimeout = 8 * time.Second

// mapped is a volume that this process has mapped.
type mapped struct {
	plan   helper.Plan
	holder *rbd.Holder
	named  bool // the run directory has its record
	// rollsBack is true if this process rolls the image back instead of mapping it.
	rollsBack bool
	server    *imagefs.Server
}

// helperMap maps the volume of a Plan and serves it until it is told to exit. It prints one Mapped line.
func helperMap(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	signal.Ignore(unix.SIGHUP, unix.SIGPIPE)
	in := bufio.NewReader(stdin)
	var plan helper.Plan
	if err := helper.ReadOrder(in, &plan); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, plan.Limit)
	defer cancel()
	go func() { // returns when the parent exits or closes the pipe
		_, _ = in.ReadByte()
		cancel()
	}()
	if mapDevice := kernelMapper(plan.Volume.Spec); mapDevice != nil {
		answer, err := mapDevice(limited, plan)
		if err != nil {
			answer.Failure = fault.AsFailure(err)
		}
		return say(stdout, answer)
	}
	avoidOOMKiller()
	m, answer := mapUser(limited, plan)
	if m == nil {
		return say(stdout, answer)
	}
	if err := say(stdout, answer); err != nil {
		return errors.Join(err, m.end())
	}
	if err := detach(); err != nil {
		return errors.Join(err, m.end())
	}
	<-ctx.Done()
	return m.end()
}

// kernelMapper returns the function that maps a volume whose device needs no process. It returns nil for
// librbd, where this process serves the device.
func kernelMapper(spec core.VolumeSpec) func(context.Context, helper.Plan) (helper.Mapped, error) {
	switch {
	case spec.LUN != "":
		return mapLUN
	case spec.Mapper == core.MapperKernel:
		return mapKernel
	}
	return nil
}

func say(stdout io.Writer, answer helper.Mapped) error {
	if err := json.NewEncoder(stdout).Encode(answer); err != nil {
		return fmt.Errorf("respond to the activation: %w", err)
	}
	return nil
}

// detach closes the parent's pipes: the parent exits, this process stays.
func detach() error {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("detach mapper: %w", err)
	}
	defer func() { _ = null.Close() }()
	for _, fd := range []int{0, 1} {
		if err := unix.Dup2(int(null.Fd()), fd); err != nil {
			return fmt.Errorf("detach mapper: %w", err)
		}
	}
	return nil
}

// mapUser maps through librbd, with a data client and FUSE. After a failure nothing of it is left.
func mapUser(ctx context.Context, plan helper.Plan) (*mapped, helper.Mapped) {
	m := &mapped{plan: plan}
	err := m.acquire(ctx)
	var answer helper.Mapped
	if err == nil {
		answer, err = m.serve()
	}
	if err == nil {
		return m, answer
	}
	failure := fault.AsFailure(err)
	if m.holder != nil {
		if err := m.end(); err != nil {
			failure.Message += "; " + err.Error()
		}
	}
	return nil, helper.Mapped{Failure: failure}
}

// acquire checks the image, cuts off the old holder again, and takes the lock. That is the new
// holder's whole part of a takeover, whatever the leader did before it (I6).
func (m *mapped) acquire(ctx context.Context) error {
	type dialled struct {
		conn *rbd.Conn
		err  error
	}
	data := make(chan dialled, 1)
	go func() {
		conn, err := rbd.Data(m.plan.Volume.Ceph)
		data <- dialled{conn, err}
	}()
	control, err := rbd.Control(m.plan.Volume.Ceph)
	own := <-data // connecting has a timeout
	if err == nil {
		defer control.Close()
		err = own.err
	}
	if err != nil {
		return err // the process exits too, and with it the other connection
	}
	defer control.FollowMaps()()
	defer own.conn.FollowMaps()()
	if m.holder, err = own.conn.Hold(m.plan.Volume.Spec); err != nil {
		return err
	}
	if err := prepare(ctx, control, m.plan, m.rollsBack, m.holder.Address()); err != nil {
		return err
	}
	if err := own.conn.CatchUp(ctx, control); err != nil {
		return err
	}
	// If the process dies with the lock, its client is known.
	if err := m.saveMapper(release.Mapper{}); err != nil {
		return err
	}
	return takeover.Acquire(ctx, m.holder, m.plan.Epoch, func(ctx context.Context) error {
		return activate.Ready(ctx, activate.RunDir(m.plan.Run), guardLease{m.plan.Run}, m.plan)
	})
}

// prepare checks the image and cuts off the old holder. others are this process's own clients
// besides the control connection.
func prepare(ctx context.Context, control *rbd.Conn, plan helper.Plan, rollsBack bool, others ...string) error {
	spec := plan.Volume.Spec
	img, err := control.Open(spec, others...)
	if err != nil {
		return err
	}
	defer func() { _ = img.Close() }()
	seen, err := img.Look()
	if err != nil {
		return err
	}
	if err := rbd.Fit(spec, seen, plan.Epoch); err != nil {
		return err
	}
	if !rollsBack {
		if err := img.CheckRollback(seen.Rollback, plan.Rollback); err != nil {
			return err
		}
	}
	if err := img.CheckUse(ctx); err != nil {
		return err
	}
	// Called even without clients to cut off: it writes the epoch and refuses an image that another
	// client has locked.
	return takeover.Clear(ctx, img, storage.CutOff{
		Volume: spec, Epoch: max(plan.Epoch, plan.Takeover.Epoch), Addresses: plan.Takeover.Addresses, From: plan.Takeover.From,
	})
}

func (m *mapped) saveMapper(is release.Mapper) error {
	is.Address, is.Image = m.holder.Address(), m.plan.Volume.Spec.Name()
	m.named = true
	return release.SaveMapper(m.plan.Run, m.plan.Service, is)
}

func (m *mapped) serve() (helper.Mapped, error) {
	var err error
	if m.server, err = imagefs.Serve(release.FuseDir(m.plan.Run, m.plan.Service), m.holder); err != nil {
		return helper.Mapped{}, err
	}
	connection, err := m.server.Connection()
	if err != nil {
		return helper.Mapped{}, err
	}
	if err := m.saveMapper(release.Mapper{Connection: connection}); err != nil {
		return helper.Mapped{}, err
	}
	answer := helper.Mapped{PID: os.Getpid(), Address: m.holder.Address(), File: m.server.Path(), Connection: connection}
	if m.plan.Volume.Spec.Cache != (core.CacheSpec{}) {
		answer.NoCache = "this node maps the image with librbd, and a cache needs krbd; `keepone doctor --all` shows why"
	}
	return answer, nil
}

// end releases the volume and records the result. Only with that record does the volume count as
// vacated.
func (m *mapped) end() error {
	var exit release.MapperExit
	var errs []error
	if m.server != nil {
		ctx, cancel := context.WithTimeout(context.Background(), unmountTimeout)
		defer cancel()
		unmounted := m.server.Unmount(ctx)
		flushed := m.server.Flush()
		// I8: while the file is in use, its user may still hold unwritten data, so the volume does not count as flushed.
		exit.Flushed = unmounted == nil && flushed == nil
		exit.IOErrors = m.server.Errors()
		errs = append(errs, unmounted, flushed)

		unlocked := m.holder.Unlock(context.Background())
		exit.Unlocked = unlocked == nil
		errs = append(errs, unlocked)

		// I6: if only reads have failed, no write of this client is pending, and it need not be cut off.
		if !m.server.Changed() {
			exit.IOErrors = 0
		}
	}
	closed := m.holder.Close()
	errs = append(errs, closed)
	if m.server == nil {
		// Nothing was written. Closing the image has released the lock, if it was taken.
		exit.Flushed = true
		exit.Unlocked = closed == nil
	}
	if m.named {
		errs = append(errs, release.SaveMapperExit(m.plan.Run, m.plan.Service, exit))
	}
	return errors.Join(errs...)
}
