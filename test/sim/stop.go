package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/node/release"
)

// Time limits of pkg/node/release.
const (
	stopOther   = 10 * time.Second
	stopContain = 3 * time.Second
	stopSync    = 10 * time.Second
)

// stopOptions are the options of one stop.
type stopOptions struct {
	reason   string
	graceful time.Duration // the container is killed after it
	keep     bool          // the volume stays
	operator bool          // ordered by `keepone service stop --local`
	step     int           // the process is suspended before this step
	suspend  time.Duration // for so long; 0: it is not suspended
}

// teardown is one stop that has not ended. It has the steps of pkg/node/release, and the record that was
// current when it began.
type teardown struct {
	stopOptions
	h      *holding
	p      *process
	rec    release.Record
	steps  int  // begun
	buried bool // it was the first to stop the newest run
}

// newest reports whether no other run was recorded after this one.
func (h *holding) newest(rec release.Record) bool {
	return h.hasRecord && h.record.Epoch == rec.Epoch && h.record.Run == rec.Run
}

// stop ends what the record names, within its time limits, and returns the result (I7).
func (h *holding) stop(p *process, rec release.Record, o stopOptions) (result release.Result) {
	w := h.n.w
	t := &teardown{stopOptions: o, h: h, p: p, rec: rec}
	w.busy++
	h.stops = append(h.stops, t)
	defer func() {
		w.busy--
		h.stops = slices.DeleteFunc(h.stops, func(o *teardown) bool { return o == t })
	}()
	defer func() { w.checks.stopped(h, rec, result) }()
	t.next()
	t.buried = h.newest(rec) && !h.hasTombstone(rec.Epoch, rec.Run)
	h.writeTombstone(rec.Epoch, rec.Run, o.reason)
	t.halt()
	t.next()
	if result.Contained = t.contain(); !result.Contained {
		result.Reasons = append(result.Reasons, "a process can't be killed, or a later run is here")
	}
	if o.keep || !result.Contained {
		return result
	}
	t.next()
	defer t.alone()()
	if result.Contained = h.newest(rec); result.Contained {
		result.Vacated = t.storage(&result)
		result.Contained = !h.running // a later run may have started meanwhile
	}
	if result.Vacated {
		h.record.Marks.Vacated = true
	}
	return result
}

// next begins a step, before which the process may be suspended.
func (t *teardown) next() {
	if t.steps++; t.suspend > 0 && t.steps == t.step {
		t.h.n.w.say("the operator's stop on %s is suspended for %s", t.h.n.name, t.suspend)
		t.p.wakeIn(t.suspend) // however slow the node is
		t.p.park()
	}
}

// halt asks the record's init to shut down, and waits for it.
func (t *teardown) halt() {
	h := t.h
	if !h.executes() || !h.newest(t.rec) {
		return
	}
	h.record.Marks.ShutdownRequested = true
	h.halt()
	t.p.await(t.graceful, func() bool { return !h.running || !h.newest(t.rec) })
}

// halt signals the init to shut down. The front-end stops answering at once. The init ends when
// every program of the container has ended.
func (h *holding) halt() {
	if h.haltedTurn == h.turn || h.n.wrong.container.stubborn || h.undying() {
		return
	}
	h.haltedTurn = h.turn
	long := h.n.w.between(100*time.Millisecond, 800*time.Millisecond)
	if h.n.w.chance(0.5) {
		long = h.n.w.between(2*time.Second, 9500*time.Millisecond) // OpenNebula under load
	}
	turn := h.turn
	h.n.w.on(h.n, h.n.takes(long), func() {
		if h.turn == turn {
			h.exit()
		}
	})
}

// contain kills the container until nothing of it runs, within its bound.
func (t *teardown) contain() bool {
	done := t.h.contain(t.rec, t.reason)
	for until := t.p.w.now + stopContain; !done && t.h.newest(t.rec) && t.p.w.now < until; {
		t.p.sleep(300 * time.Millisecond)
		done = t.h.contain(t.rec, t.reason)
	}
	return done
}

// alone waits for another stop that takes the volume down, but not for one that hangs or is
// suspended.
func (t *teardown) alone() (unlock func()) {
	h := t.h
	if !t.p.await(stopOther, func() bool { return h.storageStop == nil }) {
		return func() {}
	}
	h.storageStop = t
	return func() {
		if h.storageStop == t {
			h.storageStop = nil
		}
	}
}

// storage writes back, unmounts and unmaps. It returns false if a step failed or timed out. Mount
// point, device and mapper have the same names for every attempt, so each step looks for a later
// one first.
func (t *teardown) storage(result *release.Result) bool {
	h, p, w := t.h, t.p, t.p.w
	clean := !h.record.Marks.Dirty
	if h.mounted {
		p.sleep(w.between(20*time.Millisecond, 200*time.Millisecond))
		switch {
		case h.faulty(unmountFails):
			clean = false
		case h.n.wrong.unmount || !h.flush(p):
			clean = false
			if h.n.wrong.unmount || h.client != nil && h.client.alive { // otherwise the device fails at once
				p.sleep(w.between(time.Second, stopSync))
			}
		}
		if !t.alters(func() { h.mounted = false }) {
			return false
		}
	}
	if h.client != nil && h.client.alive {
		end := h.client.close
		if clean = clean && h.flush(p); clean {
			p.sleep(w.between(5*time.Millisecond, 50*time.Millisecond))
		} else {
			end = h.client.vanish
			p.sleep(w.between(100*time.Millisecond, 5*time.Second))
		}
		if !t.alters(end) {
			return false
		}
	} else if h.client != nil && h.client.img.owner == h.client.address {
		clean = false // it ended without a message
	}
	if !clean {
		h.record.Marks.Dirty = true
		result.Reasons = append(result.Reasons, "unmount: input/output error")
	}
	return clean
}

// alters carries out one effect, unless a later run is here.
func (t *teardown) alters(effect func()) bool {
	if !t.h.newest(t.rec) {
		return false
	}
	t.h.n.w.checks.takesDown(t.h, t.rec)
	effect()
	return true
}

// contain ends everything of the record's attempt, and reports whether it has ended. It needs no
// other part (I5, I7). The cgroup has the same name for every attempt.
func (h *holding) contain(rec release.Record, reason string) bool {
	h.writeTombstone(rec.Epoch, rec.Run, reason)
	if !h.newest(rec) || h.running && h.undying() {
		return false
	}
	h.n.w.checks.takesDown(h, rec)
	h.exit()
	h.record.Marks.Contained, h.record.Marks.Reason = true, reason
	return true
}

// containGrant contains every run of the record's grant, because the lease that has ended was the
// grant's (I5).
func (h *holding) containGrant(rec release.Record, reason string) bool {
	if h.hasRecord && h.record.Epoch == rec.Epoch && h.record.Run > rec.Run {
		return h.contain(h.record, reason)
	}
	return h.contain(rec, reason)
}
