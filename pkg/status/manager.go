package status

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// showScores is the advice if the cause of a decision of Pacemaker was not found.
const showScores = "`crm_simulate -Ls` shows Pacemaker's scores, and `keepone pacemaker setup --check` what differs from the setup"

// heldDownByManager returns a finding if a service is down, and Pacemaker won't start it by itself. It replaces keepone's own
// findings only if those say to wait, because keepone knows more about a failure than Pacemaker.
func (b builder) heldDownByManager(svc Service, own []Finding) (Finding, bool) {
	needsAction := slices.ContainsFunc(own, func(f Finding) bool { return !f.Wait })
	isAsWanted := svc.State == StateRunning || svc.State == StateStopped
	if b.facts.Forecast == nil || isAsWanted || needsAction {
		return Finding{}, false
	}
	placement := b.facts.Forecast.Now[core.ServiceName(svc.Name)]
	if placement.Remedy == "" {
		return Finding{}, false
	}
	return Finding{
		Kind: kindDown, Subject: AboutService(svc.Name),
		Title: It("is down, and Pacemaker does not start it"),
		Cause: placement.Cause,
		Steps: []string{placement.Remedy},
	}, true
}
