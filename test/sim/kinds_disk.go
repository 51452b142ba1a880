package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/cluster/wire"
	"github.com/keepone-ha/keepone/pkg/core"
)

// diskCommands change the Raft log of nodes.
var diskCommands = []command{
	{name: "recover", begin: recovered},
	{name: "restored-disk", begin: restoredDisk},
	{name: "mixed-versions", begin: mixedVersions},
}

// recovered loses a majority of the voters for good. An operator runs `keepone recover` on the
// survivor with the newest log, as documented: the lost nodes are off, each keeponed is stopped,
// and the lost nodes join again with empty disks. The command waits for one lease, as replica.Recover does.
func recovered(w *World, n *node, a Act) func() {
	r := w.raft
	// replica.Recover refuses a node that was removed, and such a node may be the only voter that survives.
	hasRemovedVoter := slices.ContainsFunc(r.voters, func(v *node) bool {
		member, exists := r.newest().Nodes[v.name]
		return !exists || member.Incarnation != r.members[v]
	})
	if r.recovering || hasRemovedVoter {
		return w.noEffect()
	}
	r.recovering = true
	w.busy++
	var kept []*node
	lost := slices.Clone(r.voters)
	keep := len(r.voters) - len(r.voters)/2 - 1
	for range max(keep, 1) {
		i := (n.id + a.Much) % len(lost)
		kept = append(kept, lost[i])
		lost = slices.Delete(lost, i, i+1)
	}
	for _, v := range lost {
		v.cut()
		v.out = true // keepone must not start again with its disk
	}
	for _, m := range w.nodes {
		m.endDaemon()
		m.out = true
	}
	best := slices.MaxFunc(kept, func(x, y *node) int { return int(x.disk.stored) - int(y.disk.stored) })
	timing := r.newest().Spec.Timing
	w.at(a.For/4+time.Second+timing.Lease+timing.LeaseMargin, func() { r.recover(best, lost) })
	return nil
}

// recover makes a survivor the only voter. What is in its log counts as committed. What only the
// lost nodes had is gone.
func (r *raft) recover(best *node, lost []*node) {
	if best.paused { // no command runs on it, so it is reset first
		best.cut()
	}
	for _, e := range r.doubt {
		if !e.on[best] {
			break
		}
		best.disk.stored = r.last()
	}
	for _, m := range r.w.nodes {
		m.endDaemon()
	}
	best.boot()
	keep := max(best.disk.stored, r.first)
	r.w.say("%s recovers: %d entries are lost", best.name, r.last()-keep)
	r.states = r.states[:keep-r.first+1]
	r.forgot = true
	r.w.cloud.loseLog()
	r.doubt, r.leader, r.voters = nil, nil, []*node{best}
	r.members = map[*node]string{best: r.members[best]}
	r.term++
	for _, m := range r.w.nodes { // nodes with a newer log take this node's State as a whole
		m.disk.stored = min(m.disk.stored, keep)
	}
	best.out, best.disk.dark = false, nil
	best.startDaemon()
	r.elect(election)
	r.w.at(10*time.Second, func() { r.rejoin(best, lost) })
}

// rejoin removes the lost nodes and starts the survivors. Then the lost nodes join again.
func (r *raft) rejoin(best *node, lost []*node) {
	for _, m := range lost {
		r.w.commit(best, func(core.State) core.Command { return core.Leave{Node: m.name} })
	}
	for _, m := range r.w.nodes {
		if m.power && !slices.Contains(lost, m) {
			m.out = false
			m.startIfUp()
		}
	}
	r.recovering = false
	r.w.busy--
}

// claim is `keepone volume claim` after a recovery. The cluster does not know the owner of a lock
// if its grant was lost with the majority. The operator has made sure that the owner is off.
func (w *World) claim() {
	for i, img := range w.ceph.images {
		running := slices.ContainsFunc(w.nodes, func(n *node) bool {
			cl := n.here[i].client
			return cl != nil && cl.alive && cl.address == img.owner
		})
		if img.owner != "" && !running {
			w.excused.use(excuseLostLock)
			w.ceph.ban([]string{img.owner})
			img.owner = ""
		}
	}
}

// restoredDisk restores a node's disk from an older backup. Its log is old and catches up.
func restoredDisk(w *World, n *node, a Act) func() {
	r := w.raft
	old := n.disk.stored - min(uint64(a.Much), n.disk.stored)
	if !n.power || r.recovering || !r.othersHave(n, r.last()) {
		return w.noEffect() // Raft promises nothing if the only copies are lost, and a recovery has given up the others
	}
	n.cut()
	n.disk.stored = max(old, r.first)
	w.at(a.For/4, n.boot)
	return nil
}

// mixedVersions restarts one node after the other, as an upgrade does. Each version reads what the
// other one writes: the State passes through a snapshot, and the older keeponed reports
// its level. When all nodes are upgraded, an operator finalizes the upgrade.
func mixedVersions(w *World, _ *node, a Act) func() {
	if w.raft.newest().Level > core.OldestLevel {
		return w.noEffect()
	}
	for i, n := range w.nodes {
		w.at(time.Duration(i*a.Much)*40*time.Millisecond, func() {
			if !n.power || n.daemon == nil || w.finalizes {
				return
			}
			n.older = true
			w.raft.reread()
			n.restartDaemon(w.between(200*time.Millisecond, 3*time.Second))
			n.restartGuard()
		})
	}
	return func() {
		for _, n := range w.nodes {
			n.older = false
		}
		w.at(observe.ReportEvery+time.Second, func() {
			if slices.ContainsFunc(w.nodes, func(n *node) bool { return n.older }) {
				return // a node has the older version again
			}
			w.finalizes = true
			w.commit(w.nodes[a.Much%len(w.nodes)], func(core.State) core.Command { return core.Finalize{Level: core.Level} })
		})
	}
}

// reread writes the newest State as a snapshot and reads it again.
func (r *raft) reread() {
	text, err := wire.EncodeSnapshot(*r.newest())
	if err != nil {
		r.w.checks.breaks("I2: State can't be written: %v", err)
		return
	}
	s, err := wire.DecodeSnapshot(text)
	if err != nil {
		r.w.checks.breaks("I2: State can't be read: %v", err)
		return
	}
	r.states[len(r.states)-1] = &s
}
