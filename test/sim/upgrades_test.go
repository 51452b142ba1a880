package sim

import "testing"

// The holder of a front-end is lost as the upgrade begins. The snapshot is taken on the next one. The command must run there too.
// The simulator would notice a rollback after a command that has never run.
func TestUpgradeFollowsAFailoverBeforeItsCommand(t *testing.T) {
	p := play(t, `hosts 1
prefer one n2
at 20s power-cut n2
at 20s ask-upgrade one
run 2m`)
	if _, succeeded := p.first(0, "volume", ": succeeded"); !succeeded {
		t.Error("the upgrade has not succeeded")
	}
}
