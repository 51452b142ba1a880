package report

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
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

// failoverShown is how long the text of a status shows the times of a failover.
const failoverShown = 24 * time.Hour

// addStart adds the progress of the service's start, or how long the start took.
func (b builder) addStart(svc *Service) {
	name := core.ServiceName(svc.Name)
	svc.software = b.state.Spec.Software(name)
	svc.Booting = svc.State == StateStarting && slices.Contains(b.facts.Own[core.NodeName(svc.Holder)].Booting, name)
	if svc.State != StateRunning {
		return
	}
	for _, e := range slices.Backward(b.state.History) {
		if e.Service == name && e.Phases != nil && event.Answers(e) {
			svc.LastStart = &LastStart{
				Event: e.ID, Kind: string(e.Kind), At: e.Wall.UTC(),
				Keepone: Seconds(e.Phases.Total() - e.Phases.Probe), Service: Seconds(e.Phases.Probe),
			}
			return
		}
	}
}

// printStart writes what a starting service waits for, or the times of a recent failover.
func printStart(p *terminal.Printer, s Service, now time.Time) {
	switch last := s.LastStart; {
	case s.Booting:
		p.Wrap("", "  ", fmt.Sprintf("The container of %s runs on %s. Waiting for %s to start in it.", s.Name, s.Holder, s.software), 0)
	case last != nil && last.Kind == string(core.EventFailover) && now.Sub(last.At) < failoverShown:
		text := fmt.Sprintf("Failover of %s: keepone needed %s", s.Name, terminal.Duration(last.Keepone))
		if last.Service > 0 { // otherwise no probe shows when it responds
			text += fmt.Sprintf(", and %s %s to start", s.software, terminal.Duration(last.Service))
		}
		p.Wrap("", "  ", fmt.Sprintf("%s. See `keepone explain %d`.", text, last.Event), 0)
	}
}
