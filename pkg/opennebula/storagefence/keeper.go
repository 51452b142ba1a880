package storagefence

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// Keeper does the work before and after storage fences on one node. A node checks and releases itself, because the
// front-end may need that node to run at all. The holder of a front-end does the same for other machines over SSH.
type Keeper struct {
	Node    core.NodeName
	Cluster Cluster
	Ceph    Ceph
	Leader  func() core.NodeName       // empty: this node knows none
	View    func(core.State) core.View // what this node sees
	Local   Host
	// Remote returns a machine as the front-end on this node reaches it.
	Remote func(context.Context, core.ServiceName, core.NodeName) Host
	// Announce announces the MAC addresses of VMs from the hosts on which they run.
	Announce func(context.Context, core.ServiceName, []int) error
	Log      *slog.Logger

	began     time.Time
	hadLeader bool // since began. Until then State may be old or empty

	mu        sync.Mutex
	schedules map[taskKey]*schedule
}

// taskKind is a job that a Keeper repeats.
type taskKind struct {
	name  string
	every time.Duration // after a success
	// The pause after a failure doubles from firstRetry to lastRetry.
	firstRetry, lastRetry time.Duration
}

var (
	checkTask   = taskKind{"find the host's addresses in Ceph", time.Hour, 2 * time.Second, 5 * time.Minute}
	releaseTask = taskKind{"release the host from its storage fence", time.Second, time.Second, 30 * time.Second}
	// loginTask is releaseTask for a machine that is still silent.
	loginTask      = taskKind{"log in to the host that is cut off", 30 * time.Second, 30 * time.Second, 30 * time.Second}
	verifyTask     = taskKind{"verify the host's storage fence", 15 * time.Second, 15 * time.Second, time.Minute}
	refusalTask    = taskKind{"check whether Ceph refuses this node", 3 * time.Second, 3 * time.Second, 3 * time.Second}
	lateEntryTask  = taskKind{"check that the host stays released", 15 * time.Second, 15 * time.Second, time.Minute}
	unrecordedTask = taskKind{"compare Ceph's blocklist with the storage fences", time.Hour, time.Second, time.Minute}
	forgetTask     = taskKind{"forget the removed host", time.Minute, 5 * time.Second, 5 * time.Minute}
)

const (
	// The Keeper checks for due tasks after each change of State, and at these intervals.
	restingTick = 2 * time.Second
	busyTick    = 500 * time.Millisecond
	// lateEntryTime is how long after a release the blocklist is still checked.
	lateEntryTime = 10 * time.Minute
	// daemonStartTime is how long the holder leaves the release to a node whose keeponed is not healthy yet.
	daemonStartTime = 10 * time.Second
	// electionTime is more than a daemon that starts needs to find the leader.
	electionTime = 5 * time.Second
	// checksAtOnce limits the logins and the helper processes after a setup or a failover with many hosts.
	checksAtOnce = 2
)

type taskKey struct {
	kind    taskKind
	machine core.NodeName
}

// task is a job for one machine, or for all machines of a front-end.
type task struct {
	taskKey
	about string // the task runs immediately if this changes
	run   func(context.Context) error
}

// schedule is when a task runs next.
type schedule struct {
	about     string
	isRunning bool
	next      time.Time
	pause     time.Duration // after the last failure; 0: the last run has succeeded
}

// Run works until ctx is done.
func (k *Keeper) Run(ctx context.Context) {
	k.schedules = map[taskKey]*schedule{}
	k.began = clock.Now(ctx)
	var running clock.Group
	defer running.Wait()
	for {
		state, changed := k.Cluster.Watch()
		tasks := k.tasks(&state, clock.Now(ctx))
		for _, t := range k.takeDue(tasks, clock.Now(ctx)) {
			running.Go(ctx, func(ctx context.Context) { k.finish(ctx, t, t.run(ctx)) })
		}
		tick := restingTick
		if slices.ContainsFunc(tasks, func(t task) bool { return t.kind == releaseTask || t.kind == verifyTask }) {
			tick = busyTick
		}
		if _, err := clock.Wait(ctx, tick, changed); err != nil {
			return
		}
	}
}

