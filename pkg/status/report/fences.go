package report

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
)

// Fences is the output of `keepone fence list -o json`, oldest first. The output of `fence show` contains one
// fence.
type Fences struct {
	Schema int     `json:"schema"`
	Fences []Fence `json:"fences"` // the open ones and the newest closed ones, the oldest first
}

// Fence is the decision to make sure that one instance of a node, from one boot to the next, can no longer write.
type Fence struct {
	ID   uint64 `json:"id"`
	Node string `json:"node"`
	// the boot ID of the instance that is fenced. For a standalone host: "host:NAME:REQUEST", because its boot IDs
	// are unknown
	Instance string `json:"instance"`
	// "requested", "failed" (the last attempt; it is tried again), "confirmed", or "moot" (not
	// needed any more)
	State       string        `json:"state"`
	Reason      string        `json:"reason"`    // why the fence was requested
	RequestedBy string        `json:"by"`        // who requested it. Empty if the leader did
	WholeNode   bool          `json:"wholeNode"` // only a proof for the whole node counts
	MayPowerOff bool          `json:"powerOff"`  // the node may be powered off
	LastHeard   string        `json:"heard"`     // time of the instance's last heartbeat
	Ordered     string        `json:"ordered"`   // when the fence was requested
	Closed      string        `json:"closed"`    // when the fence was closed
	Attempt     int           `json:"attempt"`   // number of attempts. 0 if the proof arrived before the first one
	Executor    string        `json:"executor"`  // the node that made the newest attempt
	Tried       string        `json:"tried"`     // start of the newest attempt
	Note        string        `json:"note"`      // result of the newest attempt
	Explanation string        `json:"why"`       // why the proofs are sufficient, or what is missing
	Targets     []FenceTarget `json:"targets"`   // the services that the fence must stop from writing
	Proofs      []FenceProof  `json:"proofs"`
	Steps       []Event       `json:"steps"` // its events, as in the history
}

// FenceTarget is a service, at one epoch, that a fence must stop from writing.
type FenceTarget struct {
	Service     string   `json:"service"`
	Epoch       uint64   `json:"epoch"`
	LeaseOver   bool     `json:"leaseOver"` // its lease has certainly expired
	Accepted    bool     `json:"accepted"`  // the proofs satisfy the current policy
	Missing     []string `json:"missing"`   // the proofs that are missing
	Explanation string   `json:"why"`
}

// FenceProof is a committed proof.
type FenceProof struct {
	Kind     string `json:"kind"`
	Scope    string `json:"scope"` // "node", "client" or "service"
	By       string `json:"by"`
	At       string `json:"at"`
	Instance string `json:"instance"`
	Service  string `json:"service"` // unless the scope is "node"
	Epoch    uint64 `json:"epoch"`   // unless the scope is "node"
	Reading  string `json:"reading"`
	Meaning  string `json:"means"`
}

// ErrNoFence is returned if no fence with this ID is stored.
var ErrNoFence = errors.New("no such fence; `keepone fence list` shows all that are stored")

type fenceLister struct {
	state core.State
	clock status.WallClock
}

// NewFences returns the fences of a state.
func NewFences(snapshot api.Snapshot) Fences {
	b := fenceLister{state: snapshot.State, clock: status.NewWallClock(snapshot.State.History)}
	out := Fences{Schema: status.Schema, Fences: []Fence{}}
	for _, f := range b.state.Fences {
		out.Fences = append(out.Fences, b.fence(f))
	}
	return out
}

// ByID returns only the fence with this ID.
func (f Fences) ByID(id uint64) (Fences, error) {
	i := slices.IndexFunc(f.Fences, func(one Fence) bool { return one.ID == id })
	if i < 0 {
		return Fences{}, fmt.Errorf("fence %d: %w", id, ErrNoFence)
	}
	return Fences{Schema: f.Schema, Fences: f.Fences[i : i+1]}, nil
}

func (b fenceLister) fence(f core.Fence) Fence {
	out := Fence{
		ID: f.ID, Node: string(f.Node), Instance: string(f.BootID), State: string(f.State), Reason: f.Reason, WholeNode: f.WholeNode, MayPowerOff: f.MayPowerOff,
		LastHeard: b.clock.Text(f.LastHeartbeat), Ordered: b.clock.Text(f.Ordered), Closed: b.clock.Text(f.Closed), Attempt: f.Attempt,
		Executor: string(f.Executor), Tried: b.clock.Text(f.AttemptStarted), Note: f.Note,
		Targets: []FenceTarget{}, Proofs: []FenceProof{}, Steps: []Event{},
	}
	for _, r := range b.state.Requests {
		if r.ID == f.Request && f.Request != 0 {
			out.RequestedBy = r.By
		}
	}
	for _, t := range f.Targets {
		out.Targets = append(out.Targets, b.fenceTarget(f, t))
	}
	for _, p := range f.Proofs {
		out.Proofs = append(out.Proofs, FenceProof{
			Kind: string(p.Kind), Scope: string(p.Kind.Scope()), By: p.By, At: b.clock.Text(p.At), Instance: string(p.BootID),
			Service: string(p.Service), Epoch: uint64(p.Epoch), Reading: p.Reading, Meaning: history.ProofMeaning(p.Kind),
		})
	}
	for _, e := range b.state.History {
		if e.Fence == f.ID {
			out.Steps = append(out.Steps, newEvent(e))
		}
	}
	out.Explanation = explainFence(f, out)
	return out
}

