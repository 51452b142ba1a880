//go:build cgo

package rbd

import (
	"reflect"
	"testing"
)

// TestParseMonitors: the answer is that of `ceph quorum_status` of Ceph 16, with the members that count here.
func TestParseMonitors(t *testing.T) {
	const answer = `{"election_epoch":16,"quorum":[0,1],"quorum_names":["a","b"],"quorum_leader_name":"a","monmap":{"epoch":3,"mons":[
		{"rank":0,"name":"a","public_addrs":{"addrvec":[{"type":"v2","addr":"10.77.0.254:3300","nonce":0},{"type":"v1","addr":"10.77.0.254:6789","nonce":0}]}},
		{"rank":1,"name":"b","public_addrs":{"addrvec":[{"type":"v2","addr":"[fd77::2]:3300","nonce":0}]}},
		{"rank":2,"name":"c","public_addrs":{"addrvec":[{"type":"v2","addr":"10.77.0.252:3300","nonce":0},{"type":"v1","addr":"10.77.0.252:6789","nonce":0}]}}]}}`
	want := []string{"[v2:10.77.0.254:3300,v1:10.77.0.254:6789]", "[v2:[fd77::2]:3300]", "[v2:10.77.0.252:3300,v1:10.77.0.252:6789]"}
	if all, quorum, err := parseMonitors([]byte(answer)); err != nil || !reflect.DeepEqual(all, want) || !reflect.DeepEqual(quorum, want[:2]) {
		t.Errorf("%q, %q, %v, expected %q and the first two in quorum", all, quorum, err, want)
	}
	if all, _, err := parseMonitors([]byte("none")); err == nil {
		t.Errorf("%q from an answer that is not JSON", all)
	}
}
