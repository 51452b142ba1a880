package probe

import (
	"context"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestOnlyAStoppedUnitIsWork(t *testing.T) {
	for output, want := range map[string]core.WorkKind{
		"Result=success\nActiveState=inactive\nInactiveExitTimestampMonotonic=5\nJob=\n":   core.WorkStoppedUnit,
		"Result=success\nActiveState=inactive\nInactiveExitTimestampMonotonic=0\nJob=\n":   "", // never started
		"Result=success\nActiveState=inactive\nInactiveExitTimestampMonotonic=5\nJob=71\n": "", // waits for its database
		"Result=signal\nActiveState=failed\nInactiveExitTimestampMonotonic=5\nJob=\n":      "",
		"Result=success\nActiveState=active\nInactiveExitTimestampMonotonic=5\nJob=\n":     "",
		"": "",
	} {
		p := Prober{exec: func(context.Context, core.ServiceName, []string) (int, string, error) { return 0, output, nil }}
		if got := p.FindWork(t.Context(), "one"); got.Kind != want {
			t.Errorf("%q: got %+v, want %q", output, got, want)
		}
	}
}
