package rbd

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node"
)

// TestFirstMemory reads what the first release's agent saved. docs/dev/formats.md describes how to
// change a format.
func TestFirstMemory(t *testing.T) {
	var p memberState
	known, err := node.Open("testdata/format1", "").Recall("rbd-one", &p)
	if want := (memberState{Score: 1000, Owed: true}); !known || err != nil || p != want {
		t.Errorf("%v, %v, %+v", known, err, p)
	}
}
