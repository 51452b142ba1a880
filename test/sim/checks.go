package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
)

const lookEvery = 100 * time.Millisecond

// checks compare the truth, which only the simulator knows, with the guarantees.
type checks struct {
	w             *World
	broken        []string
	stalled       string        // what did not happen within its time limit
	dirty         bool          // the runners or writers of a service may have changed
	looked        time.Duration // when leases were checked last
	lookedAtPlans time.Duration
	down          []time.Duration // by service: since when it does not run although it could; 0: it runs, or it can't
	lone          time.Duration   // how long a service may be down, if there is only one fault; 0: no limit
	failovers     int
	commits       int           // since counted
	counted       time.Duration // when the present stormWindow began
	picture       pictureWatch
	stepped       func(core.State) // a test looks at each new State; nil: none does
}

func newChecks(w *World) *checks { return &checks{w: w, down: make([]time.Duration, w.shape.Services)} }

// failed reports whether the run has found something and can end.
func (c *checks) failed() bool { return len(c.broken) > 0 || c.stalled != "" }

func (c *checks) breaks(format string, args ...any) {
	line := fmt.Sprintf("%.3fs ", c.w.now.Seconds()) + fmt.Sprintf(format, args...)
	c.broken = append(c.broken, line)
	c.w.say("BROKEN %s", line)
}

// after runs the checks that are due after an event.
func (c *checks) after() {
	c.w.noteAnswers()
	if c.dirty {
		c.dirty = false
		for i := range c.w.ceph.images {
			c.alone(i)
		}
	}
	if c.w.now-c.looked >= lookEvery {
		c.looked = c.w.now
		c.contained()
		c.watchdogReset()
		c.progress()
		c.checkPicture()
	}
	if c.w.shape.Plans && c.w.now-c.lookedAtPlans >= time.Second {
		c.lookedAtPlans = c.w.now
		c.w.checkDarkness()
	}
}

// alone checks that at most one holder can write, and that at most one container runs with a lease
// (I1, I3, I6).
func (c *checks) alone(i int) {
	writers, runners := "", ""
	for _, n := range c.w.nodes {
		h := n.here[i]
		if !n.power || h.client == nil {
			continue
		}
		at := fmt.Sprintf("%s@%d", n.name, h.record.Epoch)
		if h.client.alive && h.record.Storage.Address != "" && h.client.mayWrite() {
			if writers != "" {
				c.breaks("I6: %s can be written by %s and %s", h.name, writers, at)
			}
			writers = at
		}
		if h.executes() && n.alive() && n.guard != nil && n.read() < n.guard.loop.Deadline(h.grant()) && !(n.belied && c.w.trustsBMCs(h.name)) {
			if runners != "" {
				c.breaks("I3: %s runs by a lease on %s and %s", h.name, runners, at)
			}
			runners = at
		}
	}
}

// trustsBMCs reports whether the service's policy accepts a proof by BMC. If so, a BMC that lies
// can make two containers run for up to one lease. That is also true if the policy has changed just after such a grant.
func (w *World) trustsBMCs(name core.ServiceName) bool {
	state := w.raft.newest()
	isGrantedByBMC := false
	for _, e := range state.History {
		if e.Kind == core.EventGrant && e.Service == name {
			isGrantedByBMC = e.Proof == core.ProofBMCOff
		}
	}
	return isGrantedByBMC || slices.Contains(state.Spec.PolicyOf(name).Proofs, core.ProofBMCOff)
}

// started checks that a container starts with a committed grant for this boot and a live lease
// (I4).
func (c *checks) started(h *holding) {
	n := h.n
	if !n.leased(h.name, h.record.Epoch) {
		c.breaks("I4: %s@%d starts on %s without a live lease", h.name, h.record.Epoch, n.name)
	}
	g := c.w.raft.newest().Services[h.name].Grant
	if granted := g != nil && g.BootID == n.life && g.Epoch == h.record.Epoch; !granted && !n.belied && !c.w.raft.forgot {
		c.breaks("I4: %s@%d starts on %s, which does not hold it", h.name, h.record.Epoch, n.name)
	}
}

// underStop checks that no other run of the grant starts while an operator stops it (I7). If
// Pacemaker mounts the volume, each run is an order of Pacemaker.
func (c *checks) underStop(h *holding) {
	if h.record.Storage.ExternalMount {
		return
	}
	for _, t := range h.stops {
		if t.operator && t.buried && t.rec.Epoch == h.record.Epoch {
			c.breaks("I7: %s@%d/%d starts on %s under an operator's stop", h.name, h.record.Epoch, h.record.Run, h.n.name)
		}
	}
}

