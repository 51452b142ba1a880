package cephmon

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// tracked returns the fake as a Monitor whose changes are recorded in a file.
func (f *fakeMonitor) tracked(t *testing.T) Monitor {
	t.Helper()
	m := f.listen(t)
	m.Overrides = &Overrides{File: filepath.Join(t.TempDir(), OverridesFile)}
	return m
}

func (f *fakeMonitor) wantOverrides(t *testing.T, want map[string]string) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !maps.Equal(f.overrides, want) {
		t.Errorf("the monitor has the overrides %v, want %v", f.overrides, want)
	}
}

var shortCommits = map[string]string{"paxos_propose_interval": "0.02", "paxos_min_wait": "0.02"}

func shorten(t *testing.T, m Monitor) (restore func() error) {
	t.Helper()
	restore, err := m.ShortenCommits(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return restore
}

func TestCommitsAreShortUntilTheLastLossIsOver(t *testing.T) {
	f := &fakeMonitor{}
	m := f.tracked(t)
	first, second := shorten(t, m), shorten(t, m)
	if err := first(); err != nil {
		t.Fatal(err)
	}
	f.wantOverrides(t, shortCommits)
	if err := second(); err != nil {
		t.Fatal(err)
	}
	f.wantOverrides(t, nil)
	if _, err := os.Stat(m.Overrides.File); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the record is left: %v", err)
	}
}

func TestNextProcessRestoresTheSettings(t *testing.T) {
	byOperator := map[string]string{"paxos_propose_interval": "0.5"}
	f := &fakeMonitor{overrides: maps.Clone(byOperator)}
	m := f.tracked(t)
	shorten(t, m) // and this process dies
	f.wantOverrides(t, shortCommits)
	if err := (&Overrides{File: m.Overrides.File}).Restore(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.wantOverrides(t, byOperator)
}

func TestShorterSettingsAreLeftAlone(t *testing.T) {
	f := &fakeMonitor{overrides: map[string]string{"paxos_propose_interval": "0.01", "paxos_min_wait": "0.01"}}
	if err := shorten(t, f.tracked(t))(); err != nil || len(f.did) > 0 {
		t.Errorf("did %q, %v", f.did, err)
	}
}

func TestNothingIsChangedWithoutARecord(t *testing.T) {
	f := &fakeMonitor{}
	m := f.listen(t)
	m.Overrides = &Overrides{File: filepath.Join(t.TempDir(), "missing", OverridesFile)}
	if _, err := m.ShortenCommits(t.Context()); err == nil {
		t.Error("no error")
	}
	f.wantOverrides(t, nil)
}

func TestFailedRestoreIsRepeated(t *testing.T) {
	f := &fakeMonitor{}
	m := f.tracked(t)
	restore := shorten(t, m)
	f.isDeaf.Store(true)
	if restore() == nil {
		t.Error("no error from a monitor that does not respond")
	}
	f.isDeaf.Store(false)
	if err := m.Overrides.Restore(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.wantOverrides(t, nil)
}

func TestMonitorThatHasExitedNeedsNoRestore(t *testing.T) {
	m := (&fakeMonitor{}).tracked(t)
	restore := shorten(t, m)
	if err := errors.Join(os.Remove(m.Socket), restore()); err != nil {
		t.Error(err)
	}
}

func TestRecordOfVersion1(t *testing.T) {
	f := &fakeMonitor{overrides: maps.Clone(shortCommits)}
	m := f.tracked(t)
	record := `{"Version":1,"Overrides":[{"Socket":"@","Setting":"paxos_min_wait"},{"Socket":"@","Setting":"paxos_propose_interval","Previous":"2"}]}`
	err := os.WriteFile(m.Overrides.File, []byte(strings.ReplaceAll(record, "@", m.Socket)), 0o600)
	if err := errors.Join(err, m.Overrides.Restore(t.Context())); err != nil {
		t.Fatal(err)
	}
	f.wantOverrides(t, map[string]string{"paxos_propose_interval": "2"})
}

func TestUnknownRecordIsAnError(t *testing.T) {
	for _, record := range []string{"{", `{"Version":2}`, `{"Version":1,"Overrides":[null]}`} {
		o := &Overrides{File: filepath.Join(t.TempDir(), OverridesFile)}
		if err := os.WriteFile(o.File, []byte(record), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := o.Restore(t.Context()); err == nil || !strings.Contains(err.Error(), "restart the Ceph monitor") {
			t.Errorf("%s: %v", record, err)
		}
	}
}
