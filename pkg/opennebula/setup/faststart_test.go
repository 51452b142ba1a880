package setup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/driver"
)

// withSystemd returns a container whose systemctl notes its arguments in /bin/systemctl.calls.
func withSystemd(t *testing.T) *fake {
	f := newFake(t)
	f.write("/bin/systemctl", "#!/bin/sh\necho \"$*\" >>$0.calls\n", 0o755)
	if err := os.MkdirAll(filepath.Join(f.root, systemdDir), 0o755); err != nil {
		t.Fatal(err)
	}
	return f
}

func wantCheck(t *testing.T, front *FrontEnd, what string, ok bool, text string) {
	t.Helper()
	checks, err := front.Check(t.Context(), Machines{})
	for _, c := range checks {
		if c.What == what && c.OK == ok && strings.Contains(c.Text, text) {
			return
		}
	}
	t.Errorf("no check %s, %t, %q: %+v, %v", what, ok, text, checks, err)
}

func TestFastStart(t *testing.T) {
	f := withSystemd(t)
	const own = "/etc/systemd/system/opennebula.service.d/mine.conf"
	f.write(own, "[Service]", 0o644)
	options := filepath.Join(f.root, "/etc/mysql/conf.d")
	if err := os.MkdirAll(options, 0o755); err != nil {
		t.Fatal(err)
	}
	before, front := f.files(), f.open()
	wantCheck(t, front, "start", false, "is missing or changed")
	did, err := front.Setup(t.Context(), nil)
	if err != nil || !strings.HasPrefix(did[len(did)-1], "Installed the fast start") || f.read("/bin/systemctl.calls") != "daemon-reload\n" {
		t.Errorf("%q, %v, systemctl %q", did, err, f.read("/bin/systemctl.calls"))
	}
	for _, file := range faststart.All() {
		if f.read(file.Path) != string(file.Text) {
			t.Errorf("%s: %s", file.Path, f.read(file.Path))
		}
	}
	wantCheck(t, front, "start", true, "load at the same time")
	wantCheck(t, front, "drivers", true, "none has failed")
	did, err = front.Setup(t.Context(), nil)
	accesstest.Expect(t, did, err)

	f.write(program, "#!/bin/sh\necho one_tm ends\nexit 3\n", 0o755)
	wantCheck(t, front, "drivers", false, "one_tm ends")
	f.write(faststart.Boot()[0].Path, "changed", 0o644)
	wantCheck(t, front, "start", true, "of this version of keepone is not installed") // --check of a former setup succeeds

	did, err = front.Remove(t.Context())
	if err != nil || !slices.Contains(did, "Removed the fast start.") {
		t.Errorf("%q, %v", did, err)
	}
	accesstest.Expect(t, slices.DeleteFunc(f.files(), func(path string) bool { return path == "/bin/systemctl.calls" }), nil, before...)
	if _, err := os.Stat(options); err != nil {
		t.Errorf("MariaDB needs the empty directory: %v", err)
	}
}

func TestFailedDrivers(t *testing.T) {
	f := newFake(t)
	for name, c := range map[string]struct {
		program string
		want    []string
	}{
		"not installed":   {},
		"an older one":    {program: "echo usage; exit 2"},
		"all work":        {program: "exit 0"},
		"two fail":        {"echo a; echo; echo b; exit 3", []string{"a", "b"}},
		"too much output": {"yes a | head -n 1000; exit 3", slices.Repeat([]string{"a"}, maxDrivers)},
	} {
		if f.write(program, "#!/bin/sh\n"+c.program, 0o755); c.program == "" {
			_ = os.Remove(filepath.Join(f.root, program))
		}
		if got, err := FailedDrivers(t.Context(), f.open().exec); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// watched is a cluster whose front-end a DriverWatch looks at.
type watched struct {
	mu      sync.Mutex
	grant   core.Grant
	changed chan struct{}
	output  string
	err     error
	looks   int
}

func (w *watched) watch() (core.State, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	grant := w.grant
	return core.State{
		Spec:     core.Spec{Services: []core.ServiceSpec{{Name: "one", Probes: []core.ProbeSpec{{Kind: "opennebula"}}}, {Name: "other"}}},
		Services: map[core.ServiceName]core.Service{"one": {Grant: &grant}, "other": {Grant: &grant}},
	}, w.changed
}

func (w *watched) exec(core.ServiceName) container.Exec {
	return func(context.Context, []string) (int, string, error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.looks++
		return driver.ExitFailed, w.output, w.err
	}
}

func TestDriverWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &watched{grant: core.Grant{BootID: "here", Phase: core.PhaseStarting}, changed: make(chan struct{}), output: "a"}
		var recorded []string
		drivers := DriverWatch{record: func(_ context.Context, _ core.ServiceName, failed []string) {
			recorded = slices.Compact(append(recorded, strings.Join(failed, ",")))
		}}
		go drivers.Run(t.Context(), "here", w.watch, w.exec)
		for _, step := range []struct {
			name          string
			change        func()
			wait          time.Duration
			looks, failed int
		}{
			{"it starts", func() {}, time.Hour, 0, 0},
			{"it runs", func() { w.grant.Phase = core.PhaseRunning }, 0, 1, 1},
			{"State changes", func() {}, 0, 1, 1},
			{"the look fails", func() { w.err = errors.New("no memory") }, failedDriversEvery, 2, 1},
			{"repaired", func() { w.output, w.err = "", nil }, driversEvery, 3, 0},
			{"at rest", func() {}, 10 * driversEvery, 13, 0},
			{"restarted", func() { w.output, w.grant.Run = "b", 2 }, 0, 14, 1},
			{"moved", func() { w.grant.BootID = "there" }, time.Hour, 14, 0},
		} {
			w.mu.Lock()
			step.change()
			close(w.changed)
			w.changed = make(chan struct{})
			w.mu.Unlock()
			time.Sleep(step.wait)
			synctest.Wait()
			if failed := drivers.Failed(); w.looks != step.looks || len(failed) != step.failed {
				t.Errorf("%s: %d looks, %v", step.name, w.looks, failed)
			}
		}
		if want := []string{"a", "", "b"}; !slices.Equal(recorded, want) {
			t.Errorf("recorded %q, want %q", recorded, want)
		}
	})
}
