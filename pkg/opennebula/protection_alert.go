package opennebula

import (
	"cmp"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// ProtectionAdvice is what to do about VMs that are not protected.
const ProtectionAdvice = "`keepone vm list --unprotected` shows what to do. If a VM may stay off after a failure, set KEEPONE_RESTART = no in its template"

func protectionProblems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	for _, summary := range Protections.Of(s.Extra) {
		if isLeftUnprotected(&snapshot.State, summary) {
			list.Add(status.Finding{
				Kind: KindUnprotected, Subject: status.AboutService(summary.Service), Variant: KindUnprotected.ID,
				Title:  status.Complete("No VM is protected"),
				Cause:  "keepone's setup has not run in OpenNebula",
				Effect: "keepone restarts no VM if its host fails",
				Steps: []string{
					protectionAdvice(&snapshot.State, summary),
					"If you have your own automation for that, set restart_by = \"hook\" under [service.opennebula]",
				},
			})
			continue
		}
		lacking := summary.lacking
		if lacking.Count == 0 { // an older holder only counts them
			lacking = Lacking{Count: summary.AtRisk, Unprotected: summary.AtRisk, Exposed: summary.AtRisk}
		}
		if lacking.Exposed == 0 {
			continue
		}
		list.Add(status.Finding{
			Kind: KindUnprotected, Subject: status.AboutService(summary.Service), Variant: KindUnprotected.ID,
			Title:  status.Complete("%s", lacking.title()),
			Effect: status.Sentences(phrase.Plural(lacking.Count, "It may stay down if its host fails", "They may stay down if their host fails"), lacking.reasons()),
			Steps:  append(AdviceFor(lacking.Groups), protectionAdvice(&snapshot.State, summary)),
		})
	}
}

// isLeftUnprotected reports whether a front-end waits for its setup. One without VMs counts too, unless keepone is about to
// run the setup, or the cluster document declines that.
func isLeftUnprotected(s *core.State, summary ProtectionSummary) bool {
	service := core.ServiceName(summary.Service)
	if !NeedsSetup(s, service) {
		return false
	}
	isDecided := KeepsSetUp(s, service) || s.Spec.Service(service).Guests.NoAutoSetup
	return summary.AtRisk > 0 || (s.Level >= core.LevelSafeDefaults && !isDecided)
}

func protectionAdvice(s *core.State, summary ProtectionSummary) string {
	if NeedsSetup(s, core.ServiceName(summary.Service)) {
		return "to let keepone restart VMs: `keepone opennebula setup " + summary.Service + "`"
	}
	return ProtectionAdvice
}

// addTolerance adds the VMs to the answer whether the cluster can lose a machine.
func addTolerance(snapshot api.Snapshot, s status.Status, t *status.Tolerance) {
	for _, summary := range Protections.Of(s.Extra) {
		vms := summary.VMs
		t.CoversVMs = t.CoversVMs || vms.Wanted() > 0
		t.NeedsBMC = t.NeedsBMC || vms.BMCOnly > 0
		switch {
		case summary.Unknown != "":
			t.LacksVMs = true
			t.Unknown = cmp.Or(t.Unknown, "VM protection is unknown, because "+summary.Unknown)
		case vms.Unknown > 0:
			t.Unknown = cmp.Or(t.Unknown, fmt.Sprintf("the protection of %d %s is unknown", vms.Unknown, phrase.Plural(vms.Unknown, "VM", "VMs")))
		}
		if vms.Unprotected > 0 {
			t.Gaps = append(t.Gaps, status.Gap{
				Kind: "vms", Machines: []string{}, Advice: protectionAdvice(&snapshot.State, summary),
				Reason: fmt.Sprintf("%d %s", vms.Unprotected, phrase.Plural(vms.Unprotected, "VM would not survive the loss of its host", "VMs would not survive the loss of their host")),
			})
		}
	}
}
