package core

import (
	"maps"
	"strings"
	"testing"
	"time"
)

// withImpact returns the view with Ceph's response about a node or a standalone host.
func withImpact(v View, machine NodeName, impact Impact, at Time) View {
	node, isNode := v.Nodes[machine]
	if !isNode {
		v.Hosts = map[NodeName]HostView{machine: {Impact: &impact, ImpactAt: at}}
		return v
	}
	node.SignsOfLife.Impact, node.SignsOfLife.ImpactAt = &impact, at
	v.Nodes = maps.Clone(v.Nodes)
	v.Nodes[machine] = node
	return v
}

func cephReportsOn(machine NodeName, impact Impact) func(*situation) {
	return func(x *situation) { x.v = withImpact(x.v, machine, impact, x.s.Now) }
}

// The front-end has checked the VMs only before its request.
func TestLaterAttemptsOfAFrontEndsFenceCheckTheVMsAgain(t *testing.T) {
	for machine, commands := range map[NodeName][]Command{"c": {downC, hostFenceC}, "kvm7": {hostFenceKVM7}} {
		s := hostState(t, commands...)
		v := online(s, "a")
		if machine == "c" {
			v.Nodes["c"] = NodeView{Live: LiveDown, Silent: time.Minute}
		}
		s = decideAndApply(t, s, v)
		if f := s.Fences[0]; !f.MayPowerOff || NeedsImpact(&s, v, s.Now, f) {
			t.Fatalf("%s: the first attempt is %+v", machine, f)
		}
		id := s.Fences[0].ID
		s = apply(t, s, StartPowerOff{Fence: id, Attempt: 1}, EndAttempt{Fence: id, Attempt: 1, Note: "it is still on"})
		s.Now = s.Now.Add(time.Minute)

		outdated := withImpact(v, machine, Impact{}, s.Now.Add(-retryImpactValid-time.Second))
		if f := decideAndApply(t, s, outdated).Fences[0]; f.Attempt != 1 || !NeedsImpact(&s, outdated, s.Now, f) {
			t.Errorf("%s: without a recent response of Ceph: %+v", machine, f)
		}
		if f := decideAndApply(t, s, withImpact(v, machine, Impact{}, s.Now)).Fences[0]; f.Attempt != 2 || !f.MayPowerOff {
			t.Errorf("%s: its VMs are still down: %+v", machine, f)
		}

		working := withImpact(v, machine, Impact{WorkingDisk: "one/one-4"}, s.Now)
		s = decideAndApply(t, s, working)
		if f := s.Fences[0]; f.Attempt != 2 || f.MayPowerOff {
			t.Errorf("%s: its VMs work again: %+v", machine, f)
		}
		if newestRequest(s).State == RequestOpen {
			s = decideAndApply(t, apply(t, s, EndAttempt{Fence: id, Attempt: 2, Note: "it is on"}), working)
		}
		if r := newestRequest(s); r.State == RequestOpen || !strings.Contains(r.Answer, "its VMs work") {
			t.Errorf("%s: the request is %s: %s", machine, r.State, r.Answer)
		}
	}
}
