package krbd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

// TestGrown waits for a mapping that gets its new size late.
func TestGrown(t *testing.T) { synctest.Test(t, testGrown) }

func testGrown(t *testing.T) {
	k, _ := mapped(t, "")
	file := filepath.Join(k.sys, "class/block/rbd3/size")
	set := func(sectors string) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(sectors), 0o600)); err != nil {
			t.Error(err)
		}
	}
	set("2048\n")
	short, cancel := context.WithTimeout(t.Context(), 2*growPause+growPause/2) // between two polls
	defer cancel()
	if failure, ok := errors.AsType[*fault.Failure](k.grown(short, "/dev/rbd3", 2<<20)); !ok || failure.Code != fault.CodeUnknown {
		t.Errorf("a mapping with its old size: %v", failure)
	}
	if text, _ := os.ReadFile(k.of("/dev/rbd3", "refresh")); string(text) != "1" {
		t.Errorf("its header was not read again: %q", text)
	}
	time.AfterFunc(growPause/2, func() { set("4096\n") })
	if err := k.grown(t.Context(), "/dev/rbd3", 2<<20); err != nil {
		t.Error(err)
	}
}
