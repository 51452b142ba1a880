package wire

import (
	"bytes"
	"crypto/sha256"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// states returns States from the middle of some scenarios, as snapshots have them.
func states(t testing.TB) [][]byte {
	t.Helper()
	files, err := filepath.Glob("../../../test/scenario/committed/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("no States: %v", err)
	}
	var all [][]byte
	for _, file := range files {
		body, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, body)
	}
	return all
}

// snapshot returns the body with a valid header of format 1.
func snapshot(body []byte) []byte {
	sum := sha256.Sum256(body)
	return append(append(append([]byte(snapshotMagic), byte(version1)), sum[:]...), body...)
}

// TestSnapshotsOfBefore: an upgraded member reads the snapshot that its older version wrote.
func TestSnapshotsOfBefore(t *testing.T) {
	for _, body := range states(t) {
		if s, err := DecodeSnapshot(snapshot(body)); err != nil || len(s.Nodes) == 0 {
			t.Errorf("%v\n%.200s", err, body)
		}
	}
}

// FuzzDecodeSnapshot fuzzes the body of a snapshot. The checksum is always valid.
func FuzzDecodeSnapshot(f *testing.F) {
	for _, body := range states(f) {
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		_, _ = DecodeSnapshot(body)
		s, err := DecodeSnapshot(snapshot(body))
		if err != nil {
			return
		}
		again, err := EncodeSnapshot(s)
		if err != nil {
			t.Skip() // a year beyond 9999
		}
		if back, err := DecodeSnapshot(again); err != nil || !reflect.DeepEqual(back, s) {
			t.Fatalf("%v\n%+v\n%+v", err, s, back)
		}
	})
}

// FuzzDecodeCommand fuzzes commands that a member forwards to the leader. No command may crash a
// member that applies it, or break a guarantee.
func FuzzDecodeCommand(f *testing.F) {
	var committed []core.State
	for _, body := range states(f) {
		s, err := DecodeSnapshot(snapshot(body))
		if err != nil {
			f.Fatal(err)
		}
		committed = append(committed, s)
	}
	// two of each kind that the scenarios commit
	commands, err := os.ReadFile("../../../test/scenario/committed/commands.jsonl")
	if err != nil {
		f.Fatal(err)
	}
	for i, line := range bytes.Split(bytes.TrimSpace(commands), []byte("\n")) {
		f.Add(byte(i), line)
	}
	f.Fuzz(func(t *testing.T, at byte, data []byte) {
		c, err := DecodeCommand(data)
		if err != nil {
			return
		}
		again, err := EncodeCommand(c)
		if err != nil {
			t.Skip() // larger than the limit now
		}
		back, err := DecodeCommand(again)
		if err != nil || !reflect.DeepEqual(back, c) {
			t.Fatalf("%v\n%+v\n%+v", err, c, back)
		}
		_, _ = core.Apply(core.State{}, core.Entry{Command: c})
		was := committed[int(at)%len(committed)]
		for _, by := range was.NodeNames() {
			_ = core.Authority(was, by, was.NodeNames()[0], c)
		}
		e := core.Entry{At: was.Now, By: was.NodeNames()[0], Command: c}
		is, err := core.Apply(was, e)
		if err != nil {
			return
		}
		if err := core.Check(was, e, is); err != nil {
			t.Fatalf("%s %+v: %v", c.Kind(), c, err)
		}
	})
}
