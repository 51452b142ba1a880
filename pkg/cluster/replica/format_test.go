package replica

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keepone-ha/keepone/pkg/cluster/wire"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestFirstDisk opens the disk of a member of the first release, with a snapshot and a log after
// it. It must lead to the State that the leader had. docs/dev/formats.md explains how to change a
// format.
func TestFirstDisk(t *testing.T) {
	dir := t.TempDir()
	if out, err := exec.Command("tar", "-xzf", "testdata/format1/member.tar.gz", "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	file := func(name string) []byte {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	want, err := wire.DecodeSnapshot(file("state"))
	if err != nil {
		t.Fatal(err)
	}
	state, err := Recover(Options{Self: "b", Incarnation: strings.TrimSpace(string(file("incarnation"))), DataDir: dir})
	if err != nil {
		t.Fatal(err)
	}
	data, err := wire.EncodeSnapshot(state)
	if err != nil {
		t.Fatal(err)
	}
	got, err := wire.DecodeSnapshot(data) // an empty list may be nil now
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v\ngot:  %+v\nwant: %+v", err, got, want)
	}
	if !marked(got, 4) {
		t.Error("what the log has behind the snapshot is missing")
	}
}

// TestFormatFollowsLevel: format 2 begins after the Finalize to its level. A member that was away
// meanwhile, a new one and a recovered one get the same State.
func TestFormatFollowsLevel(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		finalize := func(level int) {
			if outcome, err := c.follower().Propose(t.Context(), core.Finalize{Level: level}); outcome != core.Done {
				t.Fatal(err)
			}
		}
		finalize(core.LevelFormat2 - 1)
		mustPropose(t, c.follower(), 1)
		if got := snapshotFormat(t, leader); got != 1 {
			t.Errorf("the snapshot before has format %d", got)
		}
		away := c.kill(c.follower().opts.Self)
		finalize(core.LevelFormat2)
		mustPropose(t, leader, 2)
		// The leader encoded this one before it applied the Finalize.
		late, err := wire.EncodeEntry(core.Entry{By: "a", Command: mark(3)}, core.LevelFormat2-1)
		if err := errors.Join(err, leader.raft.Apply(late, time.Second).Error()); err != nil {
			t.Fatal(err)
		}
		mustPropose(t, c.follower(), 4)
		time.Sleep(time.Second)
		want := leader.State()
		same := func(who string, got core.State) {
			a, _ := wire.EncodeSnapshot(got)
			if b, err := wire.EncodeSnapshot(want); err != nil || !bytes.Equal(a, b) || !marked(got, 3) {
				t.Errorf("%s has %+v, %v", who, got, err)
			}
		}

		back := c.start(away.opts.Self, away.dir, nil)
		time.Sleep(5 * time.Second)
		same("the member that was away", back.State())
		c.kill(back.opts.Self)
		if got := entryFormats(t, back.dir); !bytes.Equal(got, []byte{1, 1, 1, 1, 2, 1, 2}) {
			t.Errorf("the entries have the formats %v", got)
		}
		recovered, err := Recover(recoverOptions(back))
		if err != nil {
			t.Fatal(err)
		}
		same("the recovered member", recovered)

		rc := leader.raft.ReloadableConfig()
		rc.TrailingLogs = 0
		if err := leader.raft.ReloadConfig(rc); err != nil {
			t.Fatal(err)
		}
		if got := snapshotFormat(t, leader); got != 2 {
			t.Errorf("the snapshot after has format %d", got)
		}
		empty := c.start(away.opts.Self, t.TempDir(), nil)
		time.Sleep(15 * time.Second)
		same("the member with an empty disk", empty.State())
	})
}

// snapshotFormat makes a member write a snapshot, and returns its format.
func snapshotFormat(t *testing.T, m *member) byte {
	t.Helper()
	if err := m.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(filepath.Join(m.dir, "raft", "snapshots", newest(t, m).ID, "state.bin"))
	if err != nil {
		t.Fatal(err)
	}
	return data[len("keepone-state")]
}

// entryFormats returns the format of each command in the log of a stopped member.
func entryFormats(t *testing.T, dataDir string) (formats []byte) {
	t.Helper()
	logs, _, _, closeDisk, err := openDisk(filepath.Join(dataDir, "raft"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = closeDisk() }()
	var l raft.Log
	for index := uint64(1); logs.GetLog(index, &l) == nil; index++ {
		if l.Type == raft.LogCommand {
			formats = append(formats, l.Data[0])
		}
	}
	return formats
}

// Older members halt at the facts of an event, in an entry and in a snapshot.
func TestFactsAreStoredOnlyFromTheirLevel(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		var entry []byte
		leader.opts.CheckOnLeader = func(c core.Command) (err error) {
			entry, err = wire.EncodeCommand(c)
			return err
		}
		problem := core.AddEvent{EventKind: core.EventProblem, Reason: "any", Facts: &core.EventFacts{What: core.WhatBMCUnusable}}
		for _, level := range []int{core.LevelPatience - 1, core.LevelPatience} {
			for _, command := range []core.Command{core.Finalize{Level: level}, problem} {
				if outcome, err := leader.Propose(t.Context(), command); outcome != core.Done {
					t.Fatal(err)
				}
			}
			snapshot, err := wire.EncodeSnapshot(leader.State())
			if err != nil {
				t.Fatal(err)
			}
			for name, stored := range map[string][]byte{"entry": entry, "snapshot": snapshot} {
				if got, want := bytes.Contains(stored, []byte(`"Facts"`)), level == core.LevelPatience; got != want {
					t.Errorf("level %d: the %s contains facts: %t, want %t", level, name, got, want)
				}
			}
		}
	})
}
