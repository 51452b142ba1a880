package app

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestRevokedHostKeyReconfiguresTheReceiver(t *testing.T) {
	state := core.State{Spec: core.Spec{Hosts: []core.HostSpec{{Name: "kvm7"}, {Name: "kvm8"}}}}
	before := memberSum(state)
	state.Tables = map[core.TableName]map[string]core.Row{core.TableHostKeys: {"kvm7": {Value: "1"}}}
	if memberSum(state) == before {
		t.Error("the receiver would keep the revoked key")
	}
}
