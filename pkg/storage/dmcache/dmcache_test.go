package dmcache

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestFake(t *testing.T) { testTable(t, newFake) }

func TestTable(t *testing.T) {
	c := cacheOn(newFake(t), 1, 20<<30)
	want := "0 2097152 cache /dev/ssd/keepone-one-meta /dev/ssd/keepone-one-data /dev/rbd0 128 2 metadata2 writethrough smq 2 migration_threshold 2048"
	if got := c.cacheTable(2097152, "/dev/rbd0"); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for size, block := range map[uint64]uint64{64 << 20: 64 << 10, 64 << 30: 64 << 10, 65 << 30: 128 << 10, 1 << 40: 1 << 20} {
		if got := blockSize(size); got != block {
			t.Errorf("%d bytes in blocks of %d, want %d", size, got, block)
		}
	}
}

// TestFullPoolWaits: a request that waits for space in a pool fails after a minute, but the volume
// must wait longer. Each path adds a minute.
func TestFullPoolWaits(t *testing.T) {
	for _, cached := range []bool{false, true} {
		w := newFake(t).(*fake)
		c := cacheOn(w, 1, small)
		activate := c.ActivateUncached
		if cached {
			activate = c.Activate
			if err := c.Prepare(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := activate(t.Context(), w.Image()); err != nil {
			t.Fatal(err)
		}
		if ways := strings.Count(w.devices[c.Name], " round-robin 0 1 0 "+w.Image()); ways < 60 {
			t.Errorf("with a cache %t: it ends after %d min", cached, ways)
		}
	}
}

// TestMayBeOpen: an unknown state counts as closed only for an inactive volume (I6).
func TestMayBeOpen(t *testing.T) {
	for v, want := range map[lv]bool{
		{Active: "1", Open: "0"}:   false,
		{Active: "0", Open: "-1"}:  false,
		{Active: "1", Open: "1"}:   true,
		{Active: "0", Open: "1"}:   true,
		{Active: "1", Open: "-1"}:  true,
		{Active: "-1", Open: "-1"}: true,
		{}:                         true,
	} {
		if got := v.mayBeOpen(); got != want {
			t.Errorf("active %q, open %q: got %t", v.Active, v.Open, got)
		}
	}
}

// The lines are from Linux 6.1.
func TestParseStatus(t *testing.T) {
	const (
		well   = "0 2097152 cache 8 13/2048 128 1221/2048 4655 1667 30 1284 0 1221 0 2 metadata2 writethrough 2 migration_threshold 2048 smq 0 rw - "
		over   = "0 2097152 multipath 2 0 0 0 2 1 A 0 1 0 253:2 A 0 E 0 1 0 254:32 A 0 "
		passed = "0 2097152 multipath 2 0 0 0 2 2 E 0 1 0 253:2 F 1 A 0 1 0 254:32 A 0 "
	)
	s, err := parseStatus(over, well)
	if err != nil || s != (Status{BlockSize: 64 << 10, Used: 1221, Blocks: 2048, ReadHits: 4655, ReadMisses: 1667, WriteHits: 30, WriteMisses: 1284}) {
		t.Errorf("%+v, %v", s, err)
	}
	for _, c := range []struct{ over, cache, problem string }{
		{passed, "0 2097152 cache Error", "used without it"},
		{passed, well, "used without it"},
		{over, "0 2097152 cache Fail", "its disk has failed"},
		{over, strings.Replace(well, " rw ", " ro ", 1), "nothing new is cached"},
	} {
		if s, err := parseStatus(c.over, c.cache); err != nil || !strings.Contains(s.Problem, c.problem) {
			t.Errorf("%s\n%s\n%+v, %v", c.over, c.cache, s, err)
		}
	}
	for _, bad := range [][2]string{{"", well}, {well, well}, {over, ""}, {over, over}, {over, "0 1 cache 8 13/2048"}, {"0 1 multipath 2", well}} {
		if s, err := parseStatus(bad[0], bad[1]); err == nil {
			t.Errorf("%q passed: %+v", bad, s)
		}
	}
}

// TestHasActivePath: a volume works as long as one of its paths does. The lines are from Linux 6.1.
func TestHasActivePath(t *testing.T) {
	t.Parallel()
	for status, want := range map[string]bool{
		"0 2097152 multipath 2 0 0 0 2 1 A 0 1 0 253:2 A 0 E 0 1 0 254:32 A 0 ": true,
		"0 2097152 multipath 2 0 0 0 2 2 E 0 1 0 253:2 F 1 A 0 1 0 254:32 A 0 ": true,
		"0 2097152 multipath 2 0 0 0 2 2 E 0 1 0 253:2 F 1 A 0 1 0 254:32 F 1 ": false,
		"": false,
	} {
		if got := hasActivePath(status); got != want {
			t.Errorf("%q: %t", status, got)
		}
	}
}

func FuzzParseStatus(f *testing.F) {
	f.Add("0 1 multipath 1:1 A", "0 1 cache 8 13/2048 128 1221/2048 4655 1667 30 1284 0 1221 0 2")
	f.Fuzz(func(_ *testing.T, over, cache string) { _, _ = parseStatus(over, cache) })
}

// CheckKernel loads every module that an activation needs, and fails if one is missing.
func TestCheckKernel(t *testing.T) {
	for _, missing := range []string{"", "rbd", "dm-multipath", "dm-round-robin"} {
		err := CheckKernel(t.Context(), func(_ context.Context, argv ...string) ([]byte, error) {
			if argv[0] == "modprobe" && missing != "" && slices.Contains(argv, missing) {
				return nil, errors.New("module " + missing + " not found")
			}
			return nil, nil
		})
		if (err == nil) != (missing == "") || err != nil && !strings.Contains(err.Error(), missing) {
			t.Errorf("without module %q: %v", missing, err)
		}
	}
}
