package watchdog

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A watchdog that is not suitable is not armed. It must not run without a process that resets its
// timer.
func TestRefused(t *testing.T) {
	for _, tt := range []struct {
		name   string
		device string
		alter  func(*fake)
		want   error
	}{
		{"missing", "/dev/watchdog1", func(*fake) {}, ErrMissing},
		{"no number", "/dev/watchdog", func(*fake) {}, ErrUnsuitable},
		{"not a watchdog", "/dev/sda", func(*fake) {}, ErrUnsuitable},
		{"used by another process", "", func(f *fake) { f.opened = true }, ErrBusy},
		{"keepalive through the BMC", "", func(f *fake) { f.attributes["identity"] = "IPMI" }, ErrUnsuitable},
		{"nowayout is unknown", "", func(f *fake) { delete(f.attributes, "nowayout") }, ErrMissing},
		{"timeout too long", "", func(f *fake) { f.attributes["max_timeout"] = "20" }, ErrUnsuitable},
		{"timeout too short", "", func(f *fake) { f.attributes["min_timeout"] = "40" }, ErrUnsuitable},
		{"real timeout too long", "", func(f *fake) { f.minTimeout = 64 }, ErrUnsuitable},
		{"no timeout to set", "", func(f *fake) { f.options &^= unix.WDIOF_SETTIMEOUT }, ErrUnsuitable},
		{"no magic close", "", func(f *fake) { f.options &^= unix.WDIOF_MAGICCLOSE }, ErrUnsuitable},
		{"no keepalive", "", func(f *fake) { f.options &^= unix.WDIOF_KEEPALIVEPING }, ErrUnsuitable},
		{"keepalive fails", "", func(f *fake) { f.broken = syscall.EIO }, syscall.EIO},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFake()
			tt.alter(f)
			if tt.device == "" {
				tt.device = "/dev/watchdog0"
			}
			d, err := open(f, tt.device, 30*time.Second)
			if d != nil || !errors.Is(err, tt.want) {
				t.Errorf("got %v, %v", d, err)
			}
			if f.pass(time.Hour); f.reset {
				t.Error("and the node was reset")
			}
		})
	}
}

// A watchdog that runs, is not suitable and can't be stopped is kept, so that its timer can be
// reset. The cluster does not count on it.
func TestUnsuitableThatCannotBeStopped(t *testing.T) {
	f := newFake()
	f.nowayout, f.attributes["nowayout"], f.minTimeout = true, "1", 64
	d, err := open(f, "/dev/watchdog0", 30*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if _, unfit := d.Timeout(); !errors.Is(unfit, ErrUnsuitable) {
		t.Errorf("it is called suitable: %v", unfit)
	}
	for range 10 {
		f.pass(50 * time.Second)
		if err := d.KeepAlive(); err != nil {
			t.Fatal(err)
		}
	}
	if f.reset {
		t.Error("reset in spite of its keepalive")
	}
}

func TestResets(t *testing.T) {
	for _, tt := range []struct {
		name string
		end  func(t *testing.T, f *fake, d *Device)
		want bool
	}{
		{"no keepalive", func(*testing.T, *fake, *Device) {}, true},
		{"left running", func(_ *testing.T, _ *fake, d *Device) { _ = d.CloseRunning() }, true},
		{"stopped", func(t *testing.T, _ *fake, d *Device) { mustStop(t, d) }, false},
		{"stopped with nowayout", func(t *testing.T, f *fake, d *Device) {
			f.nowayout, d.nowayout = true, true
			if err := d.Stop(); !errors.Is(err, ErrNoWayOut) || !f.opened {
				t.Errorf("stopped: %v, still open %t", err, f.opened)
			}
		}, true},
		{"stopped, but runs on", func(t *testing.T, f *fake, d *Device) {
			f.nowayout = true
			if d.Stop() == nil || !f.opened {
				t.Error("Stop succeeds although it runs, or has closed it")
			}
		}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFake()
			f.minTimeout = 35 // the real timeout counts
			d := mustOpen(t, f, "/dev/watchdog0")
			if real, _ := d.Timeout(); real != 35*time.Second {
				t.Errorf("timeout %s", real)
			}
			tt.end(t, f, d)
			if f.pass(34 * time.Second); f.reset {
				t.Error("too early")
			}
			if f.pass(time.Second); f.reset != tt.want {
				t.Errorf("reset: %t", f.reset)
			}
		})
	}
}

func TestCausedReset(t *testing.T) {
	f := newFake()
	f.boot = unix.WDIOF_CARDRESET
	if !mustOpen(t, f, "/dev/watchdog0").CausedReset() || mustOpen(t, newFake(), "/dev/watchdog0").CausedReset() {
		t.Error("the boot status is not reported")
	}
}
