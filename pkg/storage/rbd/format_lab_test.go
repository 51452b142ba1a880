//go:build cgo && lab

package rbd

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

// TestFirstMetadata reads and raises metadata of the first release. docs/dev/formats.md describes how
// to change a format.
func TestFirstMetadata(t *testing.T) {
	v := freshImage(t)
	meta := func(args ...string) string {
		out, err := cluster.Run(t.Context(), "rbd", append([]string{"image-meta"}, args...)...)
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return strings.TrimSpace(string(out))
	}
	meta("set", v.Name(), "keepone.epoch", "7")
	c := control(t, "ha")
	if seen, err := c.Inspect(v); err != nil || seen.Epoch != 7 || Fit(v, seen, 7) != nil {
		t.Fatalf("inspect: %+v, %v", seen, err)
	}
	if carried, err := (world{v}).Control(t).RaiseEpoch(t.Context(), 8); carried > 8 || err != nil {
		t.Errorf("raise: %d, %v", carried, err)
	}
	if text := meta("get", v.Name(), "keepone.epoch"); text != "8" {
		t.Errorf("the first release would read %q", text)
	}
	meta("set", v.Name(), "keepone.making", "2026-01-02T03:04:05Z")
	seen, err := c.Inspect(v)
	if err != nil {
		t.Fatal(err)
	}
	wantCode(t, Fit(v, seen, 8), fault.CodeImageUnfinished)
}
