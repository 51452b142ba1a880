package wire

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
)

// released adds to the message of a failed test what it means.
func released(t *testing.T) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("members of a release can't run together with this version: docs/dev/formats.md explains how to change a format")
		}
	})
}

// TestFirstEntries: entries of every kind from the first release, with every field set, are decoded
// and encoded without a change.
func TestFirstEntries(t *testing.T) {
	released(t)
	text, err := os.ReadFile("testdata/format1/entries")
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(text) {
		line = bytes.TrimSuffix(line, []byte("\n"))
		e, err := DecodeEntry(line)
		if err != nil {
			t.Errorf("%v\n%s", err, line)
			continue
		}
		again := inFormat1(t, e)
		if d := differs("entry", tree(t, line[1:]), tree(t, again[1:]), nil); d != "" || again[0] != line[0] {
			t.Errorf("%s: %s", e.Kind(), d)
		}
	}
}

// TestFirstSnapshot: a snapshot of the first release with every field of State set is decoded and
// encoded without a change.
func TestFirstSnapshot(t *testing.T) {
	released(t)
	data, err := os.ReadFile("testdata/format1/snapshot")
	if err != nil {
		t.Fatal(err)
	}
	sameSnapshot(t, "snapshot", data, func(data []byte) (core.State, error) { return DecodeSnapshot(data) }, nil)
}

// TestReleasedFiles: entries of every kind and a snapshot, with every field set, are decoded and
// encoded to the same bytes. Commit a4b27073 wrote those of level 14. Both formats hold the same
// values.
func TestReleasedFiles(t *testing.T) {
	released(t)
	const level14, level15 = "testdata/format1/level14/", "testdata/format2/"
	entries1, entries2, forwarded := lines(t, level14+"entries"), lines(t, level15+"entries"), lines(t, level14+"forwarded")
	for i := range entries1 {
		e1, e2 := sameEntry(t, entries1[i]), sameEntry(t, entries2[i])
		if !reflect.DeepEqual(e1, e2) {
			t.Errorf("format 1 has %+v\nformat 2 has %+v", e1, e2)
		}
		if got, err := EncodeCommand(e2.Command); err != nil || !bytes.Equal(got, forwarded[i]) {
			t.Errorf("forwarded as %s, %v\nwas %s", got, err, forwarded[i])
		}
		if got, err := DecodeCommand(forwarded[i]); err != nil || !reflect.DeepEqual(got, e2.Command) {
			t.Errorf("%s is read as %+v, %v", forwarded[i], got, err)
		}
	}
	for _, line := range entries2[len(entries1):] { // commands of level 15
		sameEntry(t, line)
	}
	s1, s2 := sameState(t, level14+"snapshot"), sameState(t, level15+"snapshot")
	if s1.Level = 15; !reflect.DeepEqual(s1, s2) {
		t.Errorf("format 1 has %+v\nformat 2 has %+v", s1, s2)
	}
}

func lines(t *testing.T, file string) [][]byte {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Split(bytes.TrimSuffix(text, []byte("\n")), []byte("\n"))
}

// sameState decodes a snapshot, and checks that it is encoded to the same bytes.
func sameState(t *testing.T, file string) core.State {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	s, err := DecodeSnapshot(data)
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	if again, err := EncodeSnapshot(s); err != nil || !bytes.Equal(again, data) {
		t.Errorf("%s: %v\nis  %q\nwas %q", file, err, again, data)
	}
	return s
}

// words are the fields with text for operators. Another version may use another text.
var words = []string{"Reason", "Answer", "Note", "Blocked", "Release", "Reading"}

// TestFirstLogs applies the logs that the first release wrote for its scenarios. Members of two
// versions apply the same log during an upgrade, so each log must lead to the State that the first
// release had.
func TestFirstLogs(t *testing.T) {
	released(t)
	files := unpack(t, "testdata/format1/scenarios.tar.gz")
	logs := 0
	for _, name := range slices.Sorted(maps.Keys(files)) {
		scenario, ok := strings.CutSuffix(name, ".log")
		if !ok {
			continue
		}
		logs++
		sameSnapshot(t, scenario, files[scenario+".snapshot"], func([]byte) (s core.State, err error) {
			for line := range bytes.Lines(files[name]) {
				e, err := DecodeEntry(bytes.TrimSuffix(line, []byte("\n")))
				if err != nil {
					return s, fmt.Errorf("%w\n%s", err, line)
				}
				if next, err := core.Apply(s, e); err == nil { // a refused entry changes nothing
					s = next
				}
			}
			return s, nil
		}, words)
	}
	if logs < 100 {
		t.Errorf("only %d logs", logs)
	}
}