// takesDown checks that a stop ends only the run that it was ordered for (I7).
func (c *checks) takesDown(h *holding, rec release.Record) {
	if !h.newest(rec) && (h.running || h.mounted || h.client != nil && h.client.alive) {
		c.breaks("I7: a stop of %s@%d/%d on %s takes down run %d/%d", h.name, rec.Epoch, rec.Run, h.n.name, h.record.Epoch, h.record.Run)
	}
}

// contained checks that no container outlives its lease by more than the guard's time limit (I5).
func (c *checks) contained() {
	for _, n := range c.w.nodes {
		if n.guard == nil || n.guard.hung || !n.alive() {
			continue
		}
		for _, h := range n.here {
			if !h.running || h.undying() {
				continue
			}
			if h.frozen {
				if paused := c.w.now - max(h.pausedAt, n.guardFreeSince); paused > core.MaxPause+containBound {
					c.breaks("I5: %s@%d has been paused on %s for %s", h.name, h.record.Epoch, n.name, paused)
				}
				continue
			}
			late := n.read().Sub(n.guard.loop.Deadline(h.grant()))
			if late < 0 {
				h.leasedAt = c.w.now
			}
			// The end of maintenance mode moves the deadline into the past. The guard can act only from then on.
			couldActFor := c.w.now - max(n.guardFreeSince, h.leasedAt)
			if late > containBound && couldActFor > containBound {
				c.breaks("I5: %s@%d runs on %s %s after its lease", h.name, h.record.Epoch, n.name, late)
			}
		}
	}
}

// reads checks a read of a holder: a write that was acknowledged must be there (I8).
func (c *checks) reads(cl *client, k int, o *object) {
	if o.value.seq < o.acked {
		c.breaks("I8: object %d has write %d, and %d was acknowledged", k, o.value.seq, o.acked)
	}
	if o.touched > cl.epoch {
		c.breaks("I6: %s reads object %d at epoch %d, after epoch %d", cl.n.name, k, cl.epoch, o.touched)
	}
}

// lands checks a write that an OSD accepts. It must not be of an old holder after the new one has
// used the object (I6).
func (c *checks) lands(cl *client, k int, o *object, v write) {
	if v.epoch < o.touched {
		c.breaks("I6: a write of %s at epoch %d lands on object %d after epoch %d", cl.n.name, v.epoch, k, o.touched)
	}
}

// stopped checks the result of a stop: it never reports "stopped" while a process runs (I7).
func (c *checks) stopped(h *holding, rec release.Record, result release.Result) {
	if h.record.Epoch != rec.Epoch || h.record.Run != rec.Run {
		return
	}
	if result.Contained && h.running {
		c.breaks("I7: %s on %s is called stopped and runs", h.name, h.n.name)
	}
	if result.Vacated && h.client != nil && h.client.alive {
		c.breaks("I7: %s on %s is called vacated and is mapped", h.name, h.n.name)
	}
}

// step checks one committed entry.
func (c *checks) step(was core.State, e core.Entry, is core.State) {
	if err := core.Check(was, e, is); err != nil {
		c.breaks("%s %+v: %v", e.Kind(), e.Command, err)
	}
	if i := slices.IndexFunc(c.w.nodes, func(n *node) bool { return n.older }); i >= 0 && core.LevelOf(e.Command) > core.OldestLevel {
		c.breaks("%s halts: its version is older than %s %+v", c.w.nodes[i].name, e.Kind(), e.Command)
	}
	c.leasesOver(is)
	switch v := e.Command.(type) {
	case core.Vacated:
		if h := c.of(e.By, v.Service, v.BootID); h != nil && h.hasRecord && h.record.Epoch == v.Epoch {
			mapped := h.client != nil && h.client.alive && !h.client.barred()
			if h.running || mapped {
				c.breaks("I3: %s says that it vacated %s@%d: runs %v, mapped %v", e.By, v.Service, v.Epoch, h.running, mapped)
			}
		}
	case core.Contained:
		if h := c.of(e.By, v.Service, v.BootID); h != nil && h.hasRecord && h.record.Epoch == v.Epoch && h.running {
			c.breaks("I3: %s says that it contained %s@%d, which runs", e.By, v.Service, v.Epoch)
		}
	case core.AddProof:
		c.proof(v.Proof)
	}
}

