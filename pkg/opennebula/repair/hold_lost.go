package repair

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/node/sshgate"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// resumeLostHold handles hosts that holdHosts has disabled although State has no pending comparison. Nothing else would
// enable them.
//
// If their mark is that of the finished comparison, OpenNebula's database has lost their release in a crash. Any other mark
// belongs to a rollback that `keepone recover` has lost with the end of the log.
func (r *repair) resumeLostHold(ctx context.Context, service core.Service) error {
	isMarked := func(h oned.Offer) bool { return h.Held }
	if !slices.ContainsFunc(r.inventory.Hosts, isMarked) {
		return nil
	}
	held, err := r.client.HeldHosts(ctx)
	if err != nil {
		return r.unanswered(err)
	}
	state := r.server.Cluster.State()
	if state.Services[r.service].TurnedBack != service.TurnedBack || !r.isHere() {
		return nil // the marks may belong to a rollback that has started since the inspection
	}
	needsRelease := false
	for _, h := range r.facts.Hosts {
		switch {
		case held[h.ID] == "":
		case h.State != oned.HostDisabled:
			// An operator has changed the host. With the mark, its next drain or loss would look like a lost rollback.
			needsRelease = true
		case held[h.ID] == sshgate.Mark(service.TurnedBack):
			needsRelease = true
		default:
			return r.server.recordLostRollback(ctx, r.service, "host "+core.Truncate(h.Name, access.MaxHostName)+" is disabled")
		}
	}
	if needsRelease {
		return r.releaseHosts(ctx)
	}
	return nil
}

// recordLostRollback makes the comparison pending again. symptom is what the rollback has left. I3: the database may list a
// VM on another host than the one that runs it, so OpenNebula must not simply continue.
func (s *Server) recordLostRollback(ctx context.Context, service core.ServiceName, symptom string) error {
	if err := s.Commit(ctx, core.TurnBack{Service: service, Cause: core.TurnRollback}); err != nil {
		return err
	}
	s.AddEvent(ctx, core.AddEvent{
		EventKind: core.EventRepair, Service: service, Node: s.Node,
		Reason: symptom + " because of a rollback or restore that is missing from the history: " +
			"the virtual machines have to be compared with the hosts again",
	})
	return nil
}
