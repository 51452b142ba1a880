//go:build cgo

package rbd

import (
	"encoding/json"
	"strings"
	"testing"
)

// TestPoolStates: the lines are those of `ceph osd dump` of Ceph 16.
func TestPoolStates(t *testing.T) {
	const dump = `{"epoch":42,"flags":"FLAGSsortbitwise,recovery_deletes,purged_snapdirs,pglog_hardlimit","pools":[
		{"pool":1,"pool_name":"rbd","flags":8193,"flags_names":"hashpspool,selfmanaged_snaps"},
		{"pool":2,"pool_name":"data","flags":1027,"flags_names":"hashpspool,full,full_quota"}]}`
	for flags, want := range map[string]struct{ paused, rbd, data bool }{
		"": {false, false, true}, "full,": {false, true, true}, "pauserd,pausewr,": {true, false, true},
	} {
		var s poolStates
		if err := json.Unmarshal([]byte(strings.Replace(dump, "FLAGS", flags, 1)), &s); err != nil {
			t.Fatal(err)
		}
		if s.paused() != want.paused || s.full("rbd") != want.rbd || s.full("data") != want.data {
			t.Errorf("%q: paused %t, rbd full %t, data full %t", flags, s.paused(), s.full("rbd"), s.full("data"))
		}
	}
}

// TestReadsFromReplicas: Ceph has two options for reads from replicas. Only newer versions know the
// second.
func TestReadsFromReplicas(t *testing.T) {
	for _, name := range []string{"rbd_read_from_replica_policy", "rados_replica_read_policy"} {
		for value, fine := range map[string]bool{"default": true, "balance": false, "localize": false} {
			c := Conn{settings: map[string]string{name: value}}
			if err := refuseUnsafe([]place{{"this client", c.setting}}); (err == nil) != fine {
				t.Errorf("%s = %s: %v", name, value, err)
			}
		}
	}
}
