package controller

import (
	"reflect"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node"
)

// TestFirstMemory reads a file of the first release's agent. docs/dev/formats.md explains how a format
// may change.
func TestFirstMemory(t *testing.T) {
	var w agentState
	known, err := node.Open("testdata/format1", "").Recall("controller", &w)
	want := agentState{
		Services: []core.ServiceName{"one", "two"}, Lost: time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC),
		Gone: []core.ServiceName{"two"}, Owed: true,
	}
	if !known || err != nil || !reflect.DeepEqual(w, want) {
		t.Errorf("%v, %v, %+v", known, err, w)
	}
}
