package restart

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// vmRecord is what a Restarter remembers between passes about a VM of a lost host.
type vmRecord struct {
	state     string
	host      int
	placed    time.Time // the start of its present placement
	hostDown  core.Time // the newest proof or boot of that host
	since     time.Time // the VM has been in that state, on that host, at least since then
	leftOff   bool      // the row of its loss lists it as not meant to run
	downAfter core.Time // opennebula.Stopped.Since of the shutdown after which it was seen without a process
	// ranAfter is core.TurnedBack.At of the rollback or restore after which its host has confirmed that it runs.
	ranAfter core.Time
	// onSourceSince is when a VM whose migration has lost its driver was first seen running on its source alone.
	onSourceSince time.Time

	commandAt time.Time // of its last command
	started   bool      // this Restarter has requested its present start
	// unanswered means that OpenNebula has not responded to the last command, and the VM's state has not changed since.
	unanswered bool
	attempts   attempts
	// startFailure is the reason that the status gives for its failed starts. It may be empty.
	startFailure string
	cut          bool // the clients of its disks were cut off, or that has failed

	stoppedIncoming bool // in its present state

	put *filePut // the newest one

	failedHosts    map[int]hostFailure
	refusedHosts   map[int]refusal // migrations, by their target
	refusedCommand refusal         // any other command in the present state
}

// refusal is OpenNebula's reason for refusing a command.
type refusal struct {
	at   time.Time
	text string
}

// refusalValid is how long a refused command is not repeated.
const refusalValid = time.Minute

func (r refusal) isRecent(now time.Time) bool { return r.text != "" && now.Sub(r.at) < refusalValid }

// trackVM returns the VM's record, and resets its timer when the state or the placement changes.
func (r *Restarter) trackVM(s *inventory, vm int) *vmRecord {
	record := r.vms[vm]
	if record == nil {
		record = &vmRecord{failedHosts: map[int]hostFailure{}, refusedHosts: map[int]refusal{}}
		r.vms[vm] = record
	}
	d := s.Details[vm]
	state, own := vmstate.Of(d).Name, s.host(d.Last().HostID)
	hasMoved := record.host != own.ID
	if hasMoved && record.attempts.count > 0 {
		record.failedHosts[record.host] = hostFailure{at: s.now, down: record.hostDown}
	}
	if hasMoved {
		record.attempts = attempts{first: record.attempts.first}
	}
	if record.state != state || hasMoved || !record.placed.Equal(d.Last().Start) {
		record.state = state
		record.host = own.ID
		record.placed = d.Last().Start
		record.since = s.now
		record.onSourceSince = time.Time{}
		record.refusedCommand = refusal{}
		record.unanswered = false
		record.stoppedIncoming = false
	}
	if record.hostDown != own.machine.Down { // another loss: earlier attempts say nothing about it
		record.hostDown = own.machine.Down
		record.cut = false
		if !hasMoved {
			record.attempts = attempts{}
		}
	}
	record.attempts.noteState(vmstate.Of(d), s.now)
	return record
}
