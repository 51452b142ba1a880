package membership

import (
	"bytes"
	"testing"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestAdmit: a removed node is refused. If State has no keys, a leader is admitted that joined
// while this node was away, because only it can send the entry that names it. If State has keys, a
// name is not enough.
func TestAdmit(t *testing.T) {
	key := func(of byte) []byte { return bytes.Repeat([]byte{of}, 32) }
	member := func(of byte) core.Node { return core.Node{PublicKey: core.PublicKeys(key(0), key(of))} }
	old := core.State{Nodes: map[core.NodeName]core.Node{"a": {PublicKey: key(0)}, "b": {PublicKey: key(0)}}}
	members := core.State{Nodes: map[core.NodeName]core.Node{"a": member(1), "b": member(2)}}
	for name, row := range map[string]struct {
		state   core.State
		leader  core.NodeName
		peer    core.NodeName
		key     byte
		refused bool
	}{
		"a member":                        {old, "a", "b", 9, false},
		"removed":                         {old, "a", "c", 9, true},
		"joined, and leads":               {old, "c", "c", 9, false},
		"no leader is known yet":          {old, "", "c", 9, false},
		"nothing is known of a cluster":   {core.State{}, "c", "b", 9, false},
		"another one beside a new leader": {old, "c", "d", 9, true},
		"a member, by its key":            {members, "a", "b", 2, false},
		"another key, though it leads":    {members, "b", "b", 9, true},
		"another member's key":            {members, "a", "b", 1, true},
		"unknown, and no leader is known": {members, "", "c", 9, true},
	} {
		if err := admit(Roster(row.state), row.leader, pki.Peer{Name: row.peer, Key: key(row.key)}); (err != nil) != row.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
