package scheduler

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/cibxml"
)

// Scheduler runs Pacemaker's scheduler on copies of a CIB.
type Scheduler struct {
	Dir string // for the copies; empty for the default folder of temporary files
}

// maxTransitions is one more than the start of a promotable resource and of what depends on it can need.
const maxTransitions = 5

var errRestless = errors.New("its scheduler keeps starting and stopping resources: `crm_simulate -LS` shows which")

// outcome is a cluster before some events, and after Pacemaker has done everything about them.
type outcome struct {
	cib           *cibxml.Element // before
	before, after crm.Status
	actions       []crm.Action
	settled       []byte // the CIB after
}

// settle runs the scheduler until it changes nothing more.
func (s Scheduler) settle(ctx context.Context, cib *cibxml.Element, events crm.Events) (outcome, error) {
	file, err := s.copyOf(cib)
	if err != nil {
		return outcome{}, err
	}
	defer file.Remove()
	o := outcome{cib: cib}
	for round := range maxTransitions {
		t, err := file.Simulate(ctx, events)
		if err != nil {
			return outcome{}, err
		}
		if round == 0 {
			o.before = t.Before
		}
		o.after = t.After
		o.actions = append(o.actions, t.Actions...)
		if !slices.ContainsFunc(t.Actions, changesResource) {
			o.settled, err = file.Read()
			return o, err
		}
		events = crm.Events{} // the copy has their effect
	}
	return outcome{}, errRestless
}

// changesResource is false for the actions that crm_simulate may repeat forever, because it does not record their effect.
func changesResource(a crm.Action) bool { return a.Task != "monitor" && a.Task != "cancel" }

func (s Scheduler) copyOf(cib *cibxml.Element) (crm.Copy, error) {
	text, err := cib.Text()
	if err != nil {
		return crm.Copy{}, err
	}
	return crm.NewCopy(s.Dir, text)
}

// nodeOf returns the node on which a service runs in the end, or "".
func (o outcome) nodeOf(service core.ServiceName) core.NodeName {
	return runsOn(o.after, o.cib.ResourceOf(cibxml.ContainerAgent, service))
}

// formerNodeOf returns the node on which a service ran before the events, or "".
func (o outcome) formerNodeOf(service core.ServiceName) core.NodeName {
	return runsOn(o.before, o.cib.ResourceOf(cibxml.ContainerAgent, service))
}

func runsOn(s crm.Status, resource string) core.NodeName {
	for _, r := range s.Resources {
		isStarted := r.Role == "Started" && !r.Failed && len(r.Nodes) == 1
		if r.ID != resource || !isStarted {
			continue
		}
		if n := s.Node(r.Nodes[0]); n != nil && n.Online && !n.Unclean {
			return core.NodeName(n.Name)
		}
	}
	return ""
}

// isDisabled reports whether an operator wants a resource of the service to be stopped.
func (o outcome) isDisabled(service core.ServiceName) bool {
	own := []string{o.cib.ResourceOf(cibxml.ContainerAgent, service), o.cib.ResourceOf(cibxml.VolumeAgent, service)}
	return slices.ContainsFunc(o.before.Resources, func(r crm.Resource) bool {
		return slices.Contains(own, r.ID) && strings.EqualFold(r.TargetRole, "Stopped")
	})
}
