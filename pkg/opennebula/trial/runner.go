package trial

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

const (
	hostsAtOnce = 4
	// RoundPause separates two trials on one host.
	RoundPause = time.Second
	// repeatAfter is the age at which a trial that has passed is repeated. It races a change that the host's stamp does not show.
	repeatAfter = 24 * time.Hour
	// repeatPause separates two repetitions on one host, and follows a login that has failed.
	repeatPause = time.Minute
	// A trial that has not passed is repeated after firstRetry, which doubles up to maxRetry.
	firstRetry = 15 * time.Second
	maxRetry   = time.Hour
)

// Cloud is what a reading has found.
type Cloud struct {
	Hosts []Host
	VMs   []Subject
}

// Host is a host of OpenNebula.
type Host struct {
	ID      int
	Name    string
	Cluster int
	Stamp   string // empty if the host has not responded. It then gets no trial
	// IsOutOfUse means that it takes no VM now. It gets no trial either, because an operator may be working on it.
	IsOutOfUse bool
}

func (h Host) takesTrials() bool { return h.Stamp != "" && !h.IsOutOfUse }

// Subject is a VM that may have to be started.
type Subject struct {
	ID      int
	Cluster int
	StandIn *StandIn // nil if its domain was not read. It then keeps its kind
	Targets []string // the hosts that it would get, whose trials come first
}

// Runner runs the trials for one front-end. Its methods may be called concurrently, but only one Round at a time.
type Runner struct {
	Try func(ctx context.Context, host string, t libvirt.Trial) (libvirt.TrialResult, error)

	mu        sync.Mutex
	hosts     []Host
	wanted    []*wantedKind
	records   map[pair]record
	notBefore map[int]pauses // by host
	hasNews   bool
}

// pair is a kind of VM on a host.
type pair struct {
	kind string
	host int
}

// record is the newest result of a pair.
type record struct {
	libvirt.TrialResult
	stamp string
	vm    int       // whose files were checked, or noVM
	at    time.Time // zero if an earlier holder has run the trial
	valid time.Duration
}

const noVM = -1

// pauses contains the times before which a host gets no trial, and no repetition of one that has passed.
type pauses struct{ first, repetition time.Time }

// wantedKind is a kind for which a VM runs.
type wantedKind struct {
	*StandIn
	vm       int
	clusters map[int]bool
	targets  map[string]bool
}

// Update sets the trials that are needed, and returns the row that follows stored. maxSize limits its size.
func (r *Runner) Update(stored Results, cloud Cloud, maxSize int) Results {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hosts = cloud.Hosts
	r.hasNews = false
	next := Results{Stamps: map[int]string{}}
	for _, h := range cloud.Hosts {
		if stamp := cmp.Or(h.Stamp, stored.Stamps[h.ID]); stamp != "" {
			next.Stamps[h.ID] = stamp
		}
	}
	vmsOf, wanted := groupByKind(stored, cloud.VMs)
	r.adopt(stored)
	maps.DeleteFunc(r.records, func(p pair, found record) bool {
		// A check fails if its VM has just been deleted.
		isOfOtherVM := found.Outcome != libvirt.TrialPassed && found.vm != noVM && !slices.Contains(vmsOf[p.kind], found.vm)
		return vmsOf[p.kind] == nil || found.stamp != next.Stamps[p.host] || isOfOtherVM
	})
	hosts := slices.Sorted(maps.Keys(next.Stamps))
	for id, vms := range vmsOf {
		kind := Kind{ID: id, VMs: slices.Sorted(slices.Values(vms))}
		for _, host := range hosts {
			if found, has := r.records[pair{id, host}]; has {
				kind.add(host, found.TrialResult)
			}
		}
		next.Kinds = append(next.Kinds, kind)
	}
	next.limit(maxSize)
	r.wanted = nil
	for _, kind := range next.Kinds {
		if wanted[kind.ID] != nil {
			r.wanted = append(r.wanted, wanted[kind.ID])
		}
	}
	return next
}

// groupByKind returns the VMs of each kind, and the kinds that can be tried.
func groupByKind(stored Results, vms []Subject) (map[string][]int, map[string]*wantedKind) {
	vmsOf := map[string][]int{}
	wanted := map[string]*wantedKind{}
	earlier := stored.ByVM()
	for _, vm := range vms {
		if vm.StandIn == nil {
			if kind := earlier[vm.ID]; kind != nil {
				vmsOf[kind.ID] = append(vmsOf[kind.ID], vm.ID)
			}
			continue
		}
		id := vm.StandIn.Kind
		vmsOf[id] = append(vmsOf[id], vm.ID)
		if wanted[id] == nil {
			wanted[id] = &wantedKind{StandIn: vm.StandIn, vm: vm.ID, clusters: map[int]bool{}, targets: map[string]bool{}}
		}
		wanted[id].clusters[vm.Cluster] = true
		for _, target := range vm.Targets {
			wanted[id].targets[target] = true
		}
	}
	return vmsOf, wanted
}

