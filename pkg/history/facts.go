package history

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// New returns an event whose reason is the summary, followed by a colon and the detail unless that is empty.
func New(what What, summary, detail string) core.Event {
	e := core.Event{Reason: summary, Facts: what.Facts()}
	if detail != "" {
		e.Reason += ": " + detail
		e.Facts.Summary = summary
	}
	return e
}

// Facts returns new facts for an event.
func (w What) Facts() *core.EventFacts { return &core.EventFacts{What: core.What(w)} }

// Decode returns the event with its facts. Those of an older event are read from its reason.
func Decode(e core.Event) Record {
	f := e.Facts
	if f == nil {
		return decodeReason(e)
	}
	r := Record{
		Event: e, What: What(f.What), State: f.State, Cause: f.Cause, RequestKind: f.RequestKind, RequestState: f.RequestState,
		Attempt: f.Attempt, VMs: f.Running, Incomplete: f.Incomplete, Duration: f.Duration,
		Summary: cmp.Or(f.Summary, e.Reason), Detail: f.Detail,
	}
	r.setBy(f.By)
	r.Drill = r.Drill || f.Drill
	if r.What == FreeText {
		r.Detail = e.Reason
	}
	return r
}

// DecodeAll decodes each event of a history.
func DecodeAll(history []core.Event) []Record {
	records := make([]Record, len(history))
	for i, e := range history {
		records[i] = Decode(e)
	}
	return records
}

func (r *Record) setBy(by string) {
	r.Drill = IsDrill(by)
	r.By = strings.TrimSuffix(by, core.DrillSuffix)
	r.ByPerson = IsPerson(r.By)
	r.Plan = PlanOf(r.By)
}

// RanCommand reports whether the event records that keepone ran a repair command, such as "onevm resume 7". One
// event stands for several commands if they differ only in the VM.
func (r Record) RanCommand(command string) bool {
	switch {
	case r.What != RepairOrdered:
		return false
	case r.Facts == nil:
		return r.reasonNamesCommand(command)
	case len(r.Facts.VMs) == 0:
		return command == r.Facts.Command
	}
	argument, hasSameVerb := strings.CutPrefix(command, r.Facts.Command+" ")
	vm, err := strconv.Atoi(argument)
	return hasSameVerb && err == nil && slices.Contains(r.Facts.VMs, vm)
}
