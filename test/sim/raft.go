package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

const election = 400 * time.Millisecond

// raft models the guarantees of Raft, not its messages. There is one log. An entry is committed
// once a majority of the voters has it, and every later leader has it then. Only one leader of a
// term can commit. A deposed leader notices that when it asks a majority. The next leader may or
// may not have the uncommitted entries of a lost one.
type raft struct {
	w       *World
	states  []*core.State // after each committed entry that is kept
	first   uint64        // index of states[0]
	term    uint64
	voters  []*node
	members map[*node]string // their incarnations
	leader  *node            // of the newest term; it may be down, or not know yet
	doubt   []*entry         // of a lost leader: may be committed later
	pending bool             // an election is scheduled

	recovering bool // an operator is using `keepone recover`
	forgot     bool // a recovery lost committed entries
}

// entry is a proposal in a leader's log.
type entry struct {
	core.Entry
	term  uint64
	on    map[*node]bool // nodes whose log has it
	done  bool
	index uint64 // 0: not committed
	err   error  // why Apply refused it
}

// disk is Raft's log on a node.
type disk struct {
	stored uint64 // index up to which the log has every committed entry
	lazy   bool   // fsync does nothing: a power cut loses the newest entries
	torn   bool   // a power cut damages the newest entry
	dark   []byte // the boot record
}

// lose loses the entries that a power cut costs.
func (d *disk) lose(n *node) {
	switch r := n.w.raft; {
	case !d.lazy && !d.torn:
	case r.othersHave(n, d.stored): // Raft needs a majority of disks whose fsync works
		lost := uint64(1)
		if d.lazy {
			lost += n.w.rng.Uint64N(5)
		}
		d.stored -= min(lost, d.stored)
		n.w.say("%s lost the end of its log", n.name)
	}
}

// othersHave returns whether a majority without n has all entries up to index.
func (r *raft) othersHave(n *node, index uint64) bool {
	have := 0
	for _, v := range r.voters {
		if v != n && v.disk.stored >= index && !v.disk.lazy && !v.disk.torn {
			have++
		}
	}
	return have > len(r.voters)/2
}

// newRaft returns a new cluster that every node has joined.
func newRaft(w *World, spec core.Spec) *raft {
	r := &raft{w: w, first: 1, term: 1}
	state := core.State{}
	found := func(c core.Command) {
		is, err := core.Apply(state, core.Entry{By: w.nodes[0].name, Command: c})
		if err != nil {
			panic(err)
		}
		state = is
	}
	level, policy := w.shape.level(), spec.Fencing
	if w.shape.Seed%4 == 1 && w.shape.Policy != "strict" && w.shape.Guests == 0 {
		level = core.OldestLevel // founded by the previous release: see mixedVersions
	}
	spec.Fencing = policies["default"]
	found(core.Init{Cluster: "sim", Spec: spec, Level: level})
	state.Spec.Fencing = policy // a strict policy is accepted only after every watchdog is on
	for _, n := range w.nodes {
		id := string(n.name)
		found(core.IssueToken{ID: id, Hash: id, Node: n.name, For: time.Hour})
		found(core.Join{Node: n.name, Incarnation: "1", TokenID: id, TokenHash: id, Level: level})
	}
	for _, c := range slices.Concat(w.cloud.founding(&state), w.cloud.firstInspection(&state)) {
		found(c)
	}
	r.states = []*core.State{&state}
	count := min(len(w.nodes), 5)
	if count%2 == 0 {
		count--
	}
	r.voters = slices.Clone(w.nodes[:count])
	r.members = map[*node]string{}
	for _, n := range w.nodes {
		r.members[n] = "1"
	}
	if w.shape.Witness && count < len(w.nodes) {
		r.voters[count-1] = w.nodes[len(w.nodes)-1]
	}
	for _, n := range w.nodes {
		n.disk.stored = 1
	}
	return r
}

func (r *raft) last() uint64 { return r.first + uint64(len(r.states)) - 1 }

func (r *raft) state(index uint64) *core.State { return r.states[max(index, r.first)-r.first] }

// newest returns the newest committed State. A node may not have it yet.
func (r *raft) newest() *core.State { return r.states[len(r.states)-1] }

func (r *raft) votes(n *node) bool { return slices.Contains(r.voters, n) }

// unvote takes the vote of a node.
func (r *raft) unvote(n *node) {
	r.voters = slices.DeleteFunc(slices.Clone(r.voters), func(v *node) bool { return v == n })
}

