package opennebula

import (
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file describes the VMs that lack protection, for the card of the status.

// maxLackingGroups is the number of reasons that the card names.
const maxLackingGroups = 3

// Lacking describes the VMs that lack protection for a reason that no other card explains.
type Lacking struct {
	Count       int           `json:",omitempty"`
	Unprotected int           `json:",omitempty"` // of those, without any protection
	Exposed     int           `json:",omitempty"` // of those, for which the status warns
	Names       []string      `json:",omitempty"` // of the first ones
	Groups      []ReasonGroup `json:",omitempty"` // the first ones
	HasMore     bool          `json:",omitempty"` // groups
}

// NewLacking describes some VMs, of which a number is exposed.
func NewLacking(vms []VMProtection, exposed int) Lacking {
	const mostNames = 3
	groups := GroupByReason(vms)
	l := Lacking{Count: len(vms), Exposed: exposed, Groups: groups[:min(len(groups), maxLackingGroups)], HasMore: len(groups) > maxLackingGroups}
	for _, vm := range vms {
		if vm.Protection == ProtectionNone {
			l.Unprotected++
		}
		if len(l.Names) < mostNames {
			l.Names = append(l.Names, shortName(vm.Name))
		}
	}
	return l
}

func (l Lacking) title() string {
	lack := " not fully protected"
	if l.Unprotected == l.Count {
		lack = " not protected"
	}
	title := phrase.CountWith(l.Count, "VM is", "VMs are") + lack
	if len(l.Names) > 0 {
		title += ": " + listNames(l.Names, l.Count)
	}
	return title
}

func (l Lacking) reasons() string {
	var reasons []string
	for _, group := range l.Groups {
		reasons = append(reasons, group.namesOrCount()+": "+strings.TrimSuffix(group.Reason.Text, "."))
	}
	if l.HasMore {
		reasons = append(reasons, "The list of VMs shows further reasons")
	}
	return status.Sentences(reasons...)
}

// AdviceFor returns a sentence without a full stop for each group whose reason has an advice.
func AdviceFor(groups []ReasonGroup) []string {
	var advice []string
	for _, group := range groups {
		if group.Reason.Advice != "" {
			advice = append(advice, fmt.Sprintf("For %s: %s", group.namesOrCount(), strings.TrimSuffix(group.Reason.Advice, ".")))
		}
	}
	return advice
}

// namesOrCount names the VMs of a small group, and counts those of a large one.
func (g ReasonGroup) namesOrCount() string {
	const most = 3
	if g.Count > most {
		return phrase.CountWith(g.Count, "VM", "VMs")
	}
	return g.VMs()
}

// PartialProtectionCards returns a notice for each front-end whose VMs lack protection only in a way that is no problem of the
// status, such as in a cluster without a storage fence.
func PartialProtectionCards(s status.Status) []status.Card {
	var cards []status.Card
	for _, summary := range Protections.Of(s.Extra) {
		id, l := status.CardID(KindUnprotected, summary.Service), summary.lacking
		if _, hasProblem := s.Card(id); l.Count > 0 && !hasProblem {
			var steps []string
			for _, advice := range AdviceFor(l.Groups) {
				steps = append(steps, advice+".")
			}
			cards = append(cards, status.Card{
				ID: id, Severity: core.SeverityInfo, Title: l.title(), Text: terminal.WithFullStop(l.reasons()), Steps: steps,
			})
		}
	}
	return cards
}
