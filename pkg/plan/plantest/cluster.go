// Package plantest contains a cluster for the tests of rolls and evacuations. Its tables are those of core. Drains, Ceph and
// OpenNebula are models that act at once.
package plantest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/plan/step"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Cluster has the nodes a, b and c, each with an OSD of its name. b runs the front-end, which is called one.
type Cluster struct {
	requeststest.OneMember
	Health   ceph.Health
	CephCost func(away []string) string // why Ceph needs some nodes; nil: it does not
	NoOut    []string
	VMs      []*VM
	Foreign  map[core.NodeName][]string
	// Fails has the calls that fail: "health", "costs", "noout", "drain", "undrain", "commit", and methods of package opennebula.
	Fails map[string]bool
	// ChangeFacts changes what the leader sees.
	ChangeFacts func(*api.Facts)
	// Log has each change that was requested, such as "drain a". Events has the texts for the history.
	Log, Events []string

	tokens int
}

// New returns a cluster that is well.
func New(t *testing.T) *Cluster {
	t.Helper()
	c := &Cluster{Fails: map[string]bool{}, Foreign: map[core.NodeName][]string{}}
	c.Has = requeststest.NewLed(t, core.Level).Has
	c.At = c.Has.Now.Add(time.Hour)
	return c
}

// Pass lets time pass.
func (c *Cluster) Pass(d time.Duration) { c.At = c.At.Add(d) }

// Note adds a line to Log.
func (c *Cluster) Note(format string, args ...any) {
	c.Log = append(c.Log, fmt.Sprintf(format, args...))
}

// Logged returns Log as one text.
func (c *Cluster) Logged() string { return strings.Join(c.Log, ", ") }

// ChangeNode changes a node in State.
func (c *Cluster) ChangeNode(name core.NodeName, change func(*core.Node)) {
	c.Has.Nodes = maps.Clone(c.Has.Nodes)
	node := c.Has.Nodes[name]
	change(&node)
	c.Has.Nodes[name] = node
}

// SetState sets the state of a node.
func (c *Cluster) SetState(name core.NodeName, state core.NodeState) {
	c.ChangeNode(name, func(n *core.Node) { n.State = state })
}

// SetStandby drains or undrains a node, and moves no service.
func (c *Cluster) SetStandby(name core.NodeName, standby bool) {
	c.ChangeNode(name, func(n *core.Node) { n.Standby = standby })
}

// Boot gives a node its next boot.
func (c *Cluster) Boot(name core.NodeName) {
	c.ChangeNode(name, func(n *core.Node) {
		n.BootID += "+"
		n.State = core.NodeOnline
	})
}

// ChangeFrontEnd changes the service one in State.
func (c *Cluster) ChangeFrontEnd(change func(*core.Service)) {
	c.Has.Services = maps.Clone(c.Has.Services)
	service := c.Has.Services["one"]
	change(&service)
	c.Has.Services["one"] = service
}

// Grant lets a node hold the front-end. With "" no node holds it.
func (c *Cluster) Grant(node core.NodeName, phase core.Phase) {
	c.ChangeFrontEnd(func(s *core.Service) {
		s.Grant = nil
		if node != "" {
			s.Grant = &core.Grant{Node: node, BootID: c.Has.Nodes[node].BootID, Epoch: s.Epoch, Phase: phase}
		}
	})
}

// StopFrontEnd is an operator who stops the front-end.
func (c *Cluster) StopFrontEnd() {
	c.ChangeFrontEnd(func(s *core.Service) {
		s.Stopped = true
		s.Grant = nil
	})
}

// otherThan returns the first node that is not drained, apart from one.
func (c *Cluster) otherThan(node core.NodeName) core.NodeName {
	names := c.Has.NodeNames()
	return names[slices.IndexFunc(names, func(name core.NodeName) bool { return name != node && !c.Has.Nodes[name].Standby })]
}

func (c *Cluster) failure(call string) error {
	if c.Fails[call] {
		return errors.New(call + " fails")
	}
	return nil
}

