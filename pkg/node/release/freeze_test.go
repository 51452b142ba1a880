package release

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
)

// TestStopThawsFirst: the container's processes can't end while they wait for a frozen file system
// (I7).
func TestStopThawsFirst(t *testing.T) {
	for _, frozen := range []bool{true, false} {
		dir, w := t.TempDir(), newFakeHost()
		saveCleanMapperExit(t, dir)
		record := filepath.Join(Dir(dir, "one"), FrozenFile)
		if frozen {
			if err := os.WriteFile(record, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Test(t, func(t *testing.T) {
			if res := w.host().stop(t.Context(), dir, exampleRecord(), Options{}.withDefaults()); !res.Vacated {
				t.Errorf("not vacated: %q", res.Reasons)
			}
		})
		if thawed := slices.Index(w.log, "thaw"); thawed == 0 != frozen || thawed > 0 {
			t.Errorf("frozen %t: %q", frozen, w.log)
		}
		if _, err := os.Stat(record); err == nil {
			t.Error("the record is still there")
		}
	}
}
