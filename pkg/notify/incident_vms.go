package notify

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// This file adds the single VMs to an incident.

// addAffectedVMs adds or updates the VMs that an event lists. ofHost says since when their host is lost. A VM that is still down
// counts until the event.
func (i *incident) addAffectedVMs(r history.Record, ofHost Downtime) {
	if r.Facts == nil {
		return
	}
	for _, vm := range r.Facts.Affected {
		down := Downtime{What: cmp.Or(terminal.Printable(oneLine(vm.Name)), "VM"), Since: ofHost.Since, AtMost: ofHost.AtMost, AtLeast: vm.Ran == 0}
		down.Since = earlierOf(down.Since, r, vm)
		until := r.Wall.Add(cmp.Or(vm.Ran, r.At).Sub(r.At))
		i.putVM(VMDowntime{Downtime: down.endAt(until), Service: string(r.Service), ID: vm.ID, RestartedOn: terminal.Printable(vm.Host)})
	}
}

// earlierOf returns since when a VM of an event is down, or another time if that is earlier and not zero.
func earlierOf(other time.Time, r history.Record, vm core.AffectedVM) time.Time {
	since := r.Wall.Add(cmp.Or(vm.Since, r.At).Sub(r.At))
	if !other.IsZero() && other.Before(since) {
		return other
	}
	return since
}

// putVM adds a VM, or replaces its entry. The first report of its start counts, because a later holder knows no exact time.
func (i *incident) putVM(vm VMDowntime) {
	at := slices.IndexFunc(i.VMs, func(other VMDowntime) bool { return other.ID == vm.ID && other.Service == vm.Service })
	switch {
	case at < 0:
		i.VMs = append(i.VMs, vm)
	case i.VMs[at].RestartedOn == "":
		vm.What = i.VMs[at].What
		i.VMs[at] = vm
	}
}

// downVMs returns the VMs of the host that no event has reported as running.
func (l *lostVMs) downVMs(service core.ServiceName) iter.Seq[*VMDowntime] {
	return func(yield func(*VMDowntime) bool) {
		for at := range l.VMs {
			if l.isDown(l.VMs[at], service) && !yield(&l.VMs[at]) {
				return
			}
		}
	}
}

// forgetDownVMs removes the VMs of a host that was only silent.
func (l *lostVMs) forgetDownVMs(service core.ServiceName) {
	l.VMs = slices.DeleteFunc(l.VMs, func(vm VMDowntime) bool { return l.isDown(vm, service) })
}

func (l *lostVMs) isDown(vm VMDowntime, service core.ServiceName) bool {
	return l.ids[vm.ID] && vm.Service == string(service) && vm.RestartedOn == ""
}
