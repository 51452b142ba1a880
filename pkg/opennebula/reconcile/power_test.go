package reconcile

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
)

// A repair classifies nodes and hosts with a guard as the automatic restart does.
func TestPowerOfMachinesWithHeartbeats(t *testing.T) {
	provenAt := now.Add(-time.Hour)
	for name, c := range map[string]struct {
		live       core.Liveness
		refuted    core.Refutation
		stillOff   bool
		node, host hoststate.State
		silent     bool
	}{
		"off":                     {live: core.LiveDown, stillOff: true, node: hoststate.Off, host: hoststate.Off},
		"its BMC reports on":      {live: core.LiveDown},
		"heard":                   {live: core.LiveOnline, refuted: core.RefutedByHeartbeat, host: hoststate.Up},
		"heard, and late":         {live: core.LiveSuspect, refuted: core.RefutedByHeartbeat},
		"heard, and silent again": {live: core.LiveDown, refuted: core.RefutedByHeartbeat, silent: true},
	} {
		f := afterFailover()
		f.State.Fences = append(f.State.Fences, proven("kvm1", "host:kvm1:9", core.FenceConfirmed))
		f.State.Machines = map[core.NodeName]core.Machine{}
		refuted := map[string]core.Row{}
		for _, fence := range f.State.Fences {
			fence.Proofs[0].At = provenAt
			f.State.Machines[fence.Node] = core.Machine{Proof: fence.Proofs[0]}
			if c.refuted != core.NotRefuted {
				refuted[string(fence.Node)] = core.Row{At: now, Value: `"` + string(c.refuted) + `"`}
			}
		}
		f.State.Tables = map[core.TableName]map[string]core.Row{core.TableHostGuards: {"kvm1": {Value: `{"Boot":"b1"}`}}, core.TableRefutedProofs: refuted}
		f.View.Nodes["n1"] = core.NodeView{Live: c.live, BootID: "b1"}
		f.View.Hosts = map[core.NodeName]core.HostView{"kvm1": {Live: c.live, BootID: "b1"}}
		f.Off = map[core.NodeName]bool{"n1": c.stillOff, "kvm1": c.stillOff}
		f.Reach.Heard = map[int]time.Time{lostHost: at(-time.Hour)}
		f.Reach.Clock = wall
		for machine, want := range map[string]hoststate.State{"n1": c.node, "kvm1": c.host} {
			h := f.host(oned.Host{ID: lostHost, Name: machine, State: oned.HostError})
			if h.power != want || h.silent != c.silent || h.downSince.IsZero() != (c.refuted == core.RefutedByHeartbeat) {
				t.Errorf("%s, %s: power %d, silent is %t, down since %s", name, machine, h.power, h.silent, h.downSince)
			}
		}
	}
}
