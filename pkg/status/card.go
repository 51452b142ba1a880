package status

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// This file groups problems by their cause. incident.go writes the texts for causes that produce many problems. The
// status, the web page and notifications show the same cards.

// Card describes one cause and all problems that follow from it.
type Card struct {
	ID       string        `json:"id"`       // such as "bmc/n2", or "bmc" for several nodes. For "keepone mute ID"
	Severity core.Severity `json:"severity"` // the highest severity of its problems, except those that planned work causes
	Title    string        `json:"title"`    // the cause
	Text     string        `json:"text"`     // the consequences, or empty
	Wait     bool          `json:"wait"`     // keepone is working on the problem, and an operator does not have to act yet
	Steps    []string      `json:"steps"`    // what to do, in order. Commands are in backquotes
	// the problem is recent, and may pass by itself, as after the reboot of a switch. Its steps are for the case that it lasts
	MayPass bool `json:"mayPass"`
	// a section of the manual for a rare and dangerous step. Missing if there is none
	Manual *Manual `json:"manual,omitempty"`
	Muted  *Muted  `json:"muted,omitempty"` // missing if it is not muted

	// Details lists the card's problems. It is empty if they would only repeat the card.
	Details []Problem `json:"-"`
	// ServiceDown means that the title says which services are down.
	ServiceDown bool `json:"-"`
	// Pressing means that the title is the most important fact about the cluster. See Finding.Pressing.
	Pressing bool `json:"-"`
	// StopsCluster means that the card explains why nodes and services are down.
	StopsCluster bool `json:"-"`
	// StepsSayWait means that the first step tells the operator to wait.
	StepsSayWait bool `json:"-"`

	problems []Problem
	causes   []string // the IDs of the cards that are folded into it
	name     string   // of its node, host, service or resource
	variant  string   // see Finding.Variant
}

// Manual refers to a section of the manual.
type Manual struct {
	When    string `json:"when"`
	Page    string `json:"page"` // such as "how-to/recover.md"
	Section string `json:"section"`
}

// Card returns the card that shows a cause, alone or with others of its kind.
func (s Status) Card(id string) (Card, bool) {
	for _, c := range s.Cards {
		if c.ID == id || slices.Contains(c.causes, id) {
			return c, true
		}
	}
	return Card{}, false
}

// CardOf returns the card that says why a service is down.
func (s Status) CardOf(service core.ServiceName) (Card, bool) {
	for _, p := range s.Problems {
		if p.Kind == kindDown && p.Subject == AboutService(service) {
			return s.Card(p.cause)
		}
	}
	if svc := s.service(string(service)); svc.State == StateFencing {
		return s.Card(CardID(kindFence, svc.Holder))
	}
	return Card{}, false
}

func (s Status) service(name string) Service {
	if at := slices.IndexFunc(s.Services, func(svc Service) bool { return svc.Name == name }); at >= 0 {
		return s.Services[at]
	}
	return Service{}
}

// cards returns the cards of a status, and records in each problem which card shows it.
func (b builder) cards(s Status) []Card {
	for i := range s.Problems {
		s.Problems[i].cause = b.causeOf(s.Problems[i], s)
	}
	included := b.mergeCauses(s)
	var order []string
	members := map[string][]*Problem{}
	for i := range s.Problems {
		p := &s.Problems[i]
		if members[p.cause] == nil {
			order = append(order, p.cause)
		}
		members[p.cause] = append(members[p.cause], p)
	}
	mutes := Mutes(&b.state, b.facts.Now)
	var cards []Card
	for _, id := range order {
		var problems []Problem
		for _, p := range members[id] {
			problems = append(problems, *p)
		}
		c := b.card(id, problems, s)
		c.causes = included[id]
		cards = append(cards, c)
	}
	cards = append(cards, drainedCards(s)...)
	for i := range cards {
		cards[i].Muted = mutes.ofCard(cards[i])
	}
	cards = fold(cards)
	slices.SortStableFunc(cards, func(one, other Card) int { return one.order() - other.order() })
	s.Cards = cards
	for i := range s.Problems {
		c, _ := s.Card(s.Problems[i].cause)
		s.Problems[i].Card, s.Problems[i].Muted = c.ID, c.Muted != nil || s.Problems[i].isExpected
	}
	return cards
}

