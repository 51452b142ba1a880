// Package watchdog arms, resets and stops a watchdog of Linux's watchdog core. The kernel's
// Documentation/watchdog/watchdog-api and sysfs-class-watchdog describe the interface. Only the
// guard may use one.
package watchdog

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Limits of a timeout that the cluster can count on. With a shorter one, a restart of the guard
// (one second) or a machine that stalls for a moment would reset a healthy node. A heartbeat has no
// space for a longer one.
const (
	MinTimeout = 5 * time.Second
	MaxTimeout = 63 * time.Second
)

// Reasons why a watchdog is not armed.
var (
	ErrMissing    = errors.New("no such watchdog")
	ErrBusy       = errors.New("watchdog belongs to another process")
	ErrUnsuitable = errors.New("watchdog is not suitable")
	ErrNoWayOut   = errors.New("watchdog can't be stopped (nowayout)")
)

// deviceName excludes /dev/watchdog, which may belong to a driver without an entry in sysfs.
var deviceName = regexp.MustCompile(`^/dev/watchdog[0-9]+$`)

// requiredOptions lists the features that a driver must have. Without the magic close, any exit of the guard would
// stop the watchdog.
const requiredOptions = unix.WDIOF_SETTIMEOUT | unix.WDIOF_KEEPALIVEPING | unix.WDIOF_MAGICCLOSE

// blocking lists the drivers whose keepalive waits for another component. That would delay heartbeats and deadlines.
var blocking = map[string]string{"IPMI": "its keepalive waits for the BMC"}

// twoStage lists the drivers that may reset the node only at the second expiry of the timeout that they report. Whether the
// first one has an effect depends on the board, so both count (I5).
var twoStage = []string{
	"iTCO_wdt",
	"wdat_wdt",              // ACPI's interface, usually to the same timer
	"SBSA Generic Watchdog", // with action=1
}

// kernel is the part of Linux that this package uses.
type kernel interface {
	Attribute(name string) (string, error) // reads a file below /sys/class/watchdog
	Open(device string) (openDevice, error)
}

// openDevice is an open watchdog. It runs from the moment when it is opened.
type openDevice interface {
	Support() (options, boot uint32, err error)
	SetTimeout(seconds int) error
	Timeout() (seconds int, err error)
	KeepAlive() error
	Close(magic bool) error // stops it if magic is set, unless nowayout is
}

// Device is a running watchdog. It must be used by one goroutine only.
type Device struct {
	kernel      kernel
	device      string
	name        string
	open        openDevice
	stages      int // expiries until the reset
	timeout     time.Duration
	unsuitable  error
	nowayout    bool
	causedReset bool
}

// Open arms the watchdog at device with a timeout near the given one, and resets its timer once.
// After an error the watchdog is not armed by this process. If a watchdog runs, is not suitable and
// can't be stopped, Open returns it without an error: its timer must be reset, or it resets a
// healthy node. Timeout then returns why the cluster can't count on it.
func Open(device string, timeout time.Duration) (*Device, error) {
	return open(linux{}, device, timeout)
}

func open(k kernel, device string, timeout time.Duration) (*Device, error) {
	d := &Device{kernel: k, device: device, name: path.Base(device)}
	err := d.inspect(timeout)
	if err == nil {
		d.open, err = k.Open(device)
	}
	switch {
	case errors.Is(err, syscall.EBUSY):
		err = fmt.Errorf("%w: systemd (RuntimeWatchdogSec=), sbd or a watchdog daemon uses it", ErrBusy)
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%w: load its driver (modprobe)", ErrMissing)
	}
	if err != nil {
		return nil, fmt.Errorf("arm %s: %w", device, err)
	}
	d.unsuitable = d.arm(timeout)
	if d.unsuitable != nil && d.Stop() == nil {
		return nil, fmt.Errorf("arm %s: %w", device, d.unsuitable)
	}
	return d, nil
}