// Propose implements requests.Cluster.
func (c *Cluster) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	request, isRequest := command.(core.AddRequest)
	if !isRequest {
		return c.commitRow(ctx, command.(core.SetRow))
	}
	if err := c.failure(string(request.RequestKind)); err != nil {
		return core.Refused, err
	}
	c.Note("%s %s", request.RequestKind, request.Node)
	isDrain := request.RequestKind == core.RequestDrain
	c.SetStandby(request.Node, isDrain)
	if isDrain && len(requests.HeldBy(c.Has, request.Node)) > 0 {
		c.Grant(c.otherThan(request.Node), core.PhaseRunning)
	}
	c.Has.Requests = []core.Request{{ID: 1, Kind: request.RequestKind, Token: request.Token, State: core.RequestDone}}
	return core.Done, nil
}

func (c *Cluster) commitRow(ctx context.Context, row core.SetRow) (core.Outcome, error) {
	if err := c.failure("commit"); err != nil {
		return core.Refused, err
	}
	outcome, err := c.OneMember.Propose(ctx, row)
	if err == nil && row.Reason != "" {
		c.Events = append(c.Events, row.Reason)
	}
	return outcome, err
}

// Facts returns what the leader sees. It hears the nodes that are online in State.
func (c *Cluster) Facts(context.Context) api.Facts {
	view := core.View{Settled: true, Voters: c.Has.NodeNames(), Nodes: map[core.NodeName]core.NodeView{}}
	for name, node := range c.Has.Nodes {
		if node.State == core.NodeOnline {
			report := &core.Report{BootID: node.BootID, Level: core.Level, Ready: map[core.ServiceName]core.Ready{"one": {OK: true}}}
			view.Nodes[name] = core.NodeView{Live: core.LiveOnline, BootID: node.BootID, Daemon: true, Report: report}
		}
	}
	facts := api.Facts{Quorum: true, Leader: "a", Now: c.At, View: view}
	if c.ChangeFacts != nil {
		c.ChangeFacts(&facts)
	}
	return facts
}

func (c *Cluster) askCeph(_ context.Context, r helper.Request) (helper.Response, error) {
	switch {
	case r.Costs != nil:
		cost := &storage.Cost{}
		if c.CephCost != nil {
			cost.Reason = c.CephCost(r.Costs.Names)
		}
		return helper.Response{Cost: cost}, c.failure("costs")
	case r.Health != nil:
		health := c.Health
		for _, node := range r.Health.Nodes {
			if !slices.Contains(c.NoOut, string(node.Name)) {
				health.Unflagged = append(health.Unflagged, string(node.Name))
			}
		}
		return helper.Response{Health: &health}, c.failure("health")
	case c.Fails["noout"]:
		return helper.Response{}, c.failure("noout")
	case r.NoOut.Set:
		c.Note("noout %s", r.NoOut.OSDs[0])
		c.NoOut = append(c.NoOut, r.NoOut.OSDs...)
	default:
		c.Note("unset %s", r.NoOut.OSDs[0])
		c.NoOut = slices.DeleteFunc(c.NoOut, func(osd string) bool { return slices.Contains(r.NoOut.OSDs, osd) })
	}
	return helper.Response{}, nil
}

// Daemon returns a new keeponed on the present boot of a node. That of a leads.
func (c *Cluster) Daemon(node core.NodeName) *step.Daemon {
	server := &requests.Server{Node: node, Cluster: c, Log: slog.New(slog.DiscardHandler), Facts: c.Facts}
	server.Token = func() string {
		c.tokens++
		return fmt.Sprint("token", c.tokens)
	}
	c.handleOpenNebula(server)
	return &step.Daemon{
		Server: server, Boot: c.Has.Nodes[node].BootID, AskCeph: c.askCeph,
		Leads: func() bool { return node == "a" },
		View:  func(core.State) core.View { return c.Facts(context.Background()).View },
	}
}
