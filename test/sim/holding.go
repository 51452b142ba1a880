package sim

import (
	"io/fs"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// holding is what exists of one service on a node: in its kernel and in its run directory.
type holding struct {
	n            *node
	index        int
	name         core.ServiceName
	hasRecord    bool // there is a record of this boot
	record       release.Record
	client       *client // the mapper's storage client, maybe a dead one. nil: there was none
	mounted      bool
	running      bool // the container is running
	startedAt    time.Duration
	withoutInit  bool          // its init is unknown, or it is rebooting and has none
	firstInit    int           // process ID of the init with which the run has started
	exited       chan struct{} // closed when the init exits
	tombstone    tombstone
	stopReason   string     // the reason of the first tombstone for the run
	leaseEnded   core.Epoch // of the newest run that ended with its lease
	leaseEndedAt time.Duration
	leasedAt     time.Duration // when a check has last seen it run with a lease
	stops        []*teardown   // that are running
	storageStop  *teardown     // the stop that unmounts and unmaps the volume
	haltedTurn   uint64        // the turn in which the init was asked to shut down
	activation   *process      // the running activation
	turn         uint64        // counts the inits, so that the writes of an earlier one end
	spoilt       bool          // a failed upgrade keeps the service from answering

	frozen          bool // the guard has paused the container. It still counts as running
	mustNotContinue bool // its grant was ordered to end before the pause, or its lease was counted as over
	pausedAt        time.Duration

	hasUnwrittenData bool // for its share, in the cache of the node
	shareHangs       bool
}

// tombstone is a tombstone. It stops every run up to its own.
type tombstone struct {
	epoch core.Epoch
	run   int
}

func (h *holding) grant() guard.GrantID {
	return guard.GrantID{Service: h.record.Service, Epoch: h.record.Epoch}
}

func (h *holding) facts() release.Facts {
	mapper := h.client != nil && h.client.alive
	return release.Facts{InitAlive: h.running && !h.withoutInit, HasProcesses: h.running, Mounted: h.mounted, MapperAlive: mapper, MapperHasProcesses: mapper}
}

func (h *holding) hasTombstone(epoch core.Epoch, run int) bool {
	return h.tombstone.epoch > epoch || (h.tombstone.epoch == epoch && h.tombstone.run >= run)
}

// writeTombstone writes a tombstone. The first tombstone for a run has the reason.
func (h *holding) writeTombstone(epoch core.Epoch, run int, reason string) {
	if !h.hasTombstone(epoch, run) {
		h.tombstone, h.stopReason = tombstone{epoch, run}, reason
		switch {
		case h.frozen:
			h.leaseEnded, h.leaseEndedAt = epoch, h.pausedAt
		case reason == release.LeaseEnded:
			h.leaseEnded, h.leaseEndedAt = epoch, h.n.w.now
		}
	}
}

// start starts the container.
func (h *holding) start() {
	h.withoutInit, h.frozen = false, false
	h.running, h.startedAt, h.exited = true, h.n.w.now, make(chan struct{})
	h.turn++
	h.firstInit = int(h.turn)
	h.spoilt = h.client != nil && h.client.img.spoilt
	h.n.w.checks.dirty = true
	h.hasUnwrittenData = true
	h.n.w.checks.started(h)
	h.n.w.checks.aloneOutside(h)
	h.n.w.checks.underStop(h)
	h.work(h.turn)
}

// reboot is a reboot of the container by itself. LXC starts its next init, unless the container is
// stopped before that. The front-end answers some time later.
func (h *holding) reboot() {
	w := h.n.w
	close(h.exited)
	h.exited, h.withoutInit = make(chan struct{}), true
	h.record.Init.PID = h.firstInit // release.Load returns the stored init while no other one runs
	h.turn++
	turn := h.turn
	h.n.stir()
	w.on(h.n, h.n.takes(w.between(20*time.Millisecond, 500*time.Millisecond)), func() {
		if h.running && h.turn == turn {
			h.withoutInit, h.startedAt, h.record.Init.PID = false, w.now+w.between(0, 10*time.Second), int(turn)
			h.work(turn)
			h.n.stir()
		}
	})
}

// exit ends the container.
func (h *holding) exit() {
	if h.running {
		h.running, h.withoutInit, h.frozen = false, false, false
		close(h.exited)
		h.n.w.checks.dirty = true
		h.n.stir()
	}
}

// work writes and flushes until the container ends or reboots.
func (h *holding) work(turn uint64) {
	w := h.n.w
	w.on(h.n, h.n.takes(w.between(100*time.Millisecond, 300*time.Millisecond)), func() {
		if !h.running || h.turn != turn || h.client == nil || !h.client.alive {
			return
		}
		if !h.frozen {
			h.client.write(w.rng.IntN(objects))
		}
		h.work(turn)
	})
}

// readJournal reads the file system's journal.
func (h *holding) readJournal() error {
	for k := range objects / 2 {
		if h.client == nil || !h.client.alive || !h.client.read(k) {
			return errDevice
		}
	}
	return nil
}

// mount replays the journal and mounts.
func (h *holding) mount() error {
	if err := h.readJournal(); err != nil {
		return err
	}
	if img := h.client.img; img.mixed() {
		h.n.w.checks.breaks("I8: %s mounts a volume that has parts of two states", h.n.name)
	}
	h.mounted = true
	return nil
}

// loadRecord returns the record of this boot.
func (h *holding) loadRecord() (release.Record, error) {
	if !h.hasRecord {
		return release.Record{}, fs.ErrNotExist
	}
	return h.record, nil
}

// endUnrecordedMapper ends the mapper if its address was not recorded yet. It is called when the
// daemon dies during an activation, or kills it.
func (h *holding) endUnrecordedMapper() {
	if h.client != nil && h.client.alive && h.record.Storage.Address == "" {
		h.client.vanish()
	}
}

// cutOff cuts off a volume that can't be written back, so that another program can unmount it.
func (h *holding) cutOff(p *process) {
	if cl := h.client; cl != nil && cl.alive && !h.flush(p) {
		p.sleep(h.n.w.between(time.Second, stopSync))
		h.record.Marks.Dirty, cl.cut = true, true
		h.n.w.checks.dirty = true
	}
}

// flush flushes the volume and reports whether that has succeeded.
func (h *holding) flush(p *process) bool {
	w := h.n.w
	cl := h.client
	if cl == nil || !cl.alive || cl.cut || !w.ceph.answers() || !w.net.reachesCeph(h.n) {
		return false
	}
	p.sleep(w.between(time.Millisecond, 5*time.Millisecond) + w.between(0, w.ceph.slow))
	for until := w.now + stopSync; cl.flying > 0; { // a flush waits for all earlier writes
		if w.now >= until || !cl.alive {
			return false
		}
		p.sleep(20 * time.Millisecond)
	}
	for k := range objects {
		if !cl.reach(k) {
			return false
		}
	}
	return cl.alive
}
