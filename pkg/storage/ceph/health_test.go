package ceph

import (
	"strings"
	"testing"
)

func TestUnwell(t *testing.T) {
	const allUp = `{"osds":[{"osd":0,"up":1,"in":1},{"osd":1,"up":0,"in":0}]}`
	status := func(state string) string {
		return `{"mgrmap":{"available":true},"pgmap":{"pgs_by_state":[{"state_name":"` + state + `","count":3}]}}`
	}
	for _, c := range []struct{ status, dump, want string }{
		{status("active+clean"), allUp, ""},
		{status("active+remapped+backfilling"), allUp, ""},
		{status("active+undersized+degraded"), allUp, "without all of their copies"},
		{status("unknown"), allUp, "without all of their copies"},
		{status("active+clean"), `{"osds":[{"osd":4,"up":0,"in":1}]}`, "osd.4 is down"},
	} {
		h, err := ParseHealth([]byte(c.status), []byte(c.dump), Layout{}, nil)
		if got := h.Unwell(); err != nil || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s %s: %q, %v", c.status, c.dump, got, err)
		}
	}
}

func TestHealthListsTheChecksThatAreNotMuted(t *testing.T) {
	const status = `{"health":{"status":"HEALTH_WARN","checks":{
		"OSD_DOWN":{"severity":"HEALTH_WARN","summary":{"message":"1 osds down","count":1},"muted":false},
		"MON_DISK_LOW":{"severity":"HEALTH_WARN","summary":{"message":"mon a is low on available space","count":1},"muted":true}}}}`
	h, err := ParseHealth([]byte(status), []byte(`{"osds":[]}`), Layout{}, nil)
	if err != nil || h.Status != "HEALTH_WARN" || strings.Join(h.Checks, "; ") != "1 osds down" {
		t.Errorf("%+v, %v", h, err)
	}
}
