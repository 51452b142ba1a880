package release

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestLostWriteBack: the kernel reports a lost write once, maybe to a write-back. A later stop does not
// count as vacated then (I8), also if the write-back belongs to an earlier run on the same volume, or ends
// while the stop is in progress.
func TestLostWriteBack(t *testing.T) {
	for name, c := range map[string]struct {
		epoch, run int
		during     string // the step of the stop
		vacated    bool
	}{
		"of an earlier run": {2, 0, "", false},
		"during the stop":   {2, 1, "unmount", false},
		"of another grant":  {1, 1, "", true},
	} {
		t.Run(name, func(t *testing.T) {
			dir, w := t.TempDir(), newFakeHost()
			saveCleanMapperExit(t, dir)
			lose := func() {
				if err := Mark(dir, "one", core.Epoch(c.epoch), c.run, MarkDirty, "write back: EIO"); err != nil {
					t.Fatal(err)
				}
			}
			if c.during == "" {
				lose()
			}
			w.after = func() {
				if c.during != "" && w.log[len(w.log)-1] == c.during {
					lose()
				}
			}
			if res := w.host().stop(t.Context(), dir, exampleRecord(), Options{}.withDefaults()); !res.Contained || res.Vacated != c.vacated {
				t.Errorf("contained %t, vacated %t: %q", res.Contained, res.Vacated, res.Reasons)
			}
		})
	}
}