// sameSnapshot compares the State that read returns with a snapshot of the first release.
func sameSnapshot(t *testing.T, name string, want []byte, read func([]byte) (core.State, error), free []string) {
	t.Helper()
	s, err := read(want)
	if err != nil {
		t.Errorf("%s: %v", name, err)
		return
	}
	got, err := encodeSnapshot(s, version1)
	if err != nil {
		t.Fatal(err)
	}
	if d := differs("State", tree(t, want[snapshotHeader:]), tree(t, got[snapshotHeader:]), free); d != "" {
		t.Errorf("%s: %s", name, d)
	}
}

func tree(t *testing.T, text []byte) (v any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		t.Fatal(err)
	}
	return v
}

// differs returns the first difference between two JSON values, or "". For the fields in free it
// only compares whether they are empty. A new field is a difference too, because the first release
// halts at it.
func differs(at string, want, got any, free []string) string {
	switch want := want.(type) {
	case map[string]any:
		got, ok := got.(map[string]any)
		if !ok {
			break
		}
		for _, key := range slices.Sorted(maps.Keys(got)) {
			if _, known := want[key]; !known {
				return fmt.Sprintf("%s.%s is new", at, key)
			}
		}
		for _, key := range slices.Sorted(maps.Keys(want)) {
			a, b := want[key], got[key]
			if slices.Contains(free, key) && (a == "") == (b == "") {
				continue
			}
			if d := differs(at+"."+key, a, b, free); d != "" {
				return d
			}
		}
		return ""
	case []any:
		got, ok := got.([]any)
		if !ok {
			break
		}
		if len(got) != len(want) {
			return fmt.Sprintf("%s had %d elements, has %d", at, len(want), len(got))
		}
		for i := range want {
			if d := differs(fmt.Sprintf("%s[%d]", at, i), want[i], got[i], free); d != "" {
				return d
			}
		}
		return ""
	}
	if reflect.DeepEqual(want, got) {
		return ""
	}
	return fmt.Sprintf("%s was %.200v, is %.200v", at, want, got)
}

func unpack(t *testing.T, file string) map[string][]byte {
	t.Helper()
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		if files[path.Base(h.Name)], err = io.ReadAll(r); err != nil {
			t.Fatal(err)
		}
	}
}

// TestTablesOfLevel15: the State that 092d305 wrote at level 13 leads to these tables. Members that
// apply the Finalize with different versions must get the same rows.
func TestTablesOfLevel15(t *testing.T) {
	released(t)
	got, err := core.Apply(sameState(t, "testdata/format1/level13/snapshot"), core.Entry{Command: core.Finalize{Level: 15}})
	if err != nil {
		t.Fatal(err)
	}
	b, _ := EncodeSnapshot(got)
	_ = os.WriteFile("testdata/format2/tables", b, 0o644) // GEN
	if want := sameState(t, "testdata/format2/tables"); !reflect.DeepEqual(got.Tables, want.Tables) || got.TablesVersion != want.TablesVersion {
		t.Errorf("is  %+v\nwas %+v", got.Tables, want.Tables)
	}
}

// sameEntry decodes an entry, and checks that it is encoded to the same bytes in its format.
func sameEntry(t *testing.T, data []byte) core.Entry {
	t.Helper()
	e, err := DecodeEntry(data)
	if err != nil {
		t.Fatalf("%v\n%s", err, data)
	}
	again, err := EncodeEntry(e)
	if version(data[0]) == version1 {
		again = inFormat1(t, e)
	}
	if err != nil || !bytes.Equal(again, data) {
		t.Errorf("%v\nis  %q\nwas %q", err, again, data)
	}
	return e
}

// inFormat1 encodes an entry as the releases below level 15 did.
func inFormat1(t testing.TB, e core.Entry) []byte {
	t.Helper()
	body, err := version1.encode(e.Command)
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(entry{format1.Kind(e.Kind()), e.At, e.Wall, e.By, body})
	if err != nil {
		t.Fatal(err)
	}
	return append([]byte{byte(version1)}, text...)
}

// inEachFormat returns an entry in format 1 and in format 2.
func inEachFormat(t testing.TB, e core.Entry) [][]byte {
	t.Helper()
	data, err := EncodeEntry(e)
	if err != nil {
		t.Fatal(err)
	}
	return [][]byte{inFormat1(t, e), data}
}
