package cephcli

import (
	"slices"
	"testing"
)

func TestParseSessions(t *testing.T) {
	const sessions = `[
		{"name":"client.4151","entity_name":"client.keepone","socket_addr":{"type":"any","addr":"10.0.0.2:0","nonce":7}},
		{"name":"client.4152","entity_name":"client.keepone-20260101-abcdef","socket_addr":{"type":"any","addr":"10.0.0.3:0","nonce":8}},
		{"name":"mon.0","entity_name":"","socket_addr":{"type":"none","addr":"(unrecognized address family 0)","nonce":0}}]`
	if got, err := parseSessions([]byte(sessions), "client.keepone"); err != nil || !slices.Equal(got, []string{"10.0.0.2"}) {
		t.Errorf("%v, %v", got, err)
	}
	for _, unknown := range []string{``, `["MonSession(client.4151 is open)"]`, `[{"name":"client.4151"}]`} {
		if _, err := parseSessions([]byte(unknown), "client.keepone"); err == nil {
			t.Errorf("%q counts as a list without clients", unknown)
		}
	}
}
