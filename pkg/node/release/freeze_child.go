package release

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// From linux/fs.h: _IOWR('X', 119, int) and _IOWR('X', 120, int).
const (
	ioctlFreeze = 0xc0045877
	ioctlThaw   = 0xc0045878
)

// frozenLine is the freezer's first line of output.
const frozenLine = "frozen\n"

// quickWriteBack is a time for a write-back after which the freeze, which writes back again, is
// quick too.
const quickWriteBack = 15 * time.Millisecond

// maxWriteBacks bounds the attempts to reach it beside a busy writer.
const maxWriteBacks = 5

// openVolume opens the top of a file system. It checks the device number, because another file
// system appears at the path once the first one is unmounted.
func openVolume(path, major, minor string) (int, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return -1, err
	}
	if strconv.Itoa(int(unix.Major(st.Dev))) != major || strconv.Itoa(int(unix.Minor(st.Dev))) != minor {
		return -1, unix.ENODEV
	}
	return fd, nil
}

// thawVolume returns EINVAL if the file system is not frozen.
func thawVolume(fd int) error { return unix.IoctlSetInt(fd, ioctlThaw, 0) }

// childThaw thaws a file system. One that is not frozen is not an error.
func childThaw(args []string) error {
	if len(args) != 3 {
		return unix.EINVAL
	}
	fd, err := openVolume(args[0], args[1], args[2])
	if err != nil {
		return err
	}
	return ignoreErrno(thawVolume(fd), unix.EINVAL)
}

// childFreeze freezes a file system until its standard input is closed, and for freezeTimeout at most. Its output
// has a line when the file system is frozen, and one with the time that this took in all.
func childFreeze(args []string) error {
	if len(args) != 4 {
		return unix.EINVAL
	}
	record := args[3]
	fd, err := openVolume(args[0], args[1], args[2])
	if err != nil {
		return err
	}
	ordered := make(chan struct{})
	go func() {
		defer close(ordered)
		_, _ = os.Stdin.Read(make([]byte, 1))
	}()
	for range maxWriteBacks {
		began := time.Now()
		if err := unix.Syncfs(fd); err != nil {
			return err
		}
		if time.Since(began) < quickWriteBack {
			break
		}
	}
	select {
	case <-ordered: // its caller has exited
		return nil
	default:
	}
	spare, err := startSpare(fd, record)
	if err != nil {
		return err
	}
	if err := os.WriteFile(record, nil, 0o600); err != nil {
		return errors.Join(err, spare.dismiss())
	}
	if err := spare.arm(); err != nil {
		return err
	}
	began := time.Now()
	if err := unix.IoctlSetInt(fd, ioctlFreeze, 0); err != nil {
		_ = os.Remove(record)
		return errors.Join(err, spare.dismiss())
	}
	fmt.Print(frozenLine)
	late := time.NewTimer(freezeTimeout - time.Since(began))
	defer late.Stop()
	lost := ""
	select {
	case <-ordered:
	case <-late.C:
		lost = fmt.Sprintf(" the snapshot was not ready after %s", freezeTimeout)
	}
	if err := thawVolume(fd); errors.Is(err, unix.EINVAL) {
		lost = " by another process"
	} else if err != nil {
		return err // the spare continues
	}
	took := time.Since(began)
	_ = os.Remove(record)
	_ = spare.dismiss()
	_ = unix.Close(fd) // the volume can be unmounted when the caller reads the response
	fmt.Printf("%s%s\n", took, lost)
	return nil
}

// spare is the second process, which thaws if the first one dies or hangs.
type spare struct {
	cmd   *exec.Cmd
	order *os.File // its end without dismissal means that the first process has died
}

// The orders to a spare.
const (
	spareArm     = 'f' // the file system is about to be frozen
	spareDismiss = 't' // it was thawed
)

func startSpare(fd int, record string) (*spare, error) {
	in, order, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()
	volume, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(volume), "volume")
	defer func() { _ = file.Close() }()
	cmd := exec.Command("/proc/self/exe")
	cmd.Args = []string{childName, callSpare, record}
	cmd.Env = []string{"GOMAXPROCS=2"}
	cmd.Stdin, cmd.ExtraFiles = in, []*os.File{file}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	ready, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	_, err = ready.Read(make([]byte, 1))
	return &spare{cmd: cmd, order: order}, err
}

func (s *spare) arm() error {
	_, err := s.order.Write([]byte{spareArm})
	return err
}

func (s *spare) dismiss() error {
	_, err := s.order.Write([]byte{spareDismiss})
	return errors.Join(err, s.order.Close(), s.cmd.Wait())
}

// childSpare thaws the file system of its file descriptor 3 when the process that froze it has
// died, or after spareTimeout.
func childSpare(args []string) error {
	const volume = 3
	if len(args) != 1 {
		return unix.EINVAL
	}
	in := bufio.NewReader(os.Stdin)
	_, _ = os.Stdout.Write([]byte{'\n'})
	if order, err := in.ReadByte(); err != nil || order != spareArm {
		return nil // it was not frozen
	}
	ended := make(chan bool, 1)
	go func() {
		order, _ := in.ReadByte()
		ended <- order == spareDismiss
	}()
	// The kernel refuses to thaw while it still freezes, so this is repeated until the other
	// process is gone too.
	next := time.NewTimer(spareTimeout)
	for {
		dead := false
		select {
		case dismissed := <-ended:
			if dismissed {
				return nil
			}
			dead = true
		case <-next.C:
		}
		err := thawVolume(volume)
		// EINVAL means that the volume is not frozen. That is final only when no process can freeze it.
		staysThawed := dead && errors.Is(err, unix.EINVAL)
		if err == nil || staysThawed {
			if err := os.Remove(args[0]); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			return nil
		}
		if dead {
			return err
		}
		next.Reset(pollInterval)
	}
}
