package ceph

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestRecovery(t *testing.T) {
	defaults := survey(t, "three-hosts", "rbd")
	tuned := survey(t, "three-hosts", "rbd")
	tuned.Layout.Settings[proposeInterval], tuned.Layout.Settings[heartbeatGrace] = "0.25", "10"
	monitorOnly := survey(t, "three-hosts", "rbd")
	monitorOnly.Layout.OSDs = slices.DeleteFunc(monitorOnly.Layout.OSDs, func(o OSD) bool { return o.Host == "n1" })
	byName := []core.NodeSpec{{Name: "n1"}}
	for name, c := range map[string]struct {
		s             Survey
		node          core.NodeSpec
		alone, helped time.Duration
		lost, never   string
	}{
		"defaults":               {defaults, nodes()[0], 30 * time.Second, 800 * time.Millisecond, "mon.n1 osd.0 osd.3", ""},
		"recommended settings":   {tuned, nodes()[0], 20 * time.Second, 800 * time.Millisecond, "mon.n1 osd.0 osd.3", ""},
		"found by its host name": {survey(t, "three-hosts", "rbd"), byName[0], 30 * time.Second, 800 * time.Millisecond, "mon.n1 osd.0 osd.3", ""},
		"may not run `osd down`": {without(defaults), nodes()[0], 30 * time.Second, 0, "mon.n1 osd.0 osd.3", ""},
		"only a monitor":         {without(monitorOnly), nodes()[0], 12 * time.Second, 600 * time.Millisecond, "mon.n1", ""},
		"no monitor and no OSD":  {defaults, nodes()[3], 0, 0, "", ""},
		"two monitors and hosts": {survey(t, "two-hosts", "rbd"), nodes()[0], 900 * time.Second, 800 * time.Millisecond, "mon.n1 osd.0", "no quorum"},
		"already down when lost": {degraded(survey(t, "three-hosts", "rbd")), nodes()[2], 0, 0, "", ""},
		"a pool without a copy":  {survey(t, "three-hosts", "loose"), nodes()[0], 30 * time.Second, 800 * time.Millisecond, "mon.n1 osd.0 osd.3", "pool loose"},
	} {
		r := c.s.Recovery(c.node)
		if r.Alone != c.alone || r.Helped != c.helped || strings.Join(r.Lost, " ") != c.lost || !strings.Contains(r.Never, c.never) || (r.Never == "") != (c.never == "") {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestRecoveryWithoutAProof(t *testing.T) {
	defaults := survey(t, "three-hosts", "rbd")
	if r := defaults.Recovery(nodes()[0]); r.Unproven <= r.Helped || r.ReadLease != 16*time.Second {
		t.Errorf("%+v", r)
	}
	if r := without(defaults).Recovery(nodes()[0]); r.Unproven != 0 {
		t.Errorf("without the permission for `osd down`: %+v", r)
	}
}
