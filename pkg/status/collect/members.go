package collect

import (
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Reported is the part of a node's report that only a status shows.
type Reported struct {
	Own        api.Own
	Probes     map[core.ServiceName][]core.FailedProbe // failing probes
	ClockAhead time.Duration                           // relative to this node's wall clock
}

// Members keeps the newest report of each node. The zero value is ready for use.
type Members struct {
	mu     sync.Mutex
	newest map[core.NodeName]received
}

type received struct {
	Reported
	at boottime.Time
}

// Set stores the report of a node.
func (m *Members) Set(name core.NodeName, r Reported, now boottime.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.newest == nil {
		m.newest = map[core.NodeName]received{}
	}
	m.newest[name] = received{r, now}
}

// LeaseEnds returns the lease expiries that nodes have reported, in cluster time.
func (m *Members) LeaseEnds(now boottime.Time, cluster core.Time) []core.LeaseEnd {
	m.mu.Lock()
	defer m.mu.Unlock()
	var list []core.LeaseEnd
	for name, r := range m.newest {
		for service, end := range r.Own.Ended {
			list = append(list, core.LeaseEnd{
				Service: service, Node: name, Epoch: end.Epoch, At: cluster.Add(-end.Ago - now.Sub(r.at)), PausedFor: end.PausedFor,
			})
		}
	}
	return list
}

// add adds the reports to the facts. Failing probes count only while their node reports.
func (m *Members) add(f *api.Facts) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f.Own = map[core.NodeName]api.Own{}
	f.Clocks = map[core.NodeName]time.Duration{}
	f.Failing = api.FailedProbes{}
	for name, r := range m.newest {
		f.Own[name] = r.Own
		f.Clocks[name] = r.ClockAhead
		if f.View.Nodes[name].Report != nil && len(r.Probes) > 0 {
			f.Failing[name] = r.Probes
		}
	}
}
