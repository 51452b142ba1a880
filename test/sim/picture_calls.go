package sim

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/status"
)

// This file checks that the status calls for an operator only if waiting would not help.

// changeNoticeTime is how long the status may still describe the world as it was before a fault has ended.
const changeNoticeTime = 30 * time.Second

// callWatch remembers that the status has said "You have to act".
type callWatch struct {
	changesUntil time.Duration // faults begin or end, or an operator acts, until then
	call         string        // the first card of a call since then; "" if there was none
	isUrgent     bool          // at the last check
}

// noteChange notes that something other than keepone changes the world, until a time.
func (c *callWatch) noteChange(until time.Duration) {
	c.changesUntil = max(c.changesUntil, until)
	c.call = ""
}

// checkCallIn fails if everything runs again after a call, although nobody has acted and no fault has ended.
func (c *checks) checkCallIn(s status.Status) {
	w, watch := c.w, &c.picture.calls
	state := w.raft.newest()
	maintenance := state.Maintenance
	wasUrgent := watch.isUrgent
	watch.isUrgent = s.Summary.Urgency == status.UrgencyNow
	switch {
	case maintenance.On || maintenance.LeaselessUntil > state.Now: // it expires, but the operator can end it sooner
		watch.noteChange(w.now)
	case w.now < watch.changesUntil+changeNoticeTime:
	case watch.isUrgent && wasUrgent && watch.call == "": // a single check may fall between the end of a wait and the commit after it
		watch.call = s.Cards[0].Title + ". " + s.Cards[0].Text
	case !watch.isUrgent && watch.call != "" && w.allServed() && !w.cloud.anyDown():
		c.breaks("waiting has helped, and the status had said that an operator has to act: %s", watch.call)
	}
}