// takeDue marks the tasks that are due as running, and returns them. It drops the schedules of all other tasks.
func (k *Keeper) takeDue(tasks []task, now time.Time) (due []task) {
	k.mu.Lock()
	defer k.mu.Unlock()
	kept := map[taskKey]*schedule{}
	checks := 0
	for key, s := range k.schedules {
		if s.isRunning {
			kept[key] = s
		}
		if s.isRunning && key.kind == checkTask {
			checks++
		}
	}
	for _, t := range tasks {
		s := k.schedules[t.taskKey]
		if s == nil || (s.about != t.about && !s.isRunning) {
			s = &schedule{about: t.about}
		}
		kept[t.taskKey] = s
		hasNoSlot := t.kind == checkTask && checks >= checksAtOnce
		if s.isRunning || now.Before(s.next) || hasNoSlot {
			continue
		}
		if t.kind == checkTask {
			checks++
		}
		s.isRunning = true
		due = append(due, t)
	}
	k.schedules = kept
	return due
}

// finish schedules the next run of a task. It logs only the first failure of a series.
func (k *Keeper) finish(ctx context.Context, t task, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.schedules[t.taskKey]
	s.isRunning = false
	if err == nil {
		s.pause = 0
		s.next = clock.Now(ctx).Add(t.kind.every)
		return
	}
	if s.pause == 0 && ctx.Err() == nil {
		k.Log.Info("can't "+t.kind.name+" yet", "host", string(t.machine), "err", err)
	}
	s.pause = min(max(2*s.pause, t.kind.firstRetry), t.kind.lastRetry)
	s.next = clock.Now(ctx).Add(s.pause)
}

// tasks returns everything that this node is responsible for now.
func (k *Keeper) tasks(state *core.State, now time.Time) []task {
	if k.Leader() != "" {
		k.hadLeader = true
	}
	startedAlone := !k.hadLeader && now.Sub(k.began) >= electionTime
	all := k.ownTasks(state, startedAlone)
	for _, service := range state.ServiceNames() {
		grant := state.Services[service].Grant
		if grant == nil || grant.Node != k.Node {
			continue
		}
		if t, isNeeded := k.blocklistTask(state, service); isNeeded {
			all = append(all, t)
		}
		if grant.Phase == core.PhaseRunning {
			all = append(all, k.fenceTasks(state, service)...)
			all = append(all, k.announcements(state, service)...)
			all = append(all, k.hostChecks(state, service)...)
		}
	}
	if k.Leader() == k.Node {
		all = append(all, k.leaderTasks(state)...)
	}
	return all
}

// checkedService returns the front-end whose holder checks the standalone hosts, or "" if none uses storage fences.
func checkedService(state *core.State) core.ServiceName {
	for _, service := range state.ServiceNames() {
		if !opennebula.ServiceFenceObstacle(state, service).Exists() {
			return service
		}
	}
	return ""
}

// checkSubject returns a string that changes when a machine has to be checked again.
func checkSubject(state *core.State, machine core.NodeName) string {
	guard := state.Rows(opennebula.Guards.Name)[string(machine)]
	return fmt.Sprint(state.Nodes[machine].BootID, guard.Version, state.Document.Version)
}

func (k *Keeper) ownTasks(state *core.State, startedAlone bool) (all []task) {
	add := func(kind taskKind, about string, run func(context.Context) error) {
		all = append(all, task{taskKey{kind, k.Node}, about, run})
	}
	r := readRecord(k.Cluster, k.Node)
	spec := state.Spec.Node(k.Node)
	mayBeFenced := spec != nil && !spec.Witness && checkedService(state) != ""
	switch {
	case k.Leader() == "":
		if mayBeFenced || r.IsActive() || startedAlone {
			add(refusalTask, "", k.destroyIfRefused)
		}
		return all
	case r.IsActive():
		add(releaseTask, "", func(ctx context.Context) error { return k.releaseHeard(ctx, k.Node, k.Local) })
	case mayBeFenced:
		about := fmt.Sprint(checkSubject(state, k.Node), opennebula.Pools(state))
		add(checkTask, about, func(ctx context.Context) error { return k.checkAddresses(ctx, k.Node, k.Local) })
	}
	if r.Step == opennebula.FenceReleased && r.age() < lateEntryTime {
		add(lateEntryTask, "", func(ctx context.Context) error { return k.findUnrecordedFences(ctx, []core.NodeName{k.Node}) })
	}
	return all
}

