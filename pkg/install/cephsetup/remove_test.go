package cephsetup

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// I6: a client of a machine that may be frozen stays on the blocklist.
func TestRemovalKeepsWhatMayStillWrite(t *testing.T) {
	now := time.Now()
	years := now.AddDate(9, 0, 0)
	layout := ceph.Layout{Settings: map[string]string{"mon_lease": "2.000000", "osd_heartbeat_grace": "15"}}
	r := removal{
		user: "keepone", images: []string{"rbd/one"}, settings: layout.AppliedSettings(),
		isHarmless: func(a netip.Addr) bool { return a.String() == "10.0.0.1" },
		blocklist: []ceph.BlocklistEntry{
			{Address: "10.0.0.1:0/11", Until: years},
			{Address: "10.0.0.1:0/12", Until: now.Add(time.Hour)},
			{Address: "10.0.0.2:0/13", Until: years},
			{Address: "nonsense", Until: years},
		},
	}
	script := r.text(now)
	commands := slices.DeleteFunc(strings.Split(script, "\n"), func(line string) bool { return line == "" || line[0] == '#' })
	want := []string{"set -e", "ceph osd blocklist rm '10.0.0.1:0/11'", "ceph config rm mon mon_lease", "ceph auth rm 'client.keepone'"}
	if !slices.Equal(commands, want) || !strings.Contains(script, "# ceph osd blocklist rm '10.0.0.2:0/13'\n") {
		t.Errorf("the script is:\n%s", script)
	}
}
