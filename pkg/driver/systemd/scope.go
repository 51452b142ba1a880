// Package systemd puts a running process into a scope: a unit of systemd around processes that systemd did not
// start. A scope has cgroup controllers of its own, and outlives the process that created it. The package also
// reports whether a unit is active.
package systemd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	"github.com/coreos/go-systemd/v22/util"
	godbus "github.com/godbus/dbus/v5"
)

// ErrRefused means that systemd certainly did not move the process. After any other error it may
// still do so.
var ErrRefused = errors.New("systemd refused")

// Running reports whether systemd is this machine's init.
func Running() bool { return util.IsRunningSystemd() }

// Active reports whether a unit is active. It returns false for a unit that systemd does not know.
func Active(ctx context.Context, unit string) (bool, error) {
	conn, err := dbus.NewSystemdConnectionContext(ctx)
	if err != nil {
		return false, fmt.Errorf("reach systemd: %w", err)
	}
	defer conn.Close()
	state, err := conn.GetUnitPropertyContext(ctx, unit, "ActiveState")
	if err != nil {
		return false, fmt.Errorf("query systemd for %s: %w", unit, err)
	}
	return state.Value.Value() == "active", nil
}

// Scope describes a scope. The last two parts of Path are its slice and name:
// .../SLICE.slice/NAME.scope.
type Scope struct {
	Path        string // absolute, on cgroup v2
	Description string
	StopAfter   []string // units that are stopped before this scope at shutdown
	Memory      uint64   // limit in bytes; 0 if none
	CPUWeight   uint64   // share of the processors, where others have 100; 0 if the same
}

const (
	unitExists = "org.freedesktop.systemd1.UnitExists"
	pollEvery  = 5 * time.Millisecond
)

// Adopt creates the scope with the process in it, and returns when the kernel shows the process
// there. If a scope of that name exists, it waits until that one is empty and gone.
func (s Scope) Adopt(ctx context.Context, pid int) error {
	conn, err := dbus.NewSystemdConnectionContext(ctx)
	if err != nil {
		return fmt.Errorf("%w: reach systemd: %w", ErrRefused, err)
	}
	defer conn.Close()
	for {
		_, err = conn.StartTransientUnitContext(ctx, filepath.Base(s.Path), "fail", s.properties(pid), nil)
		var answer godbus.Error
		if !errors.As(err, &answer) {
			break
		}
		if answer.Name != unitExists {
			return fmt.Errorf("%w to create %s: %w", ErrRefused, filepath.Base(s.Path), err)
		}
		if !pause(ctx) {
			return fmt.Errorf("%w to create %s: an older one still exists", ErrRefused, filepath.Base(s.Path))
		}
	}
	if err != nil {
		return fmt.Errorf("create %s: %w", filepath.Base(s.Path), err)
	}
	for {
		in, err := contains(s.Path, pid)
		if in || err != nil {
			return err
		}
		if !pause(ctx) {
			return fmt.Errorf("create %s: process %d is still not in %s", filepath.Base(s.Path), pid, s.Path)
		}
	}
}

func (s Scope) properties(pid int) []dbus.Property {
	set := func(name string, value any) dbus.Property {
		return dbus.Property{Name: name, Value: godbus.MakeVariant(value)}
	}
	properties := []dbus.Property{
		dbus.PropDescription(s.Description),
		dbus.PropSlice(filepath.Base(filepath.Dir(s.Path))),
		dbus.PropPids(uint32(pid)), //nolint:gosec // the kernel's are below 2^22
		set("Delegate", true),
		set("CollectMode", "inactive-or-failed"), // the name is used again
		set("TasksMax", uint64(math.MaxUint64)),
		dbus.PropBefore(s.StopAfter...),
	}
	if s.Memory > 0 {
		properties = append(properties, set("MemoryMax", s.Memory))
	}
	if s.CPUWeight > 0 {
		properties = append(properties, set("CPUWeight", s.CPUWeight))
	}
	return properties
}

// contains reports whether the process is in the cgroup itself, not below it.
func contains(path string, pid int) (bool, error) {
	text, err := os.ReadFile(filepath.Join(path, "cgroup.procs"))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return slices.Contains(strings.Fields(string(text)), strconv.Itoa(pid)), err
}

func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(pollEvery):
		return true
	}
}
