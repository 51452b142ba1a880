package whatif

import (
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// ManagerForecast is what Pacemaker's own scheduler would do with the services, now and after the loss of each node.
type ManagerForecast struct {
	Unknown   string `json:",omitempty"` // why the other fields are incomplete
	IsPending bool   `json:",omitempty"` // Unknown will be over within seconds
	SparesVMs bool   `json:",omitempty"` // the gate holds back the fence of a silent node

	Now    Placements                    `json:",omitempty"` // once Pacemaker has done what it is about to do
	Losses map[core.NodeName]ManagerLoss `json:",omitempty"`
}

// ManagerLoss is the forecast for the loss of one node.
type ManagerLoss struct {
	NoQuorum string     `json:",omitempty"` // why corosync would have none
	Services Placements `json:",omitempty"` // those that run now
}

// Placements contains the placement of each service.
type Placements map[core.ServiceName]Placement

// Placement says where a service would run, or why it would be down.
type Placement struct {
	// Nodes begins with that node. For a service that loses its node, the others follow in Pacemaker's order of preference.
	Nodes  []core.NodeName `json:",omitempty"`
	Cause  string          `json:",omitempty"` // if there is no node
	Remedy string          `json:",omitempty"` // empty if the cause was not found
}

// Errors for a prediction that depends on Pacemaker.
var (
	ErrManagerUnknown = errors.New("it is not known what Pacemaker would do")
	ErrManagerPending = fmt.Errorf("%w yet; try again in a few seconds", ErrManagerUnknown)
)

// IsTemporary reports whether a prediction that has failed will probably be possible within seconds.
func IsTemporary(err error) bool {
	return errors.Is(err, ErrLeaderTooNew) || errors.Is(err, ErrManagerPending)
}

// Err returns why the forecast can't be used, or nil. Like all methods it accepts a nil forecast, which has no objections.
func (f *ManagerForecast) Err() error {
	switch {
	case f == nil || f.Unknown == "":
		return nil
	case f.IsPending:
		return fmt.Errorf("%w: %s", ErrManagerPending, f.Unknown)
	}
	return fmt.Errorf("%w: %s", ErrManagerUnknown, f.Unknown)
}

// After returns the placement of a service after the loss of a node. It returns false if there is no forecast for it.
func (f *ManagerForecast) After(lost core.NodeName, service core.ServiceName) (Placement, bool) {
	if f == nil {
		return Placement{}, false
	}
	p, isKnown := f.Losses[lost].Services[service]
	return p, isKnown
}

// WhyQuorumNeeds returns why corosync would have no quorum without a node, or "".
func (f *ManagerForecast) WhyQuorumNeeds(node core.NodeName) string {
	if f == nil {
		return ""
	}
	return f.Losses[node].NoQuorum
}

// Successors returns those of keepone's candidates on which Pacemaker would start a service after the loss of its holder.
func (f *ManagerForecast) Successors(holder core.NodeName, service core.ServiceName, candidates []core.NodeName) []core.NodeName {
	p, isKnown := f.After(holder, service)
	if !isKnown {
		return candidates
	}
	return slices.DeleteFunc(slices.Clone(p.Nodes), func(node core.NodeName) bool { return !slices.Contains(candidates, node) })
}

// Text returns the cause with its remedy.
func (p Placement) Text() string {
	if p.Remedy == "" {
		return p.Cause
	}
	return p.Cause + ". To change that: " + p.Remedy
}

// applyManager corrects an outcome by what Pacemaker would do. keepone's own obstacles come first, because Pacemaker sees
// only their effect.
func (w *simulation) applyManager(o *Outcome) {
	p, isKnown := w.loss.Manager.After(w.loss.Node, o.Service)
	if !isKnown || o.Missing != "" {
		return
	}
	if o.Held {
		ready := o.Candidates
		o.Candidates = w.loss.Manager.Successors(w.loss.Node, o.Service, ready)
		if len(p.Nodes) > 0 && !slices.Contains(ready, p.Nodes[0]) {
			o.Missing = fmt.Sprintf("Pacemaker would start it on %s, which can't run it now", p.Nodes[0])
		}
	}
	switch {
	case len(p.Nodes) == 0:
		o.Holder, o.Running = "", false
		o.Missing, o.manager = p.Text(), &p
	case !o.Held && o.Running:
		o.Holder = p.Nodes[0] // a colocation can move it
	}
}
