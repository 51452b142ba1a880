package console

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// slowDaemon sends a line after each of its pauses.
type slowDaemon []time.Duration

func (d slowDaemon) Call(_ context.Context, _ string, _ any, onLine func(json.RawMessage), _ any) error {
	for _, pause := range d {
		time.Sleep(pause)
		onLine(nil)
	}
	return nil
}

func TestSilenceIsShownAndErased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var screen strings.Builder
		c := &Console{Daemon: slowDaemon{1900 * time.Millisecond, 3200 * time.Millisecond}, errTerminal: &screen}
		if err := c.Await(t.Context(), "it", "", nil, func(json.RawMessage) { screen.WriteString("step\n") }, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		want := "step\n\r      4 s  waiting for it\r      5 s  waiting for it\r" + strings.Repeat(" ", 25) + "\rstep\n"
		if screen.String() != want {
			t.Errorf("got %q", screen.String())
		}
	})
}
