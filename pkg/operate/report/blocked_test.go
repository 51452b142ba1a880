package report

import (
	"strings"
	"testing"
)

// TestAfterBlocked: a new cluster has no image yet, and the operator has to know the command.
func TestAfterBlocked(t *testing.T) {
	for reason, want := range map[string]string{
		`no node can take it: n1: pool rbd has no image "one": if there never was one, make it`: "keepone volume create one",
		"the pool is full": "fix the cause",
	} {
		if got := afterBlocked(Service{Name: "one", Reason: reason}); !strings.Contains(got[0], want) {
			t.Errorf("%s: %q", reason, got)
		}
	}
}