// releaseHeard is release for a machine whose failure to respond is a problem.
func (k *Keeper) releaseHeard(ctx context.Context, machine core.NodeName, host Host) error {
	err := k.release(ctx, machine, host)
	if err != nil && !errors.Is(err, errNotStored) { // storing that would also disturb the node that has changed the row
		k.noteFailure(ctx, machine, err)
	}
	return err
}

// fenceTasks returns the tasks for the other machines that a front-end has cut off.
func (k *Keeper) fenceTasks(state *core.State, service core.ServiceName) (all []task) {
	for _, key := range slices.Sorted(maps.Keys(state.Rows(opennebula.StorageFences.Name))) {
		machine := core.NodeName(key)
		r := readRecord(k.Cluster, machine)
		isOrphan := state.Spec.Service(r.Service) == nil && service == checkedService(state)
		isResponsible := r.Service == service || isOrphan
		if !isResponsible || machine == k.Node || state.Spec.Machine(machine) == nil {
			continue
		}
		add := func(kind taskKind, run func(context.Context) error) {
			all = append(all, task{taskKey: taskKey{kind, machine}, run: run})
		}
		if !r.IsActive() {
			continue
		}
		view := k.View(*state)
		node := view.Nodes[machine]
		member := state.Nodes[machine]
		hasJustReturned := member.State != core.NodeOnline || k.Cluster.Now().Sub(member.Since) < daemonStartTime
		switch {
		case node.Live == core.LiveOnline && (node.Daemon || hasJustReturned): // it releases itself
			continue
		case view.Hosts[machine].Live == core.LiveOnline:
			add(releaseTask, func(ctx context.Context) error { return k.releaseHeard(ctx, machine, k.Remote(ctx, service, machine)) })
			continue
		case r.age() >= loginTask.every: // earlier, the restart would take the login for a driver that hangs
			add(loginTask, func(ctx context.Context) error { return k.release(ctx, machine, k.Remote(ctx, service, machine)) })
		}
		if r.IsProven() && !r.mayHaveCommandInFlight(opennebula.FenceBlocking) {
			fencer := Fencer{Service: service, Cluster: k.Cluster, Ceph: k.Ceph, Log: k.Log}
			add(verifyTask, func(ctx context.Context) error { return fencer.Verify(ctx, machine, nil) })
		}
	}
	return all
}

// hostChecks returns the checks of the standalone hosts that send heartbeats.
func (k *Keeper) hostChecks(state *core.State, service core.ServiceName) (all []task) {
	if len(state.Spec.Hosts) == 0 || service != checkedService(state) {
		return nil
	}
	view := k.View(*state)
	for _, host := range state.Spec.Hosts {
		name := host.Name
		if !state.HasGuard(name) || view.Hosts[name].Live != core.LiveOnline || opennebula.StorageFenceOf(state, name).IsActive() {
			continue
		}
		run := func(ctx context.Context) error { return k.checkAddresses(ctx, name, k.Remote(ctx, service, name)) }
		all = append(all, task{taskKey{checkTask, name}, checkSubject(state, name), run})
	}
	return all
}

// leaderTasks returns the tasks for machines that have left the cluster.
func (k *Keeper) leaderTasks(state *core.State) (all []task) {
	keys := slices.Collect(maps.Keys(state.Rows(opennebula.CephAddresses.Name)))
	keys = slices.AppendSeq(keys, maps.Keys(state.Rows(opennebula.StorageFences.Name)))
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		if machine := core.NodeName(key); state.Spec.Node(machine) == nil && state.Spec.Host(machine) == nil {
			all = append(all, task{taskKey: taskKey{forgetTask, machine}, run: func(ctx context.Context) error { return k.forget(ctx, machine) }})
		}
	}
	return all
}
