package agent

import (
	"context"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestBusyUnitStillWorks(t *testing.T) {
	for text, want := range map[string]Unit{
		"":                               {},
		"mariadb.service":                {Name: "mariadb.service"},
		"mariadb.service" + StoppingUnit: {Name: "mariadb.service", Stopping: true},
	} {
		a := New(Config{BusyUnit: func(context.Context, core.ServiceName) string { return text }})
		if got := a.cfg.PendingUnit(t.Context(), one); got != want {
			t.Errorf("%q: got %+v, want %+v", text, got, want)
		}
	}
	if New(Config{}).cfg.PendingUnit != nil {
		t.Error("an agent without a source of units has one")
	}
}
