// Package sim plays whole clusters in virtual time, for tests. Equal seeds give equal runs.
// Decisions, leases, the agent, fencing and the steps of a start are the product's code. What they
// use is a model, with its faults.
package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
)

// World is one cluster with everything that it uses.
type World struct {
	now             time.Duration // true time since the beginning
	calm            time.Duration // of that: skipped, because nothing happened
	watched         bool          // see Watch
	queue           queue
	runs            *process // nil: no process runs, but an event
	rng             *rand.Rand
	shape           Shape
	nodes           []*node
	hosts           []*node // that do not run keepone
	names           map[core.NodeName]*node
	net             *network
	clients         serviceNetwork
	raft            *raft
	ceph            *ceph
	cloud           *cloud // nil: there are no virtual machines
	plant           plant
	checks          *checks
	excused         Excused
	predictions     Predictions
	openPredictions int
	ring            *ring // nil: no cluster manager
	trace           *trace
	faults          *faultSet
	busy            int // starts, stops and fences that have not ended
	tokens          int // of requests
	journal         journal
	powerOffs       map[core.BootID]time.Duration // when keepone last ordered the power-off of each boot
	backups         map[core.ServiceName]*backups
	document        core.Spec // what the cluster document has while no fault changes it

	finalizes bool // no node gets an older version again
}

// New creates a cluster without faults.
func New(shape Shape, verbose bool) *World {
	w := &World{
		excused: newExcused(), rng: source(shape.Seed), shape: shape,
		names: map[core.NodeName]*node{}, backups: map[core.ServiceName]*backups{}, trace: newTrace(verbose), clients: serviceNetwork{unplugged: map[*node]bool{}, wrongVLAN: map[*node]bool{}},
	}
	w.powerOffs = map[core.BootID]time.Duration{}
	spec := makeSpec(shape)
	w.document = spec
	w.plant = plant{ups: upsModel{truth: nut.Reading{Charge: fullCharge}}, noOut: map[string]bool{}, ran: map[string]bool{}}
	w.journal = journal{serving: make([]string, shape.Services), closed: shape.Seed > 0 && !verbose}
	w.net, w.ceph, w.checks, w.faults = newNetwork(w), newCeph(w), newChecks(w), newFaultSet()
	for i := range spec.Nodes {
		w.nodes = append(w.nodes, newNode(w, i, spec.Nodes[i]))
		w.names[spec.Nodes[i].Name] = w.nodes[i]
	}
	w.addHosts(spec)
	w.cloud = newCloud(w)
	for range shape.Services {
		w.ceph.images = append(w.ceph.images, newImage(w))
		w.backups[service(len(w.ceph.images)-1)] = &backups{files: map[int]map[int]object{}, truth: map[int]content{}}
	}
	if shape.Manager == core.ManagerPacemaker {
		w.ring = newRing(w, spec)
	}
	w.raft = newRaft(w, spec)
	for _, n := range w.nodes {
		if shape.Scripted {
			n.cib = newConf().change(func(c *conf) {
				for i := range shape.Services {
					c.unmanaged[service(i)] = true
				}
			})
		}
		n.startGuard()
		n.startDaemon()
		n.startPacemaker()
	}
	w.raft.reconsider()
	if shape.Scripted {
		w.scripted()
	}
	return w
}

// managed reports whether Pacemaker orders the services.
func (w *World) managed() bool { return w.ring != nil }

// at lets something happen later. A negative d means now.
func (w *World) at(d time.Duration, do func()) {
	w.queue.push(event{at: w.now + max(d, 0), do: do})
}

// on is at for something that happens on a node. It waits while the node is paused, and does not
// happen after the node has lost its power.
func (w *World) on(n *node, d time.Duration, do func()) {
	w.queue.push(event{at: w.now + max(d, 0), node: n, life: n.boots, do: do})
}

// Run lets time pass until then, or until a check fails.
func (w *World) Run(until time.Duration) {
	for !w.checks.failed() {
		e, ok := w.queue.peek()
		if !ok || e.at > until {
			w.now = max(w.now, until)
			return
		}
		w.step()
	}
}

// step lets the next event happen.
func (w *World) step() {
	e := w.queue.pop()
	w.now = e.at
	if e.node != nil {
		if e.node.boots != e.life || !e.node.power {
			return
		}
		if e.node.paused {
			e.node.frozen = append(e.node.frozen, e)
			return
		}
	}
	w.trace.mix(uint64(e.at), e.seq)
	e.do()
	w.checks.after()
}

// source returns the random numbers of a seed. Without a seed each one is the same, which picks the
// first of several, so that no draw depends on the number of draws before it.
func source(seed uint64) *rand.Rand {
	if seed == 0 {
		return rand.New(same{})
	}
	return rand.New(rand.NewPCG(seed, 2))
}

type same struct{}

func (same) Uint64() uint64 { return 1<<52 + 1 }

// between draws a time. Without a seed it returns the middle.
func (w *World) between(low, high time.Duration) time.Duration {
	if high <= low {
		return low
	}
	if w.shape.Seed == 0 {
		return (low + high) / 2
	}
	return low + time.Duration(w.rng.Int64N(int64(high-low)))
}

// chance draws with probability p. Without a seed it returns what is more probable.
func (w *World) chance(p float64) bool {
	if w.shape.Seed == 0 {
		return p > 0.5
	}
	return w.rng.Float64() < p
}

func (w *World) say(format string, args ...any) {
	if w.trace.verbose {
		w.trace.say(w.now, fmt.Sprintf(format, args...))
	}
}

// service returns the name of the service with this number.
func service(i int) core.ServiceName { return [...]core.ServiceName{"one", "two", "three"}[i] }
