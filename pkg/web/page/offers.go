package page

import (
	"net/url"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/web"
)

// offer is a link to the confirmation page of an action.
type offer struct {
	Kind    string
	Service string
	Node    string
	Text    string
	About   string // service, node or card, for screen readers
}

// Link returns the address of the confirmation page.
func (o offer) Link() string {
	query := url.Values{"service": {o.Service}, "node": {o.Node}}
	if o.Kind == Mute || o.Kind == Unmute {
		query = url.Values{"id": {o.About}}
	}
	if o.Kind == StartVM {
		query.Set("id", o.About)
	}
	return "/do/" + o.Kind + "?" + query.Encode()
}

// commandOffers returns the button that does the same as a command in the steps of a card, if it is offered now.
func (v View) commandOffers(command string) []offer {
	if offers := v.vmCommandOffers(command); offers != nil {
		return offers
	}
	all := v.ClusterOffers()
	for _, s := range v.Status.Services {
		if strings.HasSuffix(command, " "+s.Name) {
			all = append(all, v.ServiceOffers(s)...)
		}
	}
	for _, n := range v.Status.Nodes {
		all = append(all, v.NodeOffers(n)...)
	}
	for _, h := range v.Status.Hosts {
		all = append(all, v.hostOffers(h)...)
	}
	return slices.DeleteFunc(all, func(o offer) bool {
		return command != strings.TrimSpace("keepone "+strings.ReplaceAll(o.Kind, "-", " ")+" "+o.About)
	})
}

func (v View) muteOffers(c status.Card) []offer {
	switch {
	case !v.mayAct() || !c.CanBeMuted() || c.Wait:
		return nil
	case c.Muted != nil:
		return []offer{{Kind: Unmute, Text: "Show it again", About: c.Muted.ID}}
	}
	return []offer{{Kind: Mute, Text: "Mute", About: c.ID}}
}

// mayAct reports whether the page offers actions: to an operator, while a leader can carry them out.
func (v View) mayAct() bool {
	hasLeader := v.Status.Seen.FromLeader && v.Status.Quorum
	return v.User.Role == web.RoleOperate && hasLeader && !v.isShuttingDown()
}

// isShuttingDown reports whether the cluster is shutting down, or starting after that. Any action would work against it.
func (v View) isShuttingDown() bool {
	power := plan.PowerOf.Of(v.Status.Extra)
	return power != nil && power.Step != ""
}

// ServiceOffers returns the actions for a service that make sense now.
func (v View) ServiceOffers(s status.Service) []offer {
	if !v.mayAct() {
		return nil
	}
	var list []offer
	movable := s.State == status.StateRunning && len(s.Next) > 0 && v.Status.Maintenance == nil
	if movable {
		list = append(list, offer{Switchover, s.Name, "", "Move to another node", s.Name})
	}
	underPacemaker := pacemaker.StatusOf.Of(v.Status.Extra) != nil // only the command line can do a drill then
	mayDrill := v.calm() && v.Drills[s.Name] && !underPacemaker
	if movable && mayDrill {
		list = append(list, offer{DrillFailover, s.Name, "", "Rehearse a failover", s.Name})
	}
	if b := volume.BackupOf.Of(s.Extra); b != nil && b.Time != "" {
		list = append(list, offer{DrillRestore, s.Name, "", "Test the newest backup", s.Name})
	}
	return list
}

// calm reports whether nothing is in progress and every node works. Otherwise a drill is refused.
func (v View) calm() bool {
	return len(v.Status.Requests) == 0 && !slices.ContainsFunc(v.Status.Services, status.Service.IsMissed) &&
		!slices.ContainsFunc(v.Status.Nodes, func(n status.Node) bool { return n.State != string(core.NodeOnline) || !n.Heard || !n.Daemon })
}

// NodeOffers returns the actions for a node that make sense now.
func (v View) NodeOffers(n status.Node) []offer {
	isLost := n.State == string(core.NodeDown) || n.State == string(core.NodeFenced)
	needsPowerOn := isLost && !n.Heard && v.plannedWorkOn(n) == ""
	if v.mayAct() && needsPowerOn && n.CanPowerOn {
		return append(powerOnOffers(n.Name), v.drainOffers(n)...)
	}
	return v.drainOffers(n)
}

// hostOffers returns the actions for a standalone host that make sense now.
func (v View) hostOffers(h status.Host) []offer {
	mayBeOff := h.State != status.HostOnline && h.State != status.HostNotWatched
	if !v.mayAct() || !mayBeOff || !h.CanPowerOn {
		return nil
	}
	return powerOnOffers(h.Name)
}

func powerOnOffers(machine string) []offer {
	return []offer{{Kind: PowerOn, Node: machine, Text: "Power on " + machine, About: machine}}
}

func (v View) drainOffers(n status.Node) []offer {
	isInPlannedWork := v.Roll != nil || v.plannedWorkOn(n) != ""
	switch {
	case !v.mayAct() || n.Witness || isInPlannedWork:
		return nil
	case n.Standby:
		return []offer{{Undrain, "", n.Name, "Undrain " + n.Name, n.Name}}
	}
	return []offer{{Drain, "", n.Name, "Drain " + n.Name, n.Name}}
}

// ClusterOffers returns the actions for the whole cluster.
func (v View) ClusterOffers() []offer {
	switch {
	case !v.mayAct():
		return nil
	case v.Status.Maintenance != nil:
		return []offer{{Kind: MaintenanceOff, Text: "End maintenance mode"}, {Kind: MaintenanceOn, Text: "Extend maintenance mode"}}
	}
	return []offer{{Kind: MaintenanceOn, Text: "Start maintenance mode"}}
}
