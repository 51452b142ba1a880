// Package agenttest contains the tests that the real parts of an agent and their fakes must pass. The most
// important: when a service counts as contained and when as vacated, because that ends a grant (I3).
package agenttest

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/agent"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// World is a node with a running service.
type World struct {
	agent.Node
	Service core.ServiceName
	Crash   func() // kills the volume's mapper, with writes in progress
}

// graceful is the time for a container to shut down.
const graceful = time.Second

// Run tests the nodes that fresh returns.
func Run(t *testing.T, fresh func(t *testing.T) World) {
	for name, test := range map[string]func(*testing.T, World){
		"stop vacates":                       stopVacates,
		"stop of the container keeps volume": containerAlone,
		"a lost mapper is never vacated":     neverVacated,
		"no state without a record":          neverRan,
	} {
		t.Run(name, func(t *testing.T) { test(t, fresh(t)) })
	}
}

// wantState checks the state of the service and returns its record.
func (w World) wantState(t *testing.T, facts release.Facts, stopped bool) release.Record {
	t.Helper()
	here, err := w.Inspect(w.Service)
	isExpected := here.Record != nil && here.Facts == facts && here.Stopped == stopped
	if err != nil || !isExpected {
		t.Fatalf("here is %+v, %v; want %+v, buried %v", here, err, facts, stopped)
	}
	return *here.Record
}

var all = release.Facts{InitAlive: true, HasProcesses: true, Mounted: true, MapperAlive: true, MapperHasProcesses: true}

// running returns the record of the running service, and a channel that is closed when it exits.
func (w World) running(t *testing.T) (release.Record, <-chan struct{}) {
	t.Helper()
	r := w.wantState(t, all, false)
	exited, err := w.Exited(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-exited:
		t.Fatal("what runs has exited")
	default:
	}
	return r, exited
}

func wantExit(t *testing.T, exited <-chan struct{}) {
	t.Helper()
	select {
	case <-exited:
	case <-time.After(5 * time.Second):
		t.Error("the end of the container was not reported")
	}
}

func stopVacates(t *testing.T, w World) {
	r, exited := w.running(t)
	if result := w.Stop(t.Context(), r, graceful); !result.Contained || !result.Vacated {
		t.Fatalf("stop: %+v", result)
	}
	wantExit(t, exited)
	r = w.wantState(t, release.Facts{}, true)
	if !r.Marks.Contained || !r.Marks.Vacated {
		t.Errorf("marks %+v", r.Marks)
	}
}

// containerAlone: after a restart in place the service is contained, and not vacated while its
// volume is mapped.
func containerAlone(t *testing.T, w World) {
	r, exited := w.running(t)
	if result := w.StopContainer(t.Context(), r, graceful); !result.Contained || result.Vacated {
		t.Fatalf("stop container: %+v", result)
	}
	wantExit(t, exited)
	r = w.wantState(t, release.Facts{Mounted: true, MapperAlive: true, MapperHasProcesses: true}, true)
	if !r.Marks.Contained || r.Marks.Vacated {
		t.Errorf("marks %+v", r.Marks)
	}
	if result := w.Stop(t.Context(), r, graceful); !result.Vacated {
		t.Errorf("stop after it: %+v", result)
	}
}

// neverVacated: a service that may have lost a write is contained, and no later stop reports it as
// vacated (I8).
func neverVacated(t *testing.T, w World) {
	r, exited := w.running(t)
	w.Crash()
	for range 2 {
		if result := w.Stop(t.Context(), r, graceful); !result.Contained || result.Vacated || len(result.Reasons) == 0 {
			t.Errorf("stop: %+v", result)
		}
		wantExit(t, exited)
		here, err := w.Inspect(w.Service)
		if err != nil || here.Record == nil {
			t.Fatalf("here is %+v, %v", here, err)
		}
		isOnlyContained := here.Stopped && here.Record.Marks.Contained && !here.Record.Marks.Vacated
		if !isOnlyContained || here.Facts.InitAlive || here.Facts.HasProcesses {
			t.Fatalf("here is %+v", here)
		}
		r = *here.Record
	}
}

func neverRan(t *testing.T, w World) {
	here, err := w.Inspect("another")
	hasTraces := here.Record != nil || here.Facts != (release.Facts{}) || here.Stopped
	if err != nil || hasTraces {
		t.Errorf("here is %+v, %v", here, err)
	}
}