// NeedsAction reports whether an operator has to act now, because waiting would not help.
func (c Card) NeedsAction() bool { return c.Severity == core.SeverityCritical && !c.Wait && !c.MayPass }

// order returns the card's sort key, which is lower for a more urgent card.
func (c Card) order() int {
	rank := len(core.Severities) - slices.Index(core.Severities, c.Severity)
	switch {
	case c.Muted != nil:
		rank = len(core.Severities) + 1
	case c.NeedsAction():
		rank = 0
	}
	isFirstOfItsRank := c.ServiceDown || c.StopsCluster || (c.Pressing && c.Severity != core.SeverityCritical)
	if isFirstOfItsRank {
		return 2 * rank
	}
	return 2*rank + 1
}

// causeOf returns the ID of the card that a problem belongs to.
func (b builder) causeOf(p Problem, s Status) string {
	f := p.Finding
	name := f.Subject.Name
	node := core.NodeName(name)
	isAboutNode := f.Subject.Kind == SubjectNode
	// The VMs of a lost node share its card if the same confirmation starts both them and the services.
	vmsNeedConfirmation := f.Subject.Kind == SubjectHost && f.NeedsConfirmation
	id := p.CardID()
	switch {
	case (isAboutNode || vmsNeedConfirmation) && b.isLost(node):
		id = CardID(KindLost, name)
	case isAboutNode && p.Kind == kindFencing && b.facts.BMC[node] != "":
		id = CardID(KindBMC, name)
	case p.Kind == kindDown:
		id = cmp.Or(b.causeOfHolder(s.service(name)), id)
	case p.Kind == kindCandidates:
		id = cmp.Or(b.causeOfNoCandidate(s.service(name), s), id)
	case p.Kind == kindPowerOffs:
		if at := slices.IndexFunc(s.Services, b.waitsForPowerOff); at >= 0 {
			id = cmp.Or(b.causeOfHolder(s.Services[at]), id)
		}
	}
	if KindOf(id).NeedsQuorum && !s.Quorum {
		return KindQuorum.ID
	}
	return id
}

// isLost reports whether a member has stopped responding.
func (b builder) isLost(name core.NodeName) bool {
	state := b.state.Nodes[name].State
	return state == core.NodeSuspect || state == core.NodeDown || state == core.NodeFenced
}

// causeOfHolder returns the card of the node for which a service waits, or "".
func (b builder) causeOfHolder(svc Service) string {
	holder := core.NodeName(svc.Holder)
	switch {
	case svc.State != StateFencing && svc.State != StateLost && svc.State != StateContained:
		return ""
	case b.isLost(holder):
		return CardID(KindLost, holder)
	case b.openFence(holder) != nil:
		return CardID(kindFence, holder)
	}
	return ""
}

// waitsForPowerOff reports whether the limit on power-offs holds back the fence of a service's holder.
func (b builder) waitsForPowerOff(svc Service) bool {
	stored := b.state.Services[core.ServiceName(svc.Name)]
	if stored.Blocked == "" || stored.Grant == nil {
		return false
	}
	fence := core.Fence{Node: stored.Grant.Node, BootID: stored.Grant.BootID}
	return errors.Is(b.state.MayPowerOff(fence, b.facts.Now), core.ErrPowerOffLimit)
}

// causeOfNoCandidate returns the card of the first problem that prevents another node from running a service, or
// "".
func (b builder) causeOfNoCandidate(svc Service, s Status) string {
	for _, p := range s.Problems {
		subject := p.Subject
		isOtherNode := subject.Kind == SubjectNode && subject.Name != svc.Holder
		if isOtherNode && p.Kind.ExcludesNode && b.eligible(core.NodeName(subject.Name), core.ServiceName(svc.Name)) {
			return b.causeOf(p, s)
		}
	}
	return ""
}