// reaches returns the voters whose daemons n can reach, including itself.
func (r *raft) reaches(n *node) []*node {
	var found []*node
	for _, v := range r.voters {
		if v.daemon != nil && r.w.net.connected(n, v) {
			found = append(found, v)
		}
	}
	return found
}

func (r *raft) majority(n *node) bool { return len(r.reaches(n)) > len(r.voters)/2 }

// holds returns whether n leads in the term and can commit now.
func (r *raft) holds(n *node, term uint64) bool {
	return n.daemon != nil && n.daemon.leads && n.daemon.term == term && r.term == term && n.alive() && r.majority(n)
}

// reconsider is called when connections have changed. A leader without a majority steps down after
// a while, a majority without a leader elects one, and a node that was cut off catches up.
func (r *raft) reconsider() {
	if r.voters == nil {
		return
	}
	for _, n := range r.w.nodes {
		if d := n.daemon; d != nil && d.leads && n.alive() && (d.term != r.term || !r.majority(n)) {
			r.w.on(n, r.w.between(election/4, election), func() {
				if n.daemon == d && d.leads && (d.term != r.term || !r.majority(n)) {
					d.follow()
				}
			})
		}
	}
	if l := r.leader; l == nil || l.daemon == nil || !l.daemon.leads || !l.alive() || !r.majority(l) {
		r.elect(r.w.between(election, 2*election))
	}
	if l := r.leader; l != nil {
		for _, n := range r.w.nodes {
			if n.daemon != nil && (!n.daemon.ready || n.daemon.hint != l || n.daemon.applied < r.last()) {
				r.tell(n, r.w.between(5*time.Millisecond, 60*time.Millisecond))
			}
		}
	}
}

// elect holds an election after d, unless there is a leader then.
func (r *raft) elect(d time.Duration) {
	if r.pending || r.recovering && len(r.voters) > 1 {
		return
	}
	r.pending = true
	r.w.at(d, func() {
		r.pending = false
		if l := r.leader; l != nil && l.daemon != nil && r.holds(l, l.daemon.term) {
			return
		}
		var could []*node
		for _, v := range r.voters {
			if v.daemon != nil && v.alive() && r.majority(v) && r.upToDate(v) {
				could = append(could, v)
			}
		}
		switch {
		case len(could) == 0: // try again later
			r.elect(r.w.between(election, 2*election))
		case r.w.chance(0.1): // the votes were split
			r.elect(r.w.between(election, 2*election))
		default:
			r.crown(could[r.w.rng.IntN(len(could))])
		}
	})
}

// upToDate returns whether a majority would vote for n: its log must have all committed entries.
func (r *raft) upToDate(n *node) bool { return n.disk.stored >= r.last() }

// crown makes n the leader of a new term. Earlier entries in its log are committed before its
// barrier.
func (r *raft) crown(n *node) {
	was := r.leader
	n.daemon.follow() // one that was paused may still lead an older term
	r.term++
	r.leader = n
	for _, v := range r.reaches(n) {
		if v != n && v.daemon.leads {
			v.daemon.follow()
		}
	}
	if was != nil && was != n {
		r.w.say("%s leads in term %d", n.name, r.term)
	}
	d := n.daemon
	d.leads, d.term = true, r.term
	d.learnLeader(n)
	doubt := r.doubt
	r.doubt = nil
	term := r.term
	var barrier func()
	barrier = func() {
		if n.daemon != d || !d.leads || r.term != term {
			return
		}
		if !r.holds(n, term) { // it waits until the majority is back, or the leader steps down
			r.w.on(n, election/10, barrier)
			return
		}
		for _, e := range doubt {
			if !e.on[n] {
				break // a log has no holes
			}
			r.commit(n, e)
		}
		d.catchUp(r.last())
		d.lead()
		for _, o := range r.w.nodes {
			r.tell(o, r.w.between(time.Millisecond, 5*time.Millisecond))
		}
	}
	r.w.on(n, r.w.between(2*time.Millisecond, 10*time.Millisecond), barrier)
}

// transfer transfers the leadership, if the log of the other node is complete. It returns whether
// it did.
func (r *raft) transfer(from, to *node) bool {
	if r.leader != from || to.daemon == nil || !r.votes(to) || !r.w.net.connected(from, to) || !r.upToDate(to) || !r.majority(to) {
		return false
	}
	from.daemon.follow()
	r.crown(to)
	return true
}

