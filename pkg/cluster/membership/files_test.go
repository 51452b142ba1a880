package membership

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestSaveAddresses: the next daemon of the node has the addresses and the election timeout.
func TestSaveAddresses(t *testing.T) {
	dir := t.TempDir()
	first, err := Load(Config{DataDir: dir})
	if err != nil || first.ElectionTimeout() != 0 || first.Links("n1") != nil {
		t.Fatalf("from an empty directory: %+v, %v", first, err)
	}
	spec := core.Spec{
		Nodes:  []core.NodeSpec{{Name: "n1", Links: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}},
		Timing: core.Timing{RaftElection: 2500 * time.Millisecond},
	}
	if err := first.SaveAddresses(spec); err != nil {
		t.Fatal(err)
	}
	next, err := Load(Config{DataDir: dir})
	if err != nil || len(next.Links("n1")) != 1 || next.ElectionTimeout() != spec.Timing.RaftElection {
		t.Errorf("addresses %v, election timeout %s, %v", next.Links("n1"), next.ElectionTimeout(), err)
	}
}

// TestFirstFormat reads the files that the first release wrote. docs/dev/formats.md explains how a
// format is changed.
func TestFirstFormat(t *testing.T) {
	const dir = "testdata/format1"
	if err := CheckLevel(dir); err != nil {
		t.Errorf("level: %v", err)
	}
	m, err := Load(Config{DataDir: dir})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(m.Links("n1"), m.Links("n2"), m.Links("n3")); got != "[10.0.0.1 10.1.0.1] [fd00::2] []" {
		t.Errorf("addresses: %s", got)
	}
	if got := m.ElectionTimeout(); got != 1500*time.Millisecond {
		t.Errorf("election timeout: %s", got)
	}
}

// TestCheckLevel: a version that is older than the cluster's level does not start.
func TestCheckLevel(t *testing.T) {
	dir := t.TempDir()
	if err := CheckLevel(dir); err != nil {
		t.Errorf("without a file: %v", err)
	}
	for level, want := range map[string]error{
		"0\n": nil, strconv.Itoa(core.Level) + "\n": nil, strconv.Itoa(core.Level+1) + "\n": replica.ErrHalt, "": strconv.ErrSyntax,
	} {
		if err := os.WriteFile(filepath.Join(dir, levelFile), []byte(level), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := CheckLevel(dir); !errors.Is(err, want) {
			t.Errorf("%q: %v", level, err)
		}
	}
}

// The node catches up right after it has read an old State. That State lists a former member, and must not be saved.
func TestKeepSavesNoOutdatedRoster(t *testing.T) {
	member := core.Node{PublicKey: bytes.Repeat([]byte{1}, 2*ed25519.PublicKeySize)}
	outdated := core.State{Nodes: map[core.NodeName]core.Node{"n1": member, "former": member}}
	newest := core.State{Nodes: map[core.NodeName]core.Node{"n1": member}}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "pki"), 0o700); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		current := make(chan struct{})
		m, err := Load(Config{DataDir: dir, Current: current})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go m.keep(ctx, func() (core.State, <-chan struct{}) {
			if saved, _ := pki.LoadRoster(dir); saved.Members["former"] != nil {
				t.Error("the outdated roster was saved")
			}
			if m.current() {
				return newest, nil
			}
			close(current)
			return outdated, nil
		})
		synctest.Wait()
	})
	saved, err := pki.LoadRoster(dir)
	if err != nil || len(saved.Members) != 1 {
		t.Errorf("saved %d members, expected only n1: %v", len(saved.Members), err)
	}
}

func TestSavedLinksPrecedeAnOldState(t *testing.T) {
	nodeAt := func(name core.NodeName, address string) core.NodeSpec {
		return core.NodeSpec{Name: name, Links: []netip.Addr{netip.MustParseAddr(address)}}
	}
	current := make(chan struct{})
	m, err := Load(Config{DataDir: t.TempDir(), Current: current})
	if err != nil {
		t.Fatal(err)
	}
	if err := m.SaveAddresses(core.Spec{Nodes: []core.NodeSpec{nodeAt("n1", "10.9.0.1")}}); err != nil {
		t.Fatal(err)
	}
	state := func() core.State {
		return core.State{Spec: core.Spec{Nodes: []core.NodeSpec{nodeAt("n1", "10.0.0.1"), nodeAt("n2", "10.0.0.2")}}}
	}
	if got := fmt.Sprint(m.linksIn(state, "n1"), m.linksIn(state, "n2")); got != "[10.9.0.1] [10.0.0.2]" {
		t.Errorf("before the node is current: %s, expected the saved address of n1 and that in State for n2", got)
	}
	close(current)
	if got := fmt.Sprint(m.linksIn(state, "n1")); got != "[10.0.0.1]" {
		t.Errorf("when the node is current: %s, expected the address in State", got)
	}
}

func TestKeepSavesNoOutdatedLevel(t *testing.T) {
	for name, c := range map[string]struct {
		inState   int
		isCurrent bool
		want      int
	}{
		"empty State":   {inState: 0, want: 5},
		"old snapshot":  {inState: 4, want: 5},
		"newer State":   {inState: 6, want: 6},
		"current State": {inState: 4, isCurrent: true, want: 4},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, levelFile), []byte("5\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		current := make(chan struct{})
		if c.isCurrent {
			close(current)
		}
		m, err := Load(Config{DataDir: dir, Current: current})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		m.keep(ctx, func() (core.State, <-chan struct{}) {
			stop() // after this round
			return core.State{Level: c.inState}, nil
		})
		if got, err := readLevel(dir); err != nil || got != c.want {
			t.Errorf("%s: level %d, expected %d: %v", name, got, c.want, err)
		}
	}
}
