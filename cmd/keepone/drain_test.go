package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"testing"
)

// daemonWithoutA reports three voters, of which a is away.
type daemonWithoutA struct{}

func (daemonWithoutA) Call(_ context.Context, _ string, _ any, _ func(json.RawMessage), answer any) error {
	return json.Unmarshal([]byte(`{"Facts": {"View": {"Self": "c", "Settled": true, "Voters": ["a", "b", "c"], "Nodes": {
		"a": {"Live": "suspect"}, "b": {"Live": "online", "Report": {}}, "c": {"Live": "online", "Report": {}}}}}}`), answer)
}

// TestDrainAsksAtTerminal: an operator has to confirm the drain of a node whose reboot would cost the
// quorum.
func TestDrainAsksAtTerminal(t *testing.T) {
	for typed, want := range map[string]error{"yes\n": nil, "\n": errNotConfirmed} {
		person, program := openTerminal(t)
		if _, err := io.WriteString(person, typed); err != nil {
			t.Fatal(err)
		}
		c := &cli{stdio: stdio{in: program, out: io.Discard, err: io.Discard}, daemon: daemonWithoutA{}}
		if err := c.confirmQuorumRisk(t.Context(), "b"); !errors.Is(err, want) {
			t.Errorf("after %q: %v, want %v", typed, err, want)
		}
	}
}
