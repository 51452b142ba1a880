package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/console/consoletest"
)

// daemonWithoutA reports three voters, of which a is away.
type daemonWithoutA struct{}

func (daemonWithoutA) Call(_ context.Context, _ string, _ any, _ func(json.RawMessage), answer any) error {
	return json.Unmarshal([]byte(`{"Facts": {"View": {"Self": "c", "Settled": true, "Voters": ["a", "b", "c"], "Nodes": {
		"a": {"Live": "suspect"}, "b": {"Live": "online", "Report": {}}, "c": {"Live": "online", "Report": {}}}}}}`), answer)
}

// TestDrainAsksAtTerminal: an operator has to confirm the drain of a node whose reboot would cost
// the quorum.
func TestDrainAsksAtTerminal(t *testing.T) {
	for typed, want := range map[string]error{"yes\n": nil, "\n": console.ErrNotConfirmed} {
		person, program := consoletest.OpenTerminal(t)
		if _, err := io.WriteString(person, typed); err != nil {
			t.Fatal(err)
		}
		c := &console.Console{In: program, Out: io.Discard, Err: io.Discard, Daemon: daemonWithoutA{}}
		if err := confirmQuorumRisk(t.Context(), c, "b"); !errors.Is(err, want) {
			t.Errorf("after %q: %v, want %v", typed, err, want)
		}
	}
}
