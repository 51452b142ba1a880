package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// wordProblem fills in a card's texts from the problem that is its cause.
func (b builder) wordProblem(c *Card, s Status) {
	kind := KindOf(c.ID)
	isCause := func(p Problem) bool { return p.Kind.ID == kind.ID }
	f := c.Details[max(0, slices.IndexFunc(c.Details, isCause))].Finding
	c.Title = b.title(f)
	c.Text = b.sentence(Sentences(f.Cause, f.Effect))
	c.Steps = b.steps(f)
	c.Wait, c.MayPass = f.Wait, f.MayPass
	c.Pressing = f.Pressing
	c.StopsCluster = f.Expects.Cluster
	c.StepsSayWait = f.Wait
	c.variant = cmp.Or(f.Variant, f.Title.text)
	if kind == kindFence {
		if down, _ := heldBy(s, c.name); len(down) > 0 {
			c.Text = strings.TrimSpace(c.Title + ". " + c.Text)
			c.Title = downText(down)
			c.ServiceDown = true
		}
	}
	if kind == kindDown {
		b.addWhatStartsIt(c, s.service(c.name), s)
	}
	if node := core.NodeName(c.name); f.FollowsLoss && b.isLost(node) {
		c.Text = strings.TrimSpace(b.lossOf(node).String() + ". " + c.Text)
		if !slices.ContainsFunc(s.Services, Service.isDown) {
			c.Text = strings.TrimSpace(c.Text + " " + s.Risk())
		}
	} else if risk := riskOf(c.Details, s); risk != "" && kind != kindCandidates && !c.StopsCluster {
		c.Text = strings.TrimSpace(c.Text + " " + risk)
	}
	if len(c.Details) == 1 && f.Evidence == "" {
		c.Details = nil
	}
}

// patience is how long a service may be down before its card tells the operator to act. It outlasts the reboot of a switch.
const patience = 5 * time.Minute

// addWhatStartsIt completes the card of a service that is down.
func (b builder) addWhatStartsIt(c *Card, svc Service, s Status) {
	if c.Wait && svc.downFor > patience {
		c.Wait, c.Steps = false, []string{"Fix the cause. keepone keeps trying, and `keepone history` shows every attempt."}
	}
	if svc.State != StateBlocked || b.state.Maintenance.On {
		return
	}
	for _, n := range s.Nodes {
		if n.Standby && n.Heard && b.eligible(core.NodeName(n.Name), core.ServiceName(svc.Name)) {
			c.Steps = []string{fmt.Sprintf("%[1]s is drained. If it can run services: `keepone undrain %[1]s`.", n.Name), "Otherwise repair one of the other nodes."}
			return
		}
	}
}

// riskOf returns a sentence if a cause leaves services without a candidate.
func riskOf(problems []Problem, s Status) string {
	if !slices.ContainsFunc(problems, func(p Problem) bool { return p.Kind == kindCandidates }) {
		return ""
	}
	return s.Risk()
}

// title returns the title of a finding with the name of its subject.
func (b builder) title(f Finding) string {
	switch name := f.Subject.Name; {
	case name == "":
		return strings.TrimSuffix(b.sentence(f.Title.clause()), ".")
	case f.Subject.Kind == SubjectService:
		return f.Title.withSubject(history.Subject(b.state.Spec, core.ServiceName(name)))
	case f.Subject.Kind == SubjectResource:
		return f.Title.withSubject("Resource " + name)
	default:
		return f.Title.withSubject(name)
	}
}

// sentence returns the text with a full stop, capitalized unless it begins with a name.
func (b builder) sentence(text string) string {
	if text == "" {
		return ""
	}
	first := text[:max(0, strings.IndexAny(text+" ", " :,'"))]
	isName := b.state.Spec.Machine(core.NodeName(first)) != nil || b.state.Spec.Service(core.ServiceName(first)) != nil
	isProgram := first == "corosync"
	isIdentifier := strings.ContainsAny(first, "-/.@0123456789")
	if isName || isProgram || isIdentifier {
		return terminal.WithFullStop(text)
	}
	return terminal.Sentence(text)
}

// steps returns the steps of a finding as sentences.
func (b builder) steps(f Finding) []string {
	list := []string{}
	for _, step := range f.Steps {
		if step != "" {
			list = append(list, b.sentence(step))
		}
	}
	return list
}
