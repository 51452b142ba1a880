package daemon

import (
	"maps"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// verdictMaxAge is how long a verdict stays valid after the leader's last response to a report.
const verdictMaxAge = 5 * time.Second

// Verdict is the leader's response to a member's report: what that member may do for each service.
type Verdict struct {
	Eligible map[core.ServiceName]core.Eligibility `json:",omitempty"`
}

// Judge returns the verdict on a member. Only a leader calls it.
func Judge(state core.State, view core.View, now core.Time, member core.NodeName) Verdict {
	v := Verdict{Eligible: map[core.ServiceName]core.Eligibility{}}
	for service, nodes := range core.Eligibilities(state, view, now) {
		if eligible, ok := nodes[member]; ok {
			v.Eligible[service] = eligible
		}
	}
	return v
}

// Verdicts keeps the newest verdict on this node.
type Verdicts struct {
	mu      sync.Mutex
	newest  map[core.ServiceName]core.Eligibility
	at      boottime.Time
	Changed func() // called when a verdict differs from the last one
}

// Set takes a verdict. It ignores an empty one: the member that sent it does not lead yet, or
// Pacemaker does not manage the cluster.
func (s *Verdicts) Set(now boottime.Time, v Verdict) {
	if len(v.Eligible) == 0 {
		return
	}
	s.mu.Lock()
	same := maps.Equal(s.newest, v.Eligible) && s.at != 0
	s.newest, s.at = v.Eligible, now
	s.mu.Unlock()
	if !same {
		s.Changed()
	}
}

func (s *Verdicts) isRecent(now boottime.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.isStale(now)
}

func (s *Verdicts) isStale(now boottime.Time) bool { return s.at == 0 || now.Sub(s.at) > verdictMaxAge }

// All returns what this node may do now. Without a recent verdict the node keeps the services that it holds, and
// can take no others.
func (s *Verdicts) All(now boottime.Time, state core.State, self core.NodeName, bootID core.BootID) map[core.ServiceName]core.Eligibility {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[core.ServiceName]core.Eligibility{}
	stale := s.isStale(now)
	for _, spec := range state.Spec.Services {
		eligible, ok := s.newest[spec.Name]
		g := state.Services[spec.Name].Grant
		holds := g != nil && g.Node == self && g.BootID == bootID
		switch {
		case ok && !stale:
		case holds:
			eligible = state.HolderEligibility(spec.Name)
		default:
			eligible = core.Eligibility{Reason: "no leader responds to this node, so it can't run any service"}
		}
		all[spec.Name] = eligible
	}
	return all
}
