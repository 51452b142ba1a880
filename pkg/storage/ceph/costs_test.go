package ceph

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// knownGroups implements Groups.
type knownGroups struct {
	inactive, atRisk, unknown []Group
	openError                 error
}

func (k knownGroups) InactiveGroups() ([]Group, error) { return k.inactive, nil }

func (k knownGroups) GroupsAtRisk([]string) (atRisk, unknown []Group, err error) {
	return k.atRisk, k.unknown, nil
}

func (k knownGroups) PoolsOf(core.VolumeSpec) ([]string, error) {
	return []string{"parents"}, k.openError
}

func TestOnlyPoolsInUseMakeOSDsNeeded(t *testing.T) {
	forImages := map[string]any{"rbd": nil}
	machine := MachineOSDs{Up: []string{"1"}, Down: []string{"2"}, Pools: []MappedPool{
		{ID: 1, Name: "one"},
		{ID: 2, Name: "keepone"},
		{ID: 3, Name: "parents"},
		{ID: 11, Name: "scratch", Applications: forImages},
		{ID: 12, Name: "buckets", Type: erasureCoded},
		{ID: 13, Name: "data", Type: erasureCoded, Applications: forImages},
	}}
	own := &storage.Data{Pools: []string{"one"}, Volumes: []core.VolumeSpec{{Pool: "keepone", Image: "one"}}}
	blocks := errors.New("timeout")
	for name, c := range map[string]struct {
		groups knownGroups
		only   *storage.Data
		want   string // in the reason or the error
	}{
		"all is well":                   {knownGroups{}, own, ""},
		"other pools are down":          {knownGroups{inactive: []Group{"11.0", "12.1f", "13.0"}}, own, ""},
		"a datastore is down":           {knownGroups{inactive: []Group{"11.0", "1.7"}}, own, "pool one are unavailable while osd.2 there is down"},
		"a volume is down":              {knownGroups{inactive: []Group{"2.0"}, openError: blocks}, own, "pool keepone are"},
		"its parent is down":            {knownGroups{inactive: []Group{"3.0"}}, own, "pool parents are"},
		"its pools are not known":       {knownGroups{inactive: []Group{"11.0"}, openError: blocks}, own, "timeout"},
		"other pools would stop":        {knownGroups{atRisk: []Group{"11.0", "12.0"}}, own, ""},
		"a datastore would stop":        {knownGroups{atRisk: []Group{"1.0"}}, own, "pool one would become unavailable without osd.1 there"},
		"a data pool would stop":        {knownGroups{atRisk: []Group{"13.0"}}, own, "pool data would"},
		"another pool is unknown":       {knownGroups{unknown: []Group{"11.0"}}, own, ""},
		"a datastore is unknown":        {knownGroups{unknown: []Group{"1.0"}}, own, "pool one is unknown"},
		"planned work spares all pools": {knownGroups{atRisk: []Group{"11.0"}}, nil, "pool scratch would"},
	} {
		cost, err := machine.Cost(c.groups, storage.Costs{IncludeDown: true, Only: c.only})
		got := cost.Reason
		if err != nil {
			got = err.Error()
		}
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestCountInactiveGroups(t *testing.T) {
	const status = `{"pgmap": {"pgs_by_state": [
		{"state_name": "active+undersized+degraded", "count": 1},
		{"state_name": "undersized+peered", "count": 2},
		{"state_name": "stale+active+clean", "count": 4},
		{"state_name": "activating", "count": 8}]}}`
	if got, err := CountInactiveGroups([]byte(status)); got != 14 || err != nil {
		t.Errorf("got %d, %v, want 14", got, err)
	}
	for _, unusable := range []string{"", "{}", status[:40]} {
		if _, err := CountInactiveGroups([]byte(unusable)); err == nil {
			t.Errorf("%q is accepted", unusable)
		}
	}
}

func TestParseInactiveGroups(t *testing.T) {
	const dump = `{"pg_ready": true, "pg_stats": [
		{"pgid": "1.0", "state": "active+undersized"}, {"pgid": "2.1f", "state": "stale+active+clean"}, {"pgid": "2.2", "state": "unknown"}]}`
	if got, err := ParseInactiveGroups([]byte(dump)); fmt.Sprint(got, err) != "[2.1f 2.2] <nil>" {
		t.Errorf("got %v, %v", got, err)
	}
	for _, unusable := range []string{"", `{"pg_ready": false}`, dump[:40]} {
		if _, err := ParseInactiveGroups([]byte(unusable)); err == nil {
			t.Errorf("%q is accepted", unusable)
		}
	}
}

func TestParseGroupsAtRisk(t *testing.T) {
	const refusal = `{"ok_to_stop": false, "ok_become_degraded": ["1.0"], "bad_become_inactive": ["2.0"], "bad_already_inactive": ["2.1"], "unknown_pgs": ["3.0"]}`
	if atRisk, unknown, err := ParseGroupsAtRisk([]byte(refusal)); fmt.Sprint(atRisk, unknown, err) != "[2.0 2.1] [3.0] <nil>" {
		t.Errorf("got %v, %v, %v", atRisk, unknown, err)
	}
	for _, unusable := range []string{"", `{"ok_to_stop": false}`} {
		if _, _, err := ParseGroupsAtRisk([]byte(unusable)); err == nil {
			t.Errorf("%q is accepted", unusable)
		}
	}
}
