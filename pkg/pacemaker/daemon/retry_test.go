package daemon

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/setup"
)

// failingForever is a Pacemaker whose status never changes.
type failingForever struct {
	status   crm.Status
	began    time.Time
	cleanups []int // seconds
	enabled  []string
}

func (f *failingForever) ReadStatus(context.Context) (crm.Status, error) { return f.status, nil }

func (f *failingForever) Cleanup(context.Context, string) error {
	f.cleanups = append(f.cleanups, int(time.Since(f.began).Seconds()))
	return nil
}

func (f *failingForever) WithdrawStop(_ context.Context, resource string) error {
	f.enabled = append(f.enabled, resource)
	return nil
}

func TestInterruptedRestartIsFinished(t *testing.T) {
	for name, c := range map[string]struct {
		resource crm.Resource
		want     []string
	}{
		"a container":      {crm.Resource{ID: "container-one", TargetRole: crm.TemporaryRole}, []string{"container-one"}},
		"a volume":         {crm.Resource{ID: setup.Volume("one"), TargetRole: crm.TemporaryRole}, []string{setup.VolumeClone("one")}},
		"still stopping":   {resource: crm.Resource{ID: "container-one", TargetRole: crm.TemporaryRole, Nodes: []string{"b"}}},
		"`service stop`":   {resource: crm.Resource{ID: "container-one", TargetRole: crm.ProvisionalRole}},
		"an administrator": {resource: crm.Resource{ID: "container-one", TargetRole: "Stopped"}},
		"another service":  {resource: crm.Resource{ID: "container-two", TargetRole: crm.TemporaryRole}},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newCommitted(t)
			cluster.state.Spec.Manager = core.ManagerPacemaker
			tools := &failingForever{status: crm.Status{Quorate: true, Resources: []crm.Resource{c.resource}}}
			ctx, cancel := context.WithTimeout(t.Context(), 2*firstRetry)
			defer cancel()
			Retries{Replica: cluster, Tools: tools, Log: slog.New(slog.DiscardHandler)}.Lead(ctx)
			if !slices.Equal(tools.enabled, c.want) {
				t.Errorf("%s: enabled %q", name, tools.enabled)
			}
		})
	}
}

func TestServiceThatPacemakerHasGivenUpIsTriedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*crm.Status, *core.State)
		want   []int
	}{
		"given up":             {func(*crm.Status, *core.State) {}, []int{25, 65, 145, 305, 605, 905}},
		"running":              {change: func(_ *crm.Status, s *core.State) { s.Services["one"].Grant.Phase = core.PhaseRunning }},
		"starting":             {change: func(s *crm.Status, _ *core.State) { s.Resources[0].Pending = "Starting" }},
		"its stop has failed":  {change: func(s *crm.Status, _ *core.State) { s.Resources[0].Failed = true }},
		"disabled":             {change: func(s *crm.Status, _ *core.State) { s.Resources[0].TargetRole = "Stopped" }},
		"unmanaged":            {change: func(s *crm.Status, _ *core.State) { s.Resources[0].Managed = false }},
		"a fence is pending":   {change: func(s *crm.Status, _ *core.State) { s.Nodes = []crm.Node{{Name: "b", Unclean: true}} }},
		"another has failures": {change: func(s *crm.Status, _ *core.State) { s.Failures[0].Operation = "container-one2_start_0" }},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newCommitted(t)
			cluster.state.Spec.Manager = core.ManagerPacemaker
			tools := &failingForever{began: time.Now(), status: crm.Status{
				Quorate:   true,
				Resources: []crm.Resource{{ID: "container-one", Role: "Stopped", Managed: true}},
				Failures:  []crm.Failure{{Operation: "container-one_start_0", Node: "b"}},
			}}
			c.change(&tools.status, &cluster.state)
			ctx, cancel := context.WithTimeout(t.Context(), 16*time.Minute)
			defer cancel()
			Retries{Replica: cluster, Tools: tools, Log: slog.New(slog.DiscardHandler)}.Lead(ctx)
			if !slices.Equal(tools.cleanups, c.want) {
				t.Errorf("%s: cleaned up at %v, want %v", name, tools.cleanups, c.want)
			}
		})
	}
}