// append adds an entry to the leader's log and tries to commit it. False: n does not lead.
func (r *raft) append(n *node, by core.NodeName, c core.Command) (*entry, bool) {
	d := n.daemon
	if d == nil || !d.leads {
		return nil, false
	}
	e := &entry{
		Entry: core.Entry{At: d.clusterNow(), Wall: time.Unix(0, 0).Add(n.w.now + d.wall), By: by, Command: c},
		term:  d.term, on: map[*node]bool{n: true},
	}
	for _, v := range r.reaches(n) {
		if v == n || r.w.chance(0.9) {
			e.on[v] = true
		}
	}
	d.log = append(d.log, e)
	if len(d.log) == 1 {
		r.advance(n, d)
	}
	return e, true
}

// advance commits the leader's next entry once a majority has it on disk.
func (r *raft) advance(n *node, d *daemon) {
	took := r.w.between(time.Millisecond, 4*time.Millisecond)
	if r.w.net.rough {
		took += r.w.net.delay[n.id]
	}
	r.w.on(n, n.takes(took), func() {
		if n.daemon != d || len(d.log) == 0 {
			return
		}
		e := d.log[0]
		if e.term == d.term && r.holds(n, e.term) {
			d.log = d.log[1:]
			r.commit(n, e)
			d.catchUp(r.last())
			for _, o := range r.w.nodes {
				r.tell(o, r.w.between(200*time.Microsecond, 2*time.Millisecond))
			}
		}
		if len(d.log) > 0 {
			r.advance(n, d)
		}
	})
}

// commit commits an entry, and writes it to the disks that the leader reaches.
func (r *raft) commit(n *node, e *entry) {
	was := r.newest()
	err := core.CheckWithView(*was, e.Command, func() core.View { return n.daemon.observer.View(*was, n.read(), r.voterNames()) })
	is := *was
	if err == nil {
		is, err = core.Apply(*was, e.Entry)
	}
	e.done, e.err = true, err
	if err == nil {
		r.w.checks.step(*was, e.Entry, is)
		r.states = append(r.states, &is)
		r.w.heard(was, &is)
	}
	e.index = r.last()
	for _, v := range r.reaches(n) {
		v.disk.stored = r.last()
	}
	for _, o := range r.w.nodes {
		if o.daemon != nil && r.w.net.connected(n, o) {
			o.disk.stored = r.last()
		}
	}
	if len(r.states) > 4096 {
		drop := len(r.states) - 1024
		r.states = append([]*core.State(nil), r.states[drop:]...)
		r.first += uint64(drop)
	}
	if n.daemon != nil {
		n.daemon.stir()
	}
}

// tell sends a node the committed entries, if the leader reaches it after d.
func (r *raft) tell(n *node, d time.Duration) {
	m := n.daemon
	if m == nil || m.told {
		return
	}
	m.told = true
	r.w.on(n, d, func() {
		m.told = false
		l := r.leader
		if n.daemon != m || l == nil || l.daemon == nil || !l.daemon.leads || !r.w.net.connected(l, n) {
			return
		}
		m.learnLeader(l)
		if m.leads && l != n {
			m.follow()
		}
		n.disk.stored = max(n.disk.stored, l.daemon.applied)
		m.catchUp(l.daemon.applied)
	})
}

// verified returns whether a majority confirms that n leads.
func (r *raft) verified(n *node) bool {
	return n.daemon != nil && n.daemon.leads && r.holds(n, n.daemon.term)
}

// lostLog ends a leader's log. Its uncommitted entries may be committed later.
func (r *raft) lostLog(d *daemon) {
	if len(d.log) > 0 && d.term == r.term {
		r.doubt = d.log
	}
	d.log = nil
}

// clusterNow returns the cluster time.
func (d *daemon) clusterNow() core.Time {
	s := d.state()
	if d.appliedAt == 0 {
		return s.Now
	}
	return s.Now.Add(max(0, d.n.read().Sub(d.appliedAt)))
}

// catchUp applies the entries up to index.
func (d *daemon) catchUp(index uint64) {
	if index <= d.applied && d.ready {
		return
	}
	d.applied = max(d.applied, index)
	d.appliedAt = d.n.read()
	l := d.n.w.raft.leader
	isFollower := l != nil && l != d.n && l.daemon != nil
	if !d.ready && isFollower { // a daemon that starts requests the leader's time
		d.appliedAt = d.appliedAt.Add(-max(0, l.daemon.clusterNow().Sub(d.state().Now)))
	}
	d.ready = true
	d.learned()
	d.stir()
	d.n.agents.stir() // agents wait for their claims
}
