package opennebula

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

func TestStatusNamesStoppedVMsThatCannotStart(t *testing.T) {
	waits := []Wait{{Reason: "n3 is off", VMs: []int{7}, Names: []string{"db"}}}
	for name, c := range map[string]struct {
		row       Stopped
		isStopped bool
		want      string
	}{
		"none is left":             {Stopped{}, true, ""},
		"they start":               {Stopped{VMs: []int{4, 7}, Due: 1}, false, ""},
		"they are not due":         {Stopped{VMs: []int{4, 7}}, false, "keepone has shut down 2 VMs"},
		"one waits":                {Stopped{VMs: []int{4, 7}, Due: 1, Waits: waits}, false, "VM db: n3 is off"},
		"the front-end is stopped": {Stopped{VMs: []int{7}, Due: 1}, true, "1 VM that keepone has shut down can't start"},
	} {
		value, _ := json.Marshal(c.row)
		state := core.State{
			Level: core.Level, Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one"}}},
			Services: map[core.ServiceName]core.Service{"one": {Name: "one", Stopped: c.isStopped}},
			Tables:   map[core.TableName]map[string]core.Row{StoppedVMs.Name: {"one": {Value: string(value)}}},
		}
		got := ""
		for _, p := range status.NewStatus(api.Snapshot{State: state}, []status.Feature{Status}).Problems {
			if p.Kind.ID == "stopped-vms" {
				got += p.Text
			}
		}
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
