package opennebula

import (
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// This file contains what State remembers about the restarts of single VMs. The holder of a front-end writes it.

// RecentRestarts contains a row for each front-end, with the oldest batch first.
var RecentRestarts = table.Table[RestartLog]{Name: "recent-restarts"}

// RestartLog lists the VMs that keepone has restarted. The start after a power outage is not among them.
type RestartLog []RestartBatch

// RestartBatch lists the VMs that were restarted at about the same time.
type RestartBatch struct {
	At   core.Time
	Wall time.Time `json:",omitzero"`
	VMs  []int     // a VM may be listed more than once
	// Routes divides VMs by their hosts. Version 0.5.0 has stored none.
	Routes []RestartRoute `json:",omitempty"`
}

// RestartRoute lists the VMs that went from one host to another, or to the same one, for one cause. Hosts have OpenNebula's names.
type RestartRoute struct {
	Cause    RestartCause
	From, To string
	VMs      []int
}

// RestartCause is why keepone has started a VM.
type RestartCause string

// The values of RestartCause.
const (
	AfterLoss  RestartCause = "host-lost"
	AfterCrash RestartCause = "crash"
	OnRequest  RestartCause = "request"
)

// Restart is one start of a VM by keepone.
type Restart struct {
	Time  time.Time    `json:"time"`  // when it ran again
	Cause RestartCause `json:"cause"` // "host-lost", "crash" or "request"
	From  string       `json:"from"`  // the host on which it was before
	To    string       `json:"to"`    // the host on which it was started

	At core.Time `json:"-"`
}

// Instant returns when the VM ran again.
func (r Restart) Instant() Instant { return Instant{At: r.At, Wall: r.Time} }

const (
	// RestartWindow is the time within which the restarts of one VM are limited.
	RestartWindow = time.Hour
	// Beyond that window, the log keeps so many batches and VMs, because each restart rewrites the row.
	maxOldBatches  = 100
	maxOldRestarts = 2000
	// batchTime is how long restarts share one time.
	batchTime = 5 * time.Second
)

// RestartLogOf returns the row of a front-end, or an empty one.
func RestartLogOf(s *core.State, service core.ServiceName) RestartLog {
	row, _ := RecentRestarts.Get(s, string(service))
	return row.Value
}

// Add returns the log with a restart, whose time is not before that of the last batch.
func (l RestartLog) Add(vm int, r Restart) RestartLog {
	if len(l) == 0 || r.At.Sub(l[len(l)-1].At) > batchTime {
		l = append(l.withoutOldest(r.At), RestartBatch{At: r.At, Wall: r.Time.Truncate(time.Second)})
	}
	batch := &l[len(l)-1]
	batch.VMs = append(batch.VMs, vm)
	at := slices.IndexFunc(batch.Routes, func(route RestartRoute) bool {
		return route.Cause == r.Cause && route.From == r.From && route.To == r.To
	})
	if at < 0 {
		at = len(batch.Routes)
		batch.Routes = append(batch.Routes, RestartRoute{Cause: r.Cause, From: r.From, To: r.To})
	}
	batch.Routes[at].VMs = append(batch.Routes[at].VMs, vm)
	return l
}

func (l RestartLog) withoutOldest(now core.Time) RestartLog {
	batches, restarts := 0, 0
	for i, batch := range slices.Backward(l) {
		if now.Sub(batch.At) < RestartWindow {
			continue
		}
		batches++
		restarts += len(batch.VMs)
		if batches > maxOldBatches || restarts > maxOldRestarts {
			return l[i+1:]
		}
	}
	return l
}

// Counts returns the number of restarts within RestartWindow, by VM.
func (l RestartLog) Counts(now Instant) map[int]int {
	counts := map[int]int{}
	for _, batch := range l {
		if now.Sub(Instant{At: batch.At, Wall: batch.Wall}) >= RestartWindow {
			continue
		}
		for _, vm := range batch.VMs {
			counts[vm]++
		}
	}
	return counts
}

// All returns each restart with its VM, the oldest first.
func (l RestartLog) All() iter.Seq2[int, Restart] {
	return func(yield func(int, Restart) bool) {
		for _, batch := range l {
			for _, route := range batch.Routes {
				restart := Restart{At: batch.At, Time: batch.Wall, Cause: route.Cause, From: route.From, To: route.To}
				for _, vm := range route.VMs {
					if !yield(vm, restart) {
						return
					}
				}
			}
		}
	}
}

// Newest returns the last restart of each VM.
func (l RestartLog) Newest() map[int]Restart { return maps.Collect(l.All()) }
