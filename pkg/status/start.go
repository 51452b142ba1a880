package status

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// LastStart describes the most recent start of a running service, divided into keepone's time and the service's
// own.
type LastStart struct {
	Event   uint64    `json:"event"` // its ID in the history
	Kind    string    `json:"kind"`  // "started", "failover" or "switchover"
	At      time.Time `json:"at"`
	Keepone float64   `json:"keeponeSeconds"` // until the container ran: all phases but "probe"
	// from then until the service responded: the start of OpenNebula itself
	Service float64 `json:"serviceSeconds"`
}

// addStart adds the progress of the service's start, or how long the start took.
func (b builder) addStart(svc *Service) {
	name := core.ServiceName(svc.Name)
	svc.Software = b.state.Spec.Software(name)
	svc.Booting = svc.State == StateStarting && slices.Contains(b.facts.Own[core.NodeName(svc.Holder)].Booting, name)
	if svc.State != StateRunning {
		return
	}
	for _, e := range slices.Backward(b.state.History) {
		if e.Service == name && e.Phases != nil && history.Answers(e) {
			svc.LastStart = &LastStart{
				Event: e.ID, Kind: string(e.Kind), At: e.Wall.UTC(),
				Keepone: Seconds(e.Phases.Total() - e.Phases.Probe), Service: Seconds(e.Phases.Probe),
			}
			return
		}
	}
}