func (b fenceLister) fenceTarget(f core.Fence, t core.Target) FenceTarget {
	v, policy := b.state.ProofStatus(f.BootID, t), b.state.EffectivePolicy(t.Service)
	out := FenceTarget{Service: string(t.Service), Epoch: uint64(t.Epoch), LeaseOver: t.LeaseOver, Accepted: v.Accepted, Missing: []string{}}
	for _, kind := range v.Missing {
		out.Missing = append(out.Missing, string(kind))
	}
	switch {
	case v.Accepted && (v.AcceptedBy == core.ProofRebooted || v.AcceptedBy == core.ProofHuman):
		out.Explanation = fmt.Sprintf("%s is enough under every policy, because it proves that the node has been powered off or rebooted since", v.AcceptedBy)
	case v.Accepted && policy.Require == core.RequireAll && len(v.Missing) == 0:
		out.Explanation = "enough: its policy needs " + policyText(policy)
	case v.Accepted && slices.Contains(policy.Proofs, v.AcceptedBy):
		out.Explanation = fmt.Sprintf("%s is enough: its policy needs %s", v.AcceptedBy, policyText(policy))
	case v.Accepted:
		out.Explanation = fmt.Sprintf("%s is enough: the node itself has reported that the service has stopped", v.AcceptedBy)
	case v.Ended:
		out.Explanation = "no proof is needed: the service has left the node in another way"
	default:
		out.Explanation = missingProofs(policy, t, out.Missing)
		if writes := b.state.OutsideWrites(t.Service); writes.Any() {
			out.Explanation += fmt.Sprintf(". storage alone is not enough, because it also writes to %s", writes)
		}
	}
	return out
}

// missingProofs returns which proofs a target needs, and what they wait for.
func missingProofs(policy core.Policy, t core.Target, missing []string) string {
	text := "needs " + strings.Join(proofAlternatives(policy, missing), " or ")
	if policy.Require == core.RequireAll {
		text = "still needs " + strings.Join(missing, " and ")
	}
	if slices.Contains(missing, string(core.ProofStorage)) && !t.LeaseOver {
		text += ". storage counts only after its lease has expired, which is not certain yet"
	}
	return text
}

// proofAlternatives returns the proofs of which any one is sufficient. A watchdog proof needs a storage proof as
// well, and in that case a storage proof alone may not be sufficient.
func proofAlternatives(policy core.Policy, missing []string) []string {
	alone := slices.Contains(policy.Proofs, core.ProofStorage)
	left := slices.DeleteFunc(slices.Clone(missing), func(kind string) bool { return kind == string(core.ProofStorage) && !alone })
	for i, kind := range left {
		if kind == string(core.ProofWatchdog) && slices.Contains(missing, string(core.ProofStorage)) {
			left[i] = "watchdog with storage"
		}
	}
	if len(left) == 0 {
		return missing
	}
	return left
}

func policyText(p core.Policy) string {
	kinds := make([]string, len(p.Proofs))
	for i, kind := range p.Proofs {
		kinds[i] = string(kind)
	}
	if len(kinds) == 1 {
		return kinds[0]
	}
	return string(p.Require) + " of " + strings.Join(kinds, ", ")
}

// explainFence returns why the proofs of a fence are sufficient, or what is missing.
func explainFence(f core.Fence, out Fence) string {
	node := slices.ContainsFunc(f.Proofs, func(p core.Proof) bool { return p.Kind.Scope() == core.ScopeNode })
	switch {
	case f.State == core.FenceObsolete:
		return "not needed: " + f.Note
	case f.State == core.FenceConfirmed && node:
		return "the node is proven to be off, or to have booted since"
	case f.State == core.FenceConfirmed:
		return "its services can't write there any more. The node itself may still run"
	case f.WholeNode && !node:
		return "proofs are missing: the whole node has to be off, and nothing proves that yet"
	}
	var missing []string
	for _, t := range out.Targets {
		if !t.Accepted {
			missing = append(missing, fmt.Sprintf("%s (epoch %d) %s", t.Service, t.Epoch, t.Explanation))
		}
	}
	if len(missing) == 0 {
		return "all proofs are present. The leader will close the fence"
	}
	return "proofs are missing: " + strings.Join(missing, "; ")
}

// FencesText writes Fences as a table, newest last.
func FencesText(w io.Writer, f Fences, style terminal.Style) error {
	return printNewest(w, f.Fences, style, printFences)
}

