package power

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

func TestWhichLostNodeAStartSwitchesOn(t *testing.T) {
	drained := func(l *leader) { l.SetStandby("c", true) }
	for name, c := range map[string]struct {
		state   core.NodeState
		prepare func(*leader)
		want    standing
	}{
		"it is down":                      {core.NodeDown, func(*leader) {}, inUse},
		"it is fenced":                    {core.NodeFenced, func(*leader) {}, fenced},
		"it is drained, and runs":         {core.NodeOnline, drained, inUse},
		"it is drained, and down":         {core.NodeDown, drained, retired},
		"in an operator's maintenance":    {core.NodeDown, func(l *leader) { l.maintain("root", time.Hour) }, retired},
		"in the maintenance of the plan":  {core.NodeDown, func(l *leader) { l.maintain(powerActor, time.Hour) }, inUse},
		"a roll has drained it":           {core.NodeDown, func(l *leader) { drained(l); l.rolls("c") }, inUse},
		"a roll has drained another node": {core.NodeDown, func(l *leader) { drained(l); l.rolls("a") }, retired},
		"it sleeps":                       {core.NodeFenced, func(l *leader) { l.sleeps(plan.StepAsleep) }, inUse},
		"the shutdown has switched it off": {core.NodeFenced, func(l *leader) {
			l.row.Order = &plan.Shutdown{Off: map[core.NodeName]core.BootID{"c": "c1"}}
		}, inUse},
	} {
		l := newLeader(t)
		c.prepare(l)
		l.SetState("c", c.state)
		if got := standingOf(&l.Has, l.row, "c"); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

// Only a node that is known to have shut down may have its outlets switched off and on.
func TestBootRecordListsOnlySleepersThatHaveShutDown(t *testing.T) {
	for boot, want := range map[core.BootID]bool{"c1": true, "": false, "c0": false} {
		l := newLeader(t)
		l.row.Asleep = []plan.Evacuation{{Node: "c", Step: plan.StepAsleep, Boot: boot}}
		l.commit()
		if _, got := recordOf(&l.Has, "a1").shutDownBoot("c"); got != want {
			t.Errorf("the sleep of the boot %q counts: %t", boot, got)
		}
	}
}

func TestNodeThatWasFencedIsSwitchedOnOnlyIfNoQuorumForms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t, func(s *site) {
			node := s.Has.Nodes["c"]
			node.State = core.NodeFenced
			s.Has.Nodes["c"] = node
		})
		s.restart("a2")
		s.after(aloneTime+fencedDelay-5*time.Second, "on b")
		s.after(time.Minute, "on b", "on c")
	})
}
