package opennebula

import (
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// AutoSetups contains what keepone needs to keep the setup of each front-end current, by service.
var AutoSetups = table.Table[AutoSetup]{Name: "auto-setups"}

// AutoSetup is the result of the last setup of a front-end, whoever has run it.
type AutoSetup struct {
	// Digest identifies the cloud that the setup has seen. The setup is repeated when that changes.
	Digest string `json:",omitempty"`
	// Removed means that an operator has removed the setup, so keepone must not run it again.
	Removed bool `json:",omitempty"`
	// Unreadable lists the pools for which keepone's Ceph user lacks a permission. A node with Ceph's admin key adds it.
	Unreadable []string `json:",omitempty"`
	// Failure is why keepone could not add the probe or finish the setup by itself. It keeps trying.
	Failure string `json:",omitempty"`
}

// NoProbeAdvice is what to do about a service without an opennebula probe.
const NoProbeAdvice = "keepone adds a probe of the kind opennebula when OpenNebula responds in the container on port 2633, and keepone's own upgrade is finalized. " +
	"For another port, add that probe with `keepone config edit`"

// KeepsSetUp reports whether keepone runs and repeats the setup of a front-end without being asked.
func KeepsSetUp(s *core.State, service core.ServiceName) bool {
	spec := s.Spec.Service(service)
	row, _ := AutoSetups.Get(s, string(service))
	if spec == nil || spec.Guests.NoAutoSetup || row.Value.Removed {
		return false
	}
	// A cluster from an older version may have its own automation, so there an operator runs the first setup.
	return s.FoundedAtLevel >= core.LevelSafeDefaults || row.Value.Digest != ""
}

// NeedsSetup reports whether keepone could restart the VMs of a front-end, and is meant to, but the setup has not run in
// this cluster.
func NeedsSetup(s *core.State, service core.ServiceName) bool {
	spec := s.Spec.Service(service)
	if spec == nil || !spec.HasLogin() {
		return false
	}
	_, restarts := Restarts(s, service)
	return !spec.Guests.ByHook && !restarts
}

// autoSetupProblems reports the front-ends that keepone could not set up by itself.
func autoSetupProblems(snapshot api.Snapshot, list *status.Problems) {
	for _, spec := range snapshot.State.Spec.Services {
		row, _ := AutoSetups.Get(&snapshot.State, string(spec.Name))
		isWanted := KeepsSetUp(&snapshot.State, spec.Name) || !spec.HasLogin()
		if row.Value.Failure == "" || !isWanted {
			continue
		}
		step := "`keepone opennebula setup " + string(spec.Name) + "` tries again now, and shows the details"
		if !spec.HasLogin() {
			step = "add a probe with kind = \"opennebula\" to the service: `keepone config edit`"
		}
		list.Add(status.Finding{
			Kind: status.KindSetup, Subject: status.AboutService(spec.Name),
			Title:  status.Fact("keepone could not finish its setup in OpenNebula"),
			Cause:  row.Value.Failure,
			Effect: "The VMs of a failed host may stay down. keepone keeps trying",
			Steps:  []string{step},
		})
	}
}
