package notify

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// This file makes one incident of the disturbances that come and go, so that they can't hide a failover.

// fewRepeats is the number of disturbances in a series up to which each one is an incident.
const fewRepeats = 3

// repeated is one disturbance of a series that is counted.
type repeated []history.Record

func (r repeated) first() history.Record { return r[0] }

func (r repeated) last() history.Record { return r[len(r)-1] }

func (r repeated) isOver() bool { return r.last().Kind != core.EventProblem }

// separateRepeats returns the disturbances that are only counted, and the other events.
func separateRepeats(events []core.Event) (repeats []repeated, others []history.Record) {
	records := history.DecodeAll(events)
	isCounted := make([]bool, len(records))
	for _, series := range core.SeriesIn(events) {
		hasFolded := slices.ContainsFunc(series, func(d core.Disturbance) bool { return events[d[0]].Repeats != nil })
		if len(series) <= fewRepeats && !hasFolded {
			continue
		}
		for _, disturbance := range series {
			var one repeated
			for _, at := range disturbance {
				one = append(one, records[at])
				isCounted[at] = true
			}
			repeats = append(repeats, one)
		}
	}
	for at, r := range records {
		if !isCounted[at] {
			others = append(others, r)
		}
	}
	slices.SortFunc(repeats, func(a, b repeated) int { return cmp.Compare(a.first().ID, b.first().ID) })
	return repeats, others
}

// countRepeats returns one incident for each kind of disturbance.
func countRepeats(repeats []repeated) []*incident {
	var all []*incident
	for _, what := range []history.What{history.NodeChanged, history.BMCUnusable, history.StorageUnusable} {
		ofKind := slices.DeleteFunc(slices.Clone(repeats), func(r repeated) bool { return r.first().What != what })
		if len(ofKind) > 0 {
			all = append(all, countKind(what, ofKind))
		}
	}
	return all
}

func countKind(what history.What, repeats []repeated) *incident {
	i := &incident{Incident: Incident{Kind: IncidentWarning, Began: repeats[0].first().Wall}}
	var machines []string
	for _, r := range repeats {
		i.Times++
		if earlier := r.first().Repeats; earlier != nil {
			i.Times += earlier.Count
			if earlier.Since.Before(i.Began) {
				i.Began = earlier.Since
			}
		}
		for _, record := range r {
			i.addEvent(record)
		}
		if !r.isOver() {
			i.markPending("Not over yet")
		}
		machines = append(machines, cmp.Or(string(r.first().Node), "every node"))
	}
	slices.SortFunc(machines, terminal.CompareNames)
	i.Title = repeatsTitle(what, slices.Compact(machines))
	newest := repeats[len(repeats)-1].first()
	i.Messages = []IncidentLine{{At: newest.Wall, Text: core.HidePasswords(oneLine("The last time: " + newest.Text(string(newest.Service)) + "."))}}
	return i
}

func repeatsTitle(what history.What, machines []string) string {
	const mostNames = 4
	names := terminal.Names(machines, "and")
	if len(machines) > mostNames {
		names = fmt.Sprintf("%d machines", len(machines))
	}
	switch {
	case what == history.NodeChanged:
		return names + " stopped responding repeatedly"
	case what == history.StorageUnusable:
		return "The storage failed repeatedly on " + names
	case len(machines) == 1:
		return "The BMC of " + names + " failed repeatedly"
	}
	return "The BMCs of " + names + " failed repeatedly"
}
