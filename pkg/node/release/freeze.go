package release

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// FrozenFile is in a service's directory while its file system is frozen, so that a later process
// can thaw it.
const FrozenFile = "frozen"

// freezeLock is the file whose lock a freeze has, and without which no write-back of the volume begins.
const freezeLock = "freeze.lock"

const (
	// freezeTimeout is when the freezer thaws by itself, counted from the request to freeze. The service must
	// never wait for more than 200 ms.
	freezeTimeout = 140 * time.Millisecond
	// spareTimeout is when the second process thaws, in case that the freezer hangs.
	spareTimeout = 170 * time.Millisecond
	// writeBackTimeout is the timeout for the write-back before a freeze.
	writeBackTimeout = 30 * time.Second
	// thawTimeout is the timeout for one attempt to thaw. The kernel may wait for the storage. It is less than the
	// margins in the timeout of a stop.
	thawTimeout = time.Second
)

// ErrThawed is returned by Freeze if the file system was thawed before its caller was ready.
var ErrThawed = errors.New("the file system was thawed too early")

var errFreezerDied = fmt.Errorf("%w: the process that froze it has died", ErrThawed)

// ErrNotMounted is returned by Freeze if the volume of the service is not mounted here.
var ErrNotMounted = errors.New("the volume is not mounted")

// Freeze calls during while the volume's file system is frozen: all data is on the device, and
// writers wait. It returns how long they waited. If during takes too long, the file system is
// thawed nevertheless, and Freeze returns ErrThawed when during has returned.
//
// A separate process freezes and thaws, and a second one thaws if the first dies or hangs. What is
// left after both have died is thawed here, by a stop, or by ThawLeft.
func Freeze(ctx context.Context, runDir string, r Record, during func() error) (time.Duration, error) {
	m, err := system().volumeMount(r)
	if err != nil {
		return 0, fmt.Errorf("freeze volume: %w", err)
	}
	unlock, err := lockFile(ctx, runDir, r.Service, freezeLock)
	if err != nil {
		return 0, fmt.Errorf("freeze volume: %w", err)
	}
	defer unlock()
	f, err := startFreezer(m, filepath.Join(Dir(runDir, r.Service), FrozenFile))
	if err != nil {
		return 0, fmt.Errorf("freeze volume: %w", err)
	}
	// Does nothing after a regular end.
	defer func() { _ = ThawLeft(context.WithoutCancel(ctx), runDir, r.Service) }()
	if err := f.frozen(ctx); err != nil {
		f.abandon()
		return 0, fmt.Errorf("freeze volume: %w", err)
	}
	err = during()
	took, thawed := f.thaw()
	return took, errors.Join(err, thawed)
}

// volumeMount returns the mount of the volume's file system.
func (h *host) volumeMount(r Record) (Mount, error) {
	mounts, err := h.mounts.List()
	if err != nil {
		return Mount{}, err
	}
	for _, m := range mounts {
		if m.Path == r.Storage.Mount && m.Major != 0 {
			return m, nil
		}
	}
	return Mount{}, ErrNotMounted
}

// ThawLeft thaws the file system of a service if an interrupted freeze has left it frozen. It does nothing otherwise.
func ThawLeft(ctx context.Context, runDir string, service core.ServiceName) error {
	if _, err := os.Stat(filepath.Join(Dir(runDir, service), FrozenFile)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	r, err := load(runDir, service)
	if err != nil {
		return fmt.Errorf("thaw volume: %w", err)
	}
	return system().thawLeft(ctx, runDir, r)
}

func (h *host) thawLeft(ctx context.Context, runDir string, r Record) error {
	path := filepath.Join(Dir(runDir, r.Service), FrozenFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	switch m, err := h.volumeMount(r); {
	case errors.Is(err, ErrNotMounted):
	case err != nil:
		return fmt.Errorf("thaw volume: %w", err)
	default:
		ctx, cancel := context.WithTimeout(ctx, thawTimeout)
		defer cancel()
		if err := h.mounts.Thaw(ctx, m); err != nil {
			return fmt.Errorf("thaw volume: %w", err)
		}
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("thaw volume: %w", err)
	}
	return nil
}

// ThawStale thaws every service's file system whose freeze has lasted far too long. The daemon calls it regularly,
// in case all processes of a freeze have died.
func ThawStale(ctx context.Context, runDir string) error {
	frozen, err := filepath.Glob(filepath.Join(ServicesDir(runDir), "*", FrozenFile))
	errs := []error{err}
	for _, path := range frozen {
		if info, err := os.Stat(path); err == nil && time.Since(info.ModTime()) > 2*spareTimeout {
			errs = append(errs, ThawLeft(ctx, runDir, core.ServiceName(filepath.Base(filepath.Dir(path)))))
		}
	}
	return errors.Join(errs...)
}

// freezer is a running childFreeze.
type freezer struct {
	cmd   *exec.Cmd
	order io.WriteCloser // closing it requests the thaw
	lines *bufio.Reader
}

func startFreezer(m Mount, record string) (*freezer, error) {
	cmd := exec.Command(cmp.Or(guardProgram(), "/proc/self/exe"))
	cmd.Args = []string{childName, callFreeze, m.Path, strconv.Itoa(int(m.Major)), strconv.Itoa(int(m.Minor)), record}
	cmd.Env = []string{"GOMAXPROCS=2"} // one thread may wait in the kernel
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	order, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &freezer{cmd: cmd, order: order, lines: bufio.NewReader(out)}, nil
}

// frozen returns when the file system is frozen.
func (f *freezer) frozen(ctx context.Context) error {
	answer := make(chan error, 1)
	go func() {
		line, err := f.lines.ReadString('\n')
		if err == nil && line != frozenLine {
			err = errors.New(strings.TrimSpace(line))
		}
		answer <- err
	}()
	ctx, cancel := context.WithTimeout(ctx, writeBackTimeout)
	defer cancel()
	select {
	case err := <-answer:
		if !errors.Is(err, io.EOF) {
			return err
		}
		err = f.cmd.Wait()
		if f.cmd.ProcessState.ExitCode() < 0 { // a signal
			return errFreezerDied
		}
		return childError(ctx, callFreeze, err)
	case <-ctx.Done():
		return fmt.Errorf("write it back: %w", ctx.Err())
	}
}

// abandon leaves a freezer that did not freeze in time. It thaws if it still freezes later.
func (f *freezer) abandon() {
	_ = f.order.Close()
	go func() { _ = f.cmd.Wait() }()
}

// thaw orders the freezer to thaw. It returns how long the file system was frozen.
func (f *freezer) thaw() (time.Duration, error) {
	_ = f.order.Close()
	line, err := f.lines.ReadString('\n')
	_ = f.cmd.Wait()
	if err != nil {
		return 0, errFreezerDied
	}
	took, lost, _ := strings.Cut(strings.TrimSpace(line), " ")
	frozen, err := time.ParseDuration(took)
	if err != nil {
		return 0, fmt.Errorf("thaw volume: %q", strings.TrimSpace(line))
	}
	if lost != "" {
		return frozen, fmt.Errorf("%w: %s", ErrThawed, lost)
	}
	return frozen, nil
}
