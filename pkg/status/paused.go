package status

import (
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// isPaused reports whether the holder's guard has paused a service that has a grant.
func (b builder) isPaused(svc core.Service) bool {
	if here, known := b.facts.Guarded[svc.Name]; known && svc.Grant.Node == b.facts.Self {
		return here.Paused && here.Epoch == svc.Grant.Epoch
	}
	return slices.Contains(b.facts.Own[svc.Grant.Node].Paused, svc.Name)
}

func pausedOn(holder core.NodeName) serviceCondition {
	reason := fmt.Sprintf("is paused on %s, because no leader renewed its lease", holder)
	return serviceCondition{state: StateWaiting, reason: reason, detail: detailPaused}
}

func pausedProblem(svc Service) Finding {
	return Finding{
		Title: It("%s", svc.Reason),
		Effect: fmt.Sprintf("It continues where it was if %s reaches a quorum within %s of the pause's start. Otherwise it is restarted",
			svc.Holder, terminal.Duration(core.MaxPause.Seconds())),
		Steps: []string{"run `keepone status` on another node. If that has a quorum, the service moves there. Otherwise restore the quorum"},
	}
}
