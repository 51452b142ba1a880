package report

import (
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// hanging is a cluster whose holder answers, but does not complete a stop.
func hanging() api.Snapshot {
	snapshot := statustest.Healthy()
	s := &snapshot.State
	s.Spec.Fencing.Proofs = []core.ProofKind{core.ProofBMCOff}
	g := *s.Services["front"].Grant
	g.Phase, g.Since = core.PhaseReleasing, statustest.At(860)
	s.Services["front"] = core.Service{Name: "front", Epoch: 7, Grant: &g}
	s.Fences = []core.Fence{{
		ID: 40, Node: "a", BootID: "boot/a", Attempt: 2, State: core.FenceFailed, Reason: "release not answered within its bound",
		Targets: []core.Target{{Service: "front", Epoch: 7, LeaseOver: true}},
		Note:    "bmc: power is on; storage of front: blocklisted [10.0.0.1:0/7]; the policy requires more proofs, or a report from the node that the service has stopped there",
	}}
	a := snapshot.Facts.View.Nodes["a"]
	a.BootID = "boot/a"
	snapshot.Facts.View.Nodes["a"] = a
	return snapshot
}
