package requests

import (
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
)

// CheckShown returns an error if the author of a request saw an older state. The error says who changed the state.
func CheckShown(s core.State, ask api.Request) error {
	change := ""
	switch ask.Kind {
	case core.RequestDrain, core.RequestUndrain:
		change = requestSince(s, ask.Shown.Event, ask.Node, core.RequestDrain, core.RequestUndrain)
	case core.RequestMaintenance, core.RequestMaintenanceOff:
		change = requestSince(s, ask.Shown.Event, "", core.RequestMaintenance, core.RequestMaintenanceOff)
	default:
		change = moveSince(s, ask.Service, ask.Shown)
	}
	return refuseChange(change)
}

// checkMuteShown returns an error if somebody has muted a card after the author of a request saw it.
func checkMuteShown(s *core.State, ask api.Mute) error {
	row, isMuted := status.MuteTable.Get(s, ask.ID)
	next := slices.IndexFunc(s.History, func(e core.Event) bool { return e.ID > ask.ShownEvent })
	wasMutedSince := isMuted && next >= 0 && row.At >= s.History[next].At
	if ask.ShownEvent == 0 || !wasMutedSince {
		return nil
	}
	return refuseChange(fmt.Sprintf("%s muted %s for %s at %s",
		history.Person(row.Value.By), ask.ID, terminal.Duration(row.Value.For.Seconds()), row.Wall.Local().Format(clockFormat)))
}

// refuseChange returns the refusal for a sentence about a change, or nil if that is empty.
func refuseChange(change string) error {
	if change == "" {
		return nil
	}
	return rpc.Refuse("%s. Nothing was done: check the new state first", change)
}

const clockFormat = "15:04"

func clockOf(e core.Event) string { return e.Wall.Local().Format(clockFormat) }

// requestSince returns the newest request of these kinds for a node after an event, as a sentence, or "". node is empty for
// the whole cluster.
func requestSince(s core.State, shown uint64, node core.NodeName, kinds ...core.RequestKind) string {
	for _, e := range slices.Backward(s.History) {
		kind, by, _ := history.Requested(e)
		if shown == 0 || e.ID <= shown || e.Node != node || !slices.Contains(kinds, kind) {
			continue
		}
		did := map[core.RequestKind]string{
			core.RequestDrain: "drained " + string(e.Node), core.RequestUndrain: "undrained " + string(e.Node),
			core.RequestMaintenance: "started or extended maintenance mode", core.RequestMaintenanceOff: "turned maintenance mode off",
		}[kind]
		return fmt.Sprintf("%s %s at %s", history.Person(by), did, clockOf(e))
	}
	return ""
}

// moveSince returns a sentence about who has moved a service whose holder or epoch differs from what was shown, or
// "".
func moveSince(s core.State, name core.ServiceName, shown api.Shown) string {
	svc, known := s.Services[name]
	holder := core.NodeName("no node")
	if svc.Grant != nil {
		holder = svc.Grant.Node
	}
	sameHolder := shown.Holder == "" || shown.Holder == holder
	sameEpoch := shown.Epoch == 0 || (shown.Epoch == svc.Epoch && svc.Grant != nil)
	if !known || (sameHolder && sameEpoch) {
		return ""
	}
	grant := core.Event{}
	for _, e := range slices.Backward(s.History) {
		kind, by, asked := history.Requested(e)
		drainsOldHolder := kind == core.RequestDrain && e.Node == grant.From && e.Node != ""
		moves := drainsOldHolder || (e.Service == name && kind != core.RequestHostFence)
		isGrant := e.Service == name && e.Kind == core.EventGrant
		switch {
		case isGrant && grant.ID == 0 && svc.Grant != nil:
			grant = e
		case e.Service == name && history.Answers(e) && grant.ID != 0:
			return fmt.Sprintf("keepone moved %s to %s at %s", name, holder, clockOf(grant))
		case e.Service == name && history.Answers(e) && svc.Grant == nil:
			return fmt.Sprintf("%s is not running on any node now", name)
		case asked && moves && grant.ID != 0:
			return fmt.Sprintf("%s moved %s to %s at %s", history.Person(by), name, holder, clockOf(grant))
		case asked && moves && svc.Grant == nil:
			return fmt.Sprintf("%s requested a %s of %s at %s", history.Person(by), kind, name, clockOf(e))
		}
	}
	return fmt.Sprintf("%s is on %s at epoch %d", name, holder, svc.Epoch)
}