// printNewest writes a list whose newest element is last. It omits the oldest elements if the style limits the
// number of lines.
func printNewest[T any](w io.Writer, list []T, style terminal.Style, write func(*terminal.Printer, []T)) error {
	skipped := 0
	if style.Lines > 0 {
		skipped = max(0, len(list)-style.Lines)
	}
	for ; ; skipped++ {
		p := terminal.Printer{Style: style}
		write(&p, list[skipped:])
		if skipped > 0 {
			p.Line("%s", terminal.Dim.Paint("--all also shows the older ones."))
		}
		if p.Fits() || skipped >= len(list)-1 {
			return p.Print(w)
		}
	}
}

func printFences(p *terminal.Printer, fences []Fence) {
	if len(fences) == 0 {
		p.Line("No fence is stored.")
	} else {
		t := terminal.Table{{"FENCE", "NODE", "STATE", "ORDERED", "TRIES", "BY", "PROOFS", "REASON"}}
		for _, one := range fences {
			t = append(t, []string{
				terminal.Bold.Paint(fmt.Sprint(one.ID)),
				one.Node,
				fenceColor(one.State).Paint(one.State),
				p.Style.Ago(one.Ordered) + " ago",
				fmt.Sprint(one.Attempt),
				terminal.Dash(one.Executor),
				terminal.Dash(proofKinds(one.Proofs)),
				one.Reason,
			})
		}
		p.Table(t, "TRIES", "BY")
	}
}

func fenceColor(state string) terminal.Color {
	switch core.FenceState(state) {
	case core.FenceConfirmed:
		return terminal.Green
	case core.FenceRequested:
		return terminal.Yellow
	case core.FenceFailed:
		return terminal.Red
	case core.FenceObsolete:
	}
	return ""
}

func proofKinds(proofs []FenceProof) string {
	var kinds []string
	for _, p := range proofs {
		if !slices.Contains(kinds, p.Kind) {
			kinds = append(kinds, p.Kind)
		}
	}
	return strings.Join(kinds, " ")
}

// FenceText writes one fence as text: its request, attempts, services and proofs.
func FenceText(w io.Writer, f Fence, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	p.Wrap("", "", fmt.Sprintf("%s: %s. %s.", terminal.Bold.Paint(fmt.Sprintf("Fence %d of %s", f.ID, f.Node)), fenceColor(f.State).Paint(f.State), terminal.Capitalize(f.Explanation)), 0)
	p.Line("\nboot            %s", f.Instance)
	p.Line("last heartbeat  %s", terminal.LocalTime(f.LastHeard))
	by := "by the leader"
	if f.RequestedBy != "" {
		by = "at the request of " + f.RequestedBy
	}
	p.Wrap("requested       ", "                ", fmt.Sprintf("%s %s: %s", terminal.LocalTime(f.Ordered), by, f.Reason), 16)
	p.Wrap("allowed         ", "                ", allowedMeans(f), 16)
	switch {
	case f.Attempt == 0:
		p.Wrap("attempts        ", "                ", "none: the proof arrived before the first attempt", 16)
	default:
		text := fmt.Sprintf("%d, the last one by %s at %s", f.Attempt, terminal.Dash(f.Executor), terminal.LocalTime(f.Tried))
		if f.Note != "" {
			text += ": " + f.Note
		}
		p.Wrap("attempts        ", "                ", text, 16)
	}
	p.Line("closed          %s", terminal.LocalTime(f.Closed))
	printFenceTargets(&p, f.Targets)
	printFenceProofs(&p, f.Proofs)
	if len(f.Steps) > 0 {
		p.Line("\nEvents:")
		for _, e := range f.Steps {
			head := "  " + terminal.LocalTime(e.At) + "  "
			p.Wrap(head, strings.Repeat(" ", len(head)), e.Line(), len(head))
		}
	}
	return p.Print(w)
}

func printFenceTargets(p *terminal.Printer, targets []FenceTarget) {
	if len(targets) == 0 {
		p.Line("\nNo service waits for it.")
		return
	}
	p.Line("\nServices:")
	for _, t := range targets {
		p.Wrap("  ", "    ", fmt.Sprintf("%s (epoch %d): %s.", t.Service, t.Epoch, t.Explanation), 4)
	}
}

func printFenceProofs(p *terminal.Printer, proofs []FenceProof) {
	if len(proofs) == 0 {
		p.Line("\nNo proofs.")
		return
	}
	p.Line("\nProofs:")
	for _, proof := range proofs {
		about := "the whole node"
		if proof.Scope != string(core.ScopeNode) {
			about = fmt.Sprintf("%s (epoch %d)", proof.Service, proof.Epoch)
		}
		p.Wrap("  ", "    ", fmt.Sprintf("%s for %s: %s. Read by %s at %s: %s.",
			terminal.Bold.Paint(proof.Kind), about, proof.Meaning, proof.By, terminal.LocalTime(proof.At), proof.Reading), 4)
	}
}

// allowedMeans returns how the fence may get its proofs.
func allowedMeans(f Fence) string {
	text := "read the power state, cut off storage"
	if f.MayPowerOff {
		text += ", power off"
	}
	if f.WholeNode {
		text += ". Only a proof for the whole node counts"
	}
	return text
}