// card returns the card for the problems of one cause, which must be sorted with the most severe first.
func (b builder) card(id string, problems []Problem, s Status) Card {
	kind := KindOf(id)
	_, name, _ := strings.Cut(id, "/")
	c := Card{ID: id, Severity: severityOf(problems), Steps: []string{}, Details: problems, problems: problems, name: name}
	_, member := b.state.Nodes[core.NodeName(name)]
	switch {
	case kind == KindQuorum && !s.Quorum:
		b.wordQuorum(&c, s)
	case kind == KindLost && member:
		b.wordLoss(&c, s)
	case kind == kindFence && member && b.orderOf(core.NodeName(name)).By != "":
		b.wordFence(&c, s)
	default:
		b.wordProblem(&c, s)
	}
	return c
}

// severityOf returns the severity of the worst problem that planned work does not explain.
func severityOf(problems []Problem) core.Severity {
	for _, p := range problems {
		if !p.isExpected && !p.Planned {
			return p.Severity
		}
	}
	return core.SeverityInfo
}

// drainedCards returns a reminder for each node that an operator has drained. A drain is not a problem, but is easily forgotten.
func drainedCards(s Status) []Card {
	cards := []Card{}
	for _, n := range s.Nodes {
		expectsDrain := func(p Problem) bool { return p.Expects.includesDrainOf(n.Name) }
		if n.Standby && n.State == string(core.NodeOnline) && !slices.ContainsFunc(s.Problems, expectsDrain) {
			title := n.Name + " is drained, and runs no services"
			if _, running := heldBy(s, n.Name); len(running) > 0 {
				title = n.Name + " is being drained, and still runs " + phrase.Plural(len(running), "a service", "services")
			}
			cards = append(cards, Card{
				ID: CardID(KindDrained, n.Name), Severity: core.SeverityInfo, Title: title, name: n.Name, variant: strings.TrimPrefix(title, n.Name),
				Steps: []string{"When your work on it is done: `keepone undrain " + n.Name + "`."},
			})
		}
	}
	return cards
}

// foldFrom is the number of cards from which cards that differ only in their subjects are merged.
const foldFrom = 3

// fold returns the cards with those of the same kind and variant merged, as after the loss of a switch or of Ceph.
func fold(cards []Card) []Card {
	alike := map[string][]Card{}
	for _, c := range cards {
		alike[c.likeness()] = append(alike[c.likeness()], c)
	}
	folded, taken := []Card{}, map[string]bool{}
	for _, c := range cards {
		same := alike[c.likeness()]
		kind, _, _ := strings.Cut(c.ID, "/")
		switch {
		case len(same) < foldFrom || c.name == "":
			folded = append(folded, c)
		case c.ID == same[0].ID:
			all := joinCards(same)
			if !taken[kind] { // IDs are unique
				all.ID = kind
				taken[kind] = true
			}
			folded = append(folded, all)
		}
	}
	return folded
}

// likeness returns a key that is equal for cards that can be folded. A card with manual steps for one particular
// node is never folded. Nor is a critical card that can be muted, because muting needs the card's own ID.
func (c Card) likeness() string {
	kind := KindOf(c.ID)
	needsOwnID := kind == KindLost || kind == kindFence || c.CanBeMuted()
	if c.Severity == core.SeverityCritical && needsOwnID {
		return c.ID
	}
	return fmt.Sprint(kind.ID, c.Severity, c.Wait, c.MayPass, c.Muted != nil, c.variant)
}

func joinCards(same []Card) Card {
	same = slices.SortedFunc(slices.Values(same), func(a, b Card) int { return terminal.CompareNames(a.name, b.name) })
	all := same[0]
	all.Details = nil
	all.causes = nil
	var others []string
	for _, c := range same {
		all.Details = append(all.Details, c.problems...)
		all.causes = slices.Concat(all.causes, c.causes, []string{c.ID})
		others = append(others, c.name)
	}
	all.Title += ". The same for " + terminal.Names(others[1:], "and")
	return all
}
