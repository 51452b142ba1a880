package report

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestAdviceForANodeThatIsOff(t *testing.T) {
	for want, change := range map[string]func(*core.State){
		"power it on: `keepone power on b`. It rejoins": func(*core.State) {},
		"power it on. It rejoins":                       func(s *core.State) { s.Spec.Node("b").BMC = nil },
		"keepone powers b on within 14 min":             func(s *core.State) { s.Spec.PowerOn = true },
		"b was powered on again": func(s *core.State) {
			s.Fences[0].Proofs = []core.Proof{{Kind: core.ProofBMCOff, BootID: "boot/b"}}
			s.Tables = map[core.TableName]map[string]core.Row{core.TableRefutedProofs: {"b": {Value: `"power-on"`}}}
		},
	} {
		s := statustest.Healthy()
		s.State.Spec.Node("b").BMC = &core.BMCSpec{}
		s.State.Nodes["b"] = core.Node{Name: "b", BootID: "boot/b", State: core.NodeFenced}
		s.State.Fences = []core.Fence{{ID: 1, Node: "b", BootID: "boot/b", State: core.FenceConfirmed, Closed: s.Facts.Now.Add(-90 * time.Second)}}
		s.State.PowerOffs = []core.PowerOff{{Node: "b", Fence: 1}}
		s.Facts.View.Nodes["b"] = core.NodeView{Live: core.LiveDown, Silent: time.Hour}
		change(&s.State)
		if got := summary(s); !strings.Contains(got, want) {
			t.Errorf("no %q in %s", want, got)
		}
	}
}

func TestHostWaitsForItsPowerOn(t *testing.T) {
	s := statustest.Healthy()
	s.State.Level = core.Level
	s.State.Spec.PowerOn = true
	s.State.Spec.Hosts = []core.HostSpec{{Name: "h1", BMC: &core.BMCSpec{}}}
	s.State.Fences = []core.Fence{{ID: 1, Node: "h1", BootID: "host:h1:1", State: core.FenceConfirmed, Closed: s.Facts.Now}}
	s.State.PowerOffs = []core.PowerOff{{Node: "h1", Fence: 1}}
	if got := summary(s); !strings.Contains(got, "To skip that wait: `keepone power on h1`") {
		t.Error(got)
	}
}

func TestAdviceFollowsTheNewestReadingOfTheBMC(t *testing.T) {
	const readOn = 2
	for readOff, want := range map[core.Time]string{readOn - 1: "b was powered on again", readOn + 1: "`keepone power on b`"} {
		s := statustest.Healthy()
		s.State.Spec.Node("b").BMC = &core.BMCSpec{}
		s.State.Nodes["b"] = core.Node{Name: "b", BootID: "boot/b", State: core.NodeFenced}
		proofs := []core.Proof{{Kind: core.ProofBMCOff, BootID: "boot/b"}}
		s.State.Fences = []core.Fence{{ID: 1, Node: "b", BootID: "boot/b", State: core.FenceConfirmed, Proofs: proofs}}
		s.Facts.View.Nodes["b"] = core.NodeView{Live: core.LiveDown, Silent: time.Hour}
		s.Facts.View.Nodes["a"].Report.SeenOn = map[core.NodeName]core.Time{"b": readOn}
		s.Facts.View.Nodes["a"].Report.SeenOff = map[core.NodeName]core.Time{"b": readOff}
		if got := summary(s); !strings.Contains(got, want) {
			t.Errorf("%q is missing:\n%s", want, got)
		}
	}
}
