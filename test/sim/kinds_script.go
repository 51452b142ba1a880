package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
)

const setServices = "set-services"

// Faults of one service on one node.
const (
	stopHangs    = "stop-hangs"
	runFails     = "run-fails"
	mountFails   = "mount-fails"
	unmountFails = "unmount-fails"
)

// scriptCommands are commands that no seed draws. The script says exactly what they do.
var scriptCommands = []command{
	{name: "boot", begin: func(_ *World, n *node, _ Act) func() { n.boot(); return nil }},
	{name: "disconnect", begin: func(w *World, n *node, a Act) func() {
		other := w.where(a.To)
		return among(w, func(from, to *node) bool { return from == n && to == other || from == other && to == n })
	}},
	{name: "bmc-ignores-orders", begin: ofBMC(func(b *bmc, _ Act) { b.ignores = true })},
	{name: "no-watchdog", begin: func(w *World, n *node, _ Act) func() {
		w.faults.unwatched[n] = true
		n.watchdogArmed = false
		return func() { delete(w.faults.unwatched, n) }
	}},
	{name: "upgrade-fails", begin: upgradesFail},
	{name: "image-epoch", begin: imageEpoch},
	{name: "ask-host-fence", begin: askHostFence},
	{name: "operator-works", begin: ofNode(func(f *wrongs, on bool) { f.container.attended = on })},
	{name: stopHangs, begin: ofService},
	{name: runFails, begin: ofService},
	{name: mountFails, begin: ofService},
	{name: unmountFails, begin: ofService},
	{name: setServices, begin: setDocument(func(w *World, spec *core.Spec, a Act) error {
		names := strings.Fields(a.Value)
		spec.Services = nil
		for i := range names {
			spec.Services = append(spec.Services, makeService(w.shape, i))
		}
		return inOrder(names)
	})},
	{name: "set-policy", begin: setDocument(func(_ *World, spec *core.Spec, a Act) error {
		spec.Fencing = policies[a.Value]
		return nil
	})},
	{name: "set-lease", begin: setDocument(func(_ *World, spec *core.Spec, a Act) (err error) {
		spec.Timing.Lease, err = time.ParseDuration(a.Value)
		return err
	})},
	{name: "set-volume", begin: setDocument(func(w *World, spec *core.Spec, a Act) error {
		spec.Service(a.Service).Volume.Image = a.Value
		w.ceph.images[serviceNumber(string(a.Service))] = newImage(w)
		return nil
	})},
	{name: "promote", begin: operate(true, ocf.Start, ocf.Promote)},
	{name: "start", begin: operate(false, ocf.Start)},
	{name: "stop", begin: operate(false, ocf.Stop)},
	{name: "demote", begin: operate(true, ocf.Demote, ocf.Stop)},
}

// serviceFault is a fault of one service on one node.
type serviceFault struct {
	kind    string
	node    *node
	service core.ServiceName
}

func ofService(w *World, n *node, a Act) func() {
	f := serviceFault{a.Command, n, a.Service}
	w.faults.services[f] = true
	return func() { delete(w.faults.services, f) }
}

// faulty reports whether the script has such a fault of this service on this node.
func (h *holding) faulty(kind string) bool {
	return h.n.w.faults.services[serviceFault{kind, h.n, h.name}]
}

// undying reports whether the container can't be killed. One that hangs in I/O ends with its
// storage client.
func (h *holding) undying() bool {
	cl := h.client
	hangs := h.faulty(stopHangs) && cl != nil && cl.alive && !h.n.w.ceph.banned(cl.address)
	return h.n.wrong.container.undying || hangs
}

// imageEpoch is a restore of the cluster from a backup: the image has seen grants that State does
// not know. Every daemon is started after a restore.
func imageEpoch(w *World, _ *node, a Act) func() {
	epoch, err := strconv.Atoi(a.Value)
	if err != nil {
		w.checks.stalls("%s: %v", a, err)
	}
	w.ceph.images[serviceNumber(string(a.Service))].epoch = core.Epoch(epoch)
	for _, n := range w.nodes {
		if n.daemon != nil {
			nudge(n.daemon.checkNow)
			n.daemon.stir()
		}
	}
	return nil
}

// setDocument applies a changed cluster document, as `keepone config apply` does.
func setDocument(change func(*World, *core.Spec, Act) error) func(*World, *node, Act) func() {
	return func(w *World, _ *node, a Act) func() {
		s := w.raft.newest()
		spec := s.Spec
		spec.Services = slices.Clone(spec.Services)
		if err := change(w, &spec, a); err != nil {
			w.checks.stalls("%s: %v", a, err)
		}
		w.request(core.Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec}, func() { w.document = spec })
		return nil
	}
}

// request has a node that answers propose a command. A refusal is noted.
func (w *World) request(c core.Command, done func()) {
	i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.daemon != nil && n.alive() && n.daemon.ready })
	if i < 0 {
		w.note(eventRefused, "no node answers")
		return
	}
	d := w.nodes[i].daemon
	w.nodes[i].spawn(d, func(p *process) {
		switch d.propose(p, c, 3*time.Second) {
		case core.Done:
			done()
		case core.Refused:
			w.note(eventRefused, "%v", w.refusal(c))
		default:
			w.note(eventRefused, "it is not known whether %s was committed", c.Kind())
		}
	})
}

// refusal returns why a command is refused.
func (w *World) refusal(c core.Command) error {
	l := w.raft.leader
	if l == nil || l.daemon == nil || !w.raft.verified(l) {
		return fmt.Errorf("no leader")
	}
	s := *w.raft.newest()
	if err := core.CheckWithView(s, c, func() core.View { return l.daemon.observer.View(s, l.read(), w.raft.voterNames()) }); err != nil {
		return err
	}
	_, err := core.Apply(s, core.Entry{At: l.daemon.clusterNow(), Command: c})
	return err
}

// operate runs resource agents on a node as a cluster manager does, one after the other.
func operate(volume bool, verbs ...ocf.Verb) func(*World, *node, Act) func() {
	return func(w *World, n *node, a Act) func() {
		var acts []action
		for _, verb := range verbs {
			switch {
			case volume:
				acts = append(acts, action{n, a.Service, volumeOf(a.Service), verb})
			case w.shape.One:
				acts = append(acts, action{n, a.Service, containerOf(a.Service), verb})
			case verb == ocf.Start:
				acts = append(acts, action{n, a.Service, mountOf(a.Service), verb}, action{n, a.Service, containerOf(a.Service), verb})
			default:
				acts = append(acts, action{n, a.Service, containerOf(a.Service), verb}, action{n, a.Service, mountOf(a.Service), verb})
			}
		}
		n.agents.run(func(p *process) {
			for _, act := range acts {
				code := n.act(p, act, 0, 0)
				w.note(eventAgent, "%s %s on %s: %s", act.resource, act.verb, n.name, code)
				if code != ocf.Success {
					return
				}
			}
		})
		return nil
	}
}

// scripted keeps Pacemaker from ordering services and fences. The script orders the services.
func (w *World) scripted() {
	for _, n := range w.nodes {
		if n.pcmk != nil {
			n.pcmk.held = forever
		}
	}
	if !w.journal.closed {
		w.at(200*time.Millisecond, w.scripted)
	}
}

// handOver lets Pacemaker order the services, after the script. It probes all nodes first.
func (w *World) handOver() {
	for _, n := range w.nodes {
		if n.pcmk != nil {
			n.pcmk.held, n.pcmk.history = 0, map[string]place{}
			n.membership()
		}
	}
}
