package volume

import (
	"errors"
	"testing"

	"github.com/keepone-ha/keepone/pkg/volume/rehearsal"
)

// TestParseBoot: a clone has booted when its systemd says so, also if a unit has failed.
func TestParseBoot(t *testing.T) {
	for out, want := range map[string]string{
		"running\n":                            "",
		"degraded\nthe command ended with 1\n": "",
		"maintenance\n":                        "its systemd is in emergency mode",
		"starting\nthe command ended with 1\n": rehearsal.ErrBooting.Error(),
		"initializing\n":                       rehearsal.ErrBooting.Error(),
		"Failed to connect to bus: No such file or directory\n": rehearsal.ErrBooting.Error(),
		"": rehearsal.ErrBooting.Error(),
	} {
		if got := errors.Join(parseBoot(out)); (got == nil) != (want == "") || got != nil && got.Error() != want {
			t.Errorf("%q: %v, want %q", out, got, want)
		}
	}
}
