package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// run lets time pass, in which only the nodes are heard.
func (c *lateCluster) run(d time.Duration, nodes ...core.NodeName) {
	const heartbeat = 200 * time.Millisecond
	for range d / heartbeat {
		c.hear(nodes...)
		c.mu.Lock()
		c.state.Now = c.state.Now.Add(heartbeat)
		c.mu.Unlock()
		time.Sleep(heartbeat)
	}
}

func (c *lateCluster) isOff(name core.NodeName) bool {
	state := c.State()
	_, fenced := state.FencedNode(c.leader.view(state), name)
	return fenced
}

func (b *bmcOfB) report(off bool) (readings int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.off = off
	return b.readings
}

func TestSlowBMCGetsItsOwnTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLateCluster(t, &bmcOfB{takes: 9 * time.Second, off: true})
		defer c.lead()()
		c.run(4*time.Second, "a", "b", "c")
		c.run(4*time.Second, "a", "c")
		if power := c.leader.view(c.State()).Nodes["b"].SignsOfLife.Power; power != core.PowerPending {
			t.Errorf("the reading goes on, and the BMC reports %q", power)
		}
		if c.run(10*time.Second, "a", "c"); !c.isOff("b") {
			t.Error("b is not proven off")
		}
	})
}

func TestBMCIsReadAgainAfterARefutedProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLateCluster(t, &bmcOfB{takes: 10 * time.Millisecond, off: true})
		defer c.lead()()
		c.run(4*time.Second, "a", "b", "c")
		c.run(4*time.Second, "a", "c")
		readings := c.bmc.report(false)
		if c.run(4*time.Second, "a", "c"); !c.isOff("b") || c.bmc.report(false) != readings {
			t.Fatal("b is not proven off, or its BMC is still being read")
		}
		c.run(4*time.Second, "a", "b", "c")
		if c.run(10*time.Second, "a", "c"); c.isOff("b") {
			t.Fatal("b was heard after its proof, and counts as off")
		}
		c.bmc.report(true)
		if c.run(time.Second, "a", "c"); !c.isOff("b") {
			t.Error("b is off now, and has no new proof")
		}
	})
}

// No proof is committed while the whole cluster is at rest. The node may be switched on again before that ends.
func TestReadingOfOnVoidsAnUncommittedProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLateCluster(t, &bmcOfB{off: true})
		time.Sleep(time.Minute)
		for _, off := range []bool{true, false} {
			c.bmc.report(off)
			c.leader.readPower(t.Context(), c.State(), "b", "b1")
			if proof := c.leader.view(c.State()).Nodes["b"].OffProof; (proof != nil) != off {
				t.Errorf("off is %t, and the proof is %+v", off, proof)
			}
		}
	})
}

func TestLeaderLeavesFenceDevicesToItsAttempt(t *testing.T) {
	attempt := core.Fence{Node: "b", State: core.FenceRequested, MayPowerOff: true, Executor: "a"}
	for name, c := range map[string]struct {
		change func(*core.Fence, *core.BMCSpec)
		want   bool
	}{
		"it powers the node off": {func(*core.Fence, *core.BMCSpec) {}, true},
		"only a BMC":             {func(_ *core.Fence, b *core.BMCSpec) { b.Devices = nil }, false},
		"another node does":      {func(f *core.Fence, _ *core.BMCSpec) { f.Executor = "c" }, false},
		"the attempt has ended":  {func(f *core.Fence, _ *core.BMCSpec) { f.State = core.FenceFailed }, false},
		"no power-off":           {func(f *core.Fence, _ *core.BMCSpec) { f.MayPowerOff = false }, false},
		"another node's fence":   {func(f *core.Fence, _ *core.BMCSpec) { f.Node = "c" }, false},
	} {
		f, bmc := attempt, core.BMCSpec{Devices: []core.FenceDevice{{Agent: "fence_apc_snmp"}}}
		c.change(&f, &bmc)
		state := core.State{Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "b", BMC: &bmc}}}, Fences: []core.Fence{f}}
		if got := New(Config{Self: "a"}).usesFenceDevices(state, "b"); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
