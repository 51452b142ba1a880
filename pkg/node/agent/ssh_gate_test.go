package agent

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestSSHGateIsClosedFromARollbackUntilTheComparison(t *testing.T) {
	rollback := core.TurnedBack{Cause: core.TurnRollback, At: 17, Epoch: 4}
	compared := rollback
	compared.Compared = true
	for name, c := range map[string]struct {
		turn    core.TurnedBack
		epoch   core.Epoch
		isOlder bool
		want    string
	}{
		"no rollback":                 {epoch: 5},
		"only announced":              {turn: rollback, epoch: 4},
		"the first start":             {turn: rollback, epoch: 5, want: "17"},
		"after a failover":            {turn: rollback, epoch: 6, want: "17"},
		"compared":                    {turn: compared, epoch: 6},
		"an older node can be holder": {turn: rollback, epoch: 5, isOlder: true},
	} {
		state := core.State{Level: core.LevelSafeDefaults}
		if c.isOlder {
			state.Level--
		}
		state.Services = map[core.ServiceName]core.Service{"one": {TurnedBack: c.turn, Grant: &core.Grant{Epoch: c.epoch}}}
		if got := sshGate(state, "one"); got != c.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}