// of returns a service on a node if this boot of the node is still running.
func (c *checks) of(by core.NodeName, name core.ServiceName, instance core.BootID) *holding {
	n := c.w.names[by]
	if n == nil || !n.power || n.life != instance {
		return nil
	}
	for _, h := range n.here {
		if h.name == name {
			return h
		}
	}
	return nil
}

// proof compares a proof with the truth. Only a BMC that reports a wrong state can make it false.
func (c *checks) proof(p core.Proof) {
	for _, n := range c.w.nodes {
		if h := c.of(n.name, p.Service, p.BootID); p.Kind == core.ProofWatchdog && h != nil && h.record.Epoch == p.Epoch && h.executes() {
			c.breaks("I3: %s@%d on %s is proven gone by its watchdog, and runs", p.Service, p.Epoch, p.BootID)
		}
		if n.power && n.life == p.BootID && p.Kind.Scope() == core.ScopeNode && !n.belied {
			c.breaks("I3: %s of %s is proven by %s, and it is on", p.Kind, p.BootID, p.By)
		}
	}
}

// acted compares the result of a resource agent with the truth (I7).
func (c *checks) acted(n *node, a action, code ocf.Code) {
	h := n.holding(a.service)
	if h == nil {
		return
	}
	if a.resource == mountOf(a.service) {
		return // it is not keepone's agent
	}
	down := code == ocf.Success && (a.verb == ocf.Stop || a.verb == ocf.Demote)
	if up := code == ocf.Success && a.verb == ocf.Start && a.resource == containerOf(a.service); up && h.hasTombstone(h.record.Epoch, h.record.Run) {
		c.breaks("I7: %s start on %s says %s, and it is stopped", a.resource, n.name, code)
	}
	if down && h.running {
		c.breaks("I7: %s %s on %s says %s, and the container runs", a.resource, a.verb, n.name, code)
	}
}

// fenced compares what Pacemaker learns about a fence with the truth. Pacemaker restarts elsewhere
// whatever ran there.
func (c *checks) fenced(target *node, boot core.BootID, f pacemaker.Fenced) {
	writes := func(h *holding) bool { return h.client != nil && h.client.alive && h.client.mayWrite() }
	if f.Scope == core.ScopeClient && c.w.raft.newest().Spec.ClientScope {
		if target.life == boot && slices.ContainsFunc(target.here, writes) {
			c.breaks("I3: Pacemaker learns that the storage clients of %s are cut off, and one can write", target.name)
		}
		return
	}
	if f.Scope != core.ScopeNode {
		c.breaks("I3: Pacemaker learns that %s is fenced by %s, of %s scope", target.name, f.Proof, f.Scope)
	}
	if target.power && target.life == boot && target.pcmk != nil && !target.belied { // Pacemaker starts services only after itself
		c.breaks("I3: Pacemaker learns that %s is fenced by %s, and %s is on", target.name, f.Proof, boot)
	}
}

// heard notes the new events of the history.
func (w *World) heard(was, is *core.State) {
	c := w.checks
	first := len(is.History)
	for first > 0 && is.History[first-1].ID > was.NextID {
		first--
	}
	for _, e := range is.History[first:] {
		w.noteHistory(e)
		if e.Kind == core.EventFailover {
			c.failovers++
		}
	}
	w.cloud.watchTurns(was, is)
	c.dirty = true
	c.quiet()
	w.trace.mix(is.NextID, uint64(is.Now))
	if c.stepped != nil {
		c.stepped(*is)
	}
}

// stormCommands is how many commands may be committed within stormWindow. Random faults on up to
// 15 nodes lead to about 50.
const (
	stormCommands = 300
	stormWindow   = 10 * time.Second
)

// quiet checks that the leader does not commit commands without end.
func (c *checks) quiet() {
	if c.w.now-c.counted > stormWindow {
		c.counted, c.commits = c.w.now, 0
	}
	c.commits++
	if c.commits == stormCommands {
		c.stalls("%d commands were committed within %s", c.commits, c.w.now-c.counted)
	}
}

func (w *World) image(name core.ServiceName) *image {
	for i := range w.ceph.images {
		if service(i) == name {
			return w.ceph.images[i]
		}
	}
	return nil
}