// inspect checks what is known before the watchdog is opened, since opening starts it.
func (d *Device) inspect(timeout time.Duration) error {
	if !deviceName.MatchString(d.device) {
		return fmt.Errorf("%w: its name must be /dev/watchdog and a number", ErrUnsuitable)
	}
	identity, err := d.kernel.Attribute(d.name + "/identity")
	if err != nil {
		return err
	}
	if why, bad := blocking[identity]; bad {
		return fmt.Errorf("%w: %s, which could delay the guard", ErrUnsuitable, why)
	}
	d.stages = 1
	if slices.Contains(twoStage, identity) {
		d.stages = 2
	}
	nowayout, err := d.kernel.Attribute(d.name + "/nowayout")
	if err != nil {
		return err
	}
	d.nowayout = nowayout != "0"
	for name, outside := range map[string]func(limit time.Duration) bool{
		"min_timeout": func(limit time.Duration) bool { return timeout < limit },
		"max_timeout": func(limit time.Duration) bool { return limit > 0 && timeout > limit },
	} {
		text, err := d.kernel.Attribute(d.name + "/" + name) // older kernels do not have the file
		seconds, bad := strconv.Atoi(text)
		if err == nil && bad == nil && outside(time.Duration(seconds)*time.Second) {
			return fmt.Errorf("%w: its %s is %d s, not %s", ErrUnsuitable, name, seconds, timeout)
		}
	}
	return nil
}

// arm sets the timeout of an open watchdog, and reads the real one back.
func (d *Device) arm(timeout time.Duration) error {
	options, boot, err := d.open.Support()
	if err != nil {
		return err
	}
	d.causedReset = boot&unix.WDIOF_CARDRESET != 0
	if options&requiredOptions != requiredOptions {
		return fmt.Errorf("%w: its driver lacks a feature that keepone needs (options %#x)", ErrUnsuitable, options)
	}
	seconds := int(math.Ceil(timeout.Seconds()))
	if d.stages > 1 { // a valid setting must not leave the node without a watchdog
		seconds = min(seconds, int(MaxTimeout.Seconds())/d.stages)
	}
	if err := d.open.SetTimeout(seconds); err != nil {
		return err
	}
	real, err := d.open.Timeout()
	if err != nil {
		return err
	}
	earliest := time.Duration(real) * time.Second
	d.timeout = time.Duration(d.stages) * earliest
	if earliest < MinTimeout || d.timeout > MaxTimeout {
		return fmt.Errorf("%w: its real timeout is %s, not within %s to %s", ErrUnsuitable, d.timeout, MinTimeout, MaxTimeout)
	}
	return d.open.KeepAlive()
}

// Timeout returns the longest time until a reset, from the timeout that was read back.
// An error explains why the cluster can't count on the watchdog.
func (d *Device) Timeout() (time.Duration, error) { return d.timeout, d.unsuitable }

// CausedReset reports whether this watchdog caused the last reset, according to its driver.
func (d *Device) CausedReset() bool { return d.causedReset }

// KeepAlive resets the timer of the watchdog.
func (d *Device) KeepAlive() error {
	if err := d.open.KeepAlive(); err != nil {
		return fmt.Errorf("reset timer of %s: %w", d.name, err)
	}
	return nil
}

// Stop stops the watchdog by the magic close, and checks that it no longer runs. After an error it
// may still run. It is open then, so that the caller can reset its timer or leave it.
func (d *Device) Stop() error {
	if d.nowayout {
		return fmt.Errorf("stop %s: %w", d.name, ErrNoWayOut)
	}
	err := d.open.Close(true)
	if err == nil {
		var state string
		if state, err = d.kernel.Attribute(d.name + "/state"); err == nil && state != "inactive" {
			err = fmt.Errorf("it is still %s", state)
		}
	}
	if err == nil {
		return nil
	}
	again, openErr := d.kernel.Open(d.device)
	if openErr == nil {
		d.open = again
	}
	return fmt.Errorf("stop %s: %w", d.name, errors.Join(err, openErr))
}

// CloseRunning closes the watchdog while it runs. A process that opens it in time can go on with
// it.
func (d *Device) CloseRunning() error {
	if err := d.open.Close(false); err != nil {
		return fmt.Errorf("leave %s: %w", d.name, err)
	}
	return nil
}

func trimmed(text []byte) string { return strings.TrimSpace(string(text)) }
