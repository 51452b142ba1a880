package report

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// TestOperations: status shows who has requested what runs on a service, and leaves out the parts of an operation.
func TestOperations(t *testing.T) {
	at := time.Date(2026, 1, 1, 3, 0, 0, 0, time.UTC)
	now := core.Time(time.Hour)
	running := func(kind core.OperationKind, by string) core.Operation {
		return core.Operation{Kind: kind, Service: "one", Node: "n3", By: by, Token: string(kind), Began: now - core.Time(10*time.Minute), Renewed: now}
	}
	s := status.NewStatus(api.Snapshot{
		State: core.State{
			Now: now, Spec: core.Spec{Cluster: "garage", Services: []core.ServiceSpec{{Name: "one"}}}, Nodes: map[core.NodeName]core.Node{"n3": {}},
			Services:   map[core.ServiceName]core.Service{"one": {Name: "one"}},
			Operations: []core.Operation{running(core.OperationBackup, "root on n1"), running(core.OperationSnapshot, "")},
			History:    []core.Event{{At: now, Wall: at}},
		},
		Facts: api.Facts{At: at, Now: now},
	}, nil)
	var text strings.Builder
	if err := StatusText(&text, s, terminal.Style{Now: at}); err != nil {
		t.Fatal(err)
	}
	if want := "Running: backup of one on n3, requested by root on n1, for 10 min"; len(s.Operations) != 1 || !strings.Contains(text.String(), want) {
		t.Errorf("%+v: %s", s.Operations, text.String())
	}
}
