package console

import (
	"bytes"
	"context"
	"encoding/json"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
)

// checkingDaemon has checked one node when it answers.
type checkingDaemon struct{}

func (checkingDaemon) Call(_ context.Context, _ string, _ any, onLine func(json.RawMessage), _ any) error {
	onLine(json.RawMessage(`{"After": 310000000, "Text": "n1 is checked"}`))
	return nil
}

// TestChecksInProgress: only a terminal shows which checks have ended. Scripts get the result
// alone.
func TestChecksInProgress(t *testing.T) {
	for width, want := range map[int]string{80: "   0.31 s  n1 is checked\n", 0: ""} {
		var shown bytes.Buffer
		c := &Console{Err: &shown, Daemon: checkingDaemon{}, errWidth: width}
		if err := c.QueryAllNodes(t.Context(), api.MethodDoctor, nil); err != nil || shown.String() != want {
			t.Errorf("width %d: %q, %v", width, shown.String(), err)
		}
	}
}
