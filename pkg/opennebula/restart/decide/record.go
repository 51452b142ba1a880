package decide

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// Record is what a Restarter remembers between passes about a wanted VM.
type Record struct {
	FirstHost string // on which it was found
	state     string
	host      int
	placed    time.Time // the start of its present placement
	hostDown  core.Time // the newest proof or boot of that host
	since     time.Time // the VM has been in that state, on that host, at least since then
	downAfter core.Time // opennebula.Stopped.Since of the shutdown after which it was seen without a process
	// ranAfter is core.TurnedBack.At of the rollback or restore after which its host has confirmed that it runs.
	ranAfter core.Time
	// onSourceSince is when a VM whose migration has lost its driver was first seen running on its source alone.
	onSourceSince time.Time

	CommandAt time.Time // of its last command
	Started   bool      // this Restarter has requested its present start
	// Unanswered means that OpenNebula has not responded to the last command, and the VM's state has not changed since.
	Unanswered bool
	Attempts   attempts
	// startFailure is the reason that the status gives for its failed starts. It may be empty.
	startFailure string
	stuckSince   time.Time // zero unless it is requested, and waits
	Cut          bool      // the clients of its disks were cut off, or that has failed

	StoppedIncoming bool // in its present state

	failedHosts    map[int]hostFailure
	RefusedHosts   map[int]Refusal // migrations, by their target
	RefusedCommand Refusal         // any other command in the present state
}

// HasBegun reports whether keepone has already tried to start the VM.
func (v Record) HasBegun() bool { return v.Started || v.Attempts.count > 0 }

// Refusal is OpenNebula's reason for refusing a command.
type Refusal struct {
	At   time.Time
	Text string
}

// refusalValid is how long a refused command is not repeated.
const refusalValid = time.Minute

func (r Refusal) isRecent(now time.Time) bool { return r.Text != "" && now.Sub(r.At) < refusalValid }

// Records contains the record of each wanted VM.
type Records map[int]*Record

// of returns a copy of a VM's record, or that of a VM that was found now.
func (all Records) of(vm int, now time.Time) Record {
	if record := all[vm]; record != nil {
		return *record
	}
	return Record{since: now}
}

// Observe records what an inventory shows about the wanted VMs. It comes before their decisions.
func (all Records) Observe(s *Inventory, vms []Wanted) {
	for _, w := range vms {
		record := all.track(s, w.VM)
		if w.Request == nil || record.stuckSince.Before(s.Wall(w.Request.At)) {
			record.stuckSince = time.Time{}
		}
		if w.Cause == ShutDown && s.Stopped.Due != 0 {
			record.noteShutdown(s.caseOf(w, *record))
		}
	}
}

// Remember records the decisions of a pass, and drops the VMs that run again or are not wanted any more.
func (all Records) Remember(p Plan, now time.Time) {
	for vm, record := range all {
		decided, isPlanned := p[vm]
		if !isPlanned || decided.Outcome == RunsAgain {
			delete(all, vm)
			continue
		}
		if decided.KeepsFailing {
			record.startFailure = decided.Reason
		}
		if !decided.isStuck() {
			record.stuckSince = time.Time{}
		} else if record.stuckSince.IsZero() {
			record.stuckSince = now
		}
	}
}

// track returns the VM's record, and resets its timer when the state or the placement changes.
func (all Records) track(s *Inventory, vm int) *Record {
	record := all[vm]
	if record == nil {
		record = &Record{FirstHost: s.Details[vm].Last().Host, failedHosts: map[int]hostFailure{}, RefusedHosts: map[int]Refusal{}}
		all[vm] = record
	}
	d := s.Details[vm]
	state, own := vmstate.Of(d).Name, s.Host(d.Last().HostID)
	hasMoved := record.host != own.ID
	if hasMoved && record.Attempts.count > 0 {
		record.failedHosts[record.host] = hostFailure{at: s.Now, down: record.hostDown}
	}
	if hasMoved {
		record.Attempts = attempts{first: record.Attempts.first}
	}
	if record.state != state || hasMoved || !record.placed.Equal(d.Last().Start) {
		record.state = state
		record.host = own.ID
		record.placed = d.Last().Start
		record.since = s.Now
		record.onSourceSince = time.Time{}
		record.RefusedCommand = Refusal{}
		record.Unanswered = false
		record.StoppedIncoming = false
	}
	if record.hostDown != own.Machine.Down { // another loss: earlier attempts say nothing about it
		record.hostDown = own.Machine.Down
		record.Cut = false
		if !hasMoved {
			record.Attempts = attempts{}
		}
	}
	record.Attempts.noteState(vmstate.Of(d), s.Now)
	return record
}

const (
	// RepeatAfter is the least time between two commands for a VM whose state has not changed, and between two
	// attempts to close the connections to a host.
	RepeatAfter = 2 * time.Second
)

// IsTooSoon reports whether the VM's last command still needs time to take effect.
func (v *Record) IsTooSoon(now time.Time) bool {
	return v.CommandAt.After(v.since) && now.Sub(v.CommandAt) < RepeatAfter
}