// adopt takes over the results of the previous holder at the first reading. They count until they have been repeated.
func (r *Runner) adopt(stored Results) {
	if r.records != nil {
		return
	}
	r.records = map[pair]record{}
	r.notBefore = map[int]pauses{}
	for _, kind := range stored.Kinds {
		for _, result := range kind.Results {
			for _, host := range result.Hosts {
				r.records[pair{kind.ID, host}] = record{TrialResult: result.TrialResult, stamp: stored.Stamps[host], vm: noVM}
			}
		}
	}
}

// HasNews reports whether a result has changed since the last Update.
func (r *Runner) HasNews() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hasNews
}

// RetrySoon shortens the pause of the trials that have not passed, because an operator may have repaired the cause.
func (r *Runner) RetrySoon() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p, found := range r.records {
		if found.Outcome != libvirt.TrialPassed {
			found.valid = min(found.valid, firstRetry)
			r.records[p] = found
		}
	}
}

// job is one trial on one host.
type job struct {
	kind *wantedKind
	host Host
	urgency
}

// urgency orders the trials of a host. A higher one comes first.
type urgency int

const (
	notDue urgency = iota
	repetition
	retry
	firstTrial
	firstTrialOnTarget
)

// due returns the most urgent trial of each host that has one.
func (r *Runner) due(now time.Time) []job {
	r.mu.Lock()
	defer r.mu.Unlock()
	var jobs []job
	for _, h := range r.hosts {
		if !h.takesTrials() || now.Before(r.notBefore[h.ID].first) {
			continue
		}
		best := job{host: h}
		for _, kind := range r.wanted {
			if u := r.urgencyOf(kind, h, now); u > best.urgency {
				best.kind, best.urgency = kind, u
			}
		}
		if best.urgency != notDue {
			jobs = append(jobs, best)
		}
	}
	slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Compare(b.urgency, a.urgency) })
	return jobs
}

func (r *Runner) urgencyOf(kind *wantedKind, h Host, now time.Time) urgency {
	found, has := r.records[pair{kind.Kind, h.ID}]
	switch {
	case !kind.clusters[h.Cluster]:
		return notDue
	case !has && kind.targets[h.Name]:
		return firstTrialOnTarget
	case !has:
		return firstTrial
	case now.Sub(found.at) < found.valid:
		return notDue
	case found.Outcome != libvirt.TrialPassed:
		return retry
	case now.Before(r.notBefore[h.ID].repetition):
		return notDue
	}
	return repetition
}

// Round runs at most one trial on each host, and returns how many it has begun. It begins one only while isCalm returns true, and
// ignores its result otherwise.
func (r *Runner) Round(ctx context.Context, isCalm func() bool) int {
	jobs := r.due(clock.Now(ctx))
	var next, begun atomic.Int64
	var workers clock.Group
	for range min(hostsAtOnce, len(jobs)) {
		workers.Go(ctx, func(ctx context.Context) {
			for at := int(next.Add(1)) - 1; at < len(jobs) && ctx.Err() == nil && isCalm(); at = int(next.Add(1)) - 1 {
				begun.Add(1)
				result, err := r.Try(ctx, jobs[at].host.Name, jobs[at].kind.Trial())
				if ctx.Err() == nil && isCalm() {
					r.store(jobs[at], result, err, clock.Now(ctx))
				}
			}
		})
	}
	workers.Wait()
	return int(begun.Load())
}

func (r *Runner) store(j job, result libvirt.TrialResult, err error, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := pair{j.kind.Kind, j.host.ID}
	last, had := r.records[p]
	r.notBefore[j.host.ID] = pauses{repetition: now.Add(repeatPause)}
	if err != nil {
		r.notBefore[j.host.ID] = pauses{first: now.Add(repeatPause)}
		if had {
			return
		}
		result = libvirt.TrialResult{Outcome: libvirt.TrialInconclusive, Text: core.Truncate(err.Error(), maxError)}
	}
	found := record{TrialResult: result, stamp: j.host.Stamp, vm: j.kind.vm, at: now, valid: repeatAfter}
	if result.Outcome != libvirt.TrialPassed {
		found.valid = firstRetry
		if last.Outcome != libvirt.TrialPassed {
			found.valid = min(max(2*last.valid, firstRetry), maxRetry)
		}
	}
	r.records[p] = found
	r.hasNews = r.hasNews || result != last.TrialResult
}

// maxError limits the message of a login that has failed.
const maxError = 200

// Missing returns how many trials have no result yet.
func (r *Runner) Missing() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	count := 0
	for _, h := range r.hosts {
		for _, kind := range r.wanted {
			if h.takesTrials() && r.urgencyOf(kind, h, time.Time{}) >= firstTrial {
				count++
			}
		}
	}
	return count
}
