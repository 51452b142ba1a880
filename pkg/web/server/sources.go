package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/web"
	"github.com/keepone-ha/keepone/pkg/web/page"
)

const (
	// pauseAfter is the time without a poll from which the sources count as outdated.
	pauseAfter = 10 * time.Second
	// surveyWait is how long the plan of a drill waits for Ceph's layout.
	surveyWait = time.Second
	// maxAwaitedVMs is the size of the largest cloud for whose reading a page waits.
	maxAwaitedVMs = 1000
)

// sources contains what the page shows besides keeponed's snapshot.
type sources struct {
	ctx        context.Context //nolint:containedctx // a fetch outlasts the request that has started it
	daemon     Daemon
	background sync.WaitGroup
	awaited    time.Time // of the last call of awaitOutdated

	survey  source[ceph.Survey]
	health  source[page.CephHealth]
	cloud   source[page.Cloud]
	volumes source[[]page.Volume]
	start   source[*plan.StartNotice]
}

func newSources(ctx context.Context, daemon Daemon) *sources {
	return &sources{
		ctx: ctx, daemon: daemon,
		survey:  source[ceph.Survey]{every: time.Minute, timeout: 15 * time.Second},
		health:  source[page.CephHealth]{every: 15 * time.Second, timeout: 15 * time.Second},
		cloud:   source[page.Cloud]{every: 2 * time.Second, timeout: opennebula.ProtectionTimeout},
		volumes: source[[]page.Volume]{every: 5 * time.Minute, timeout: 5 * time.Minute},
		start:   source[*plan.StartNotice]{every: time.Second, timeout: time.Second},
	}
}

// refresh starts the fetches that are due. They use the token of a visitor.
func (s *sources) refresh(token string, now api.Snapshot) {
	state := &now.State
	if state.Spec.Cluster == "" {
		return
	}
	start := time.Now().Add(s.fetchDelay())
	call := func(ctx context.Context, method string, request, answer any) error {
		if err := clock.Pause(ctx, time.Until(start)); err != nil {
			return err
		}
		return s.daemon.Call(ctx, token, method, request, nil, answer)
	}
	if usesCeph(state) {
		s.health.refresh(s.ctx, &s.background, nodeStates(state), caller(call).fetchHealth)
	}
	if !now.Facts.Quorum {
		return
	}
	s.survey.refresh(s.ctx, &s.background, "", caller(call).fetchSurvey)
	if slices.ContainsFunc(state.Spec.Services, core.ServiceSpec.IsFrontEnd) {
		s.cloud.refresh(s.ctx, &s.background, "", caller(call).fetchCloud)
	}
	s.volumes.refresh(s.ctx, &s.background, volumeChanges(state), func(ctx context.Context, _ []page.Volume) ([]page.Volume, error) {
		return caller(call).fetchVolumes(ctx, state.Spec.Services)
	})
}

// fetchDelay returns how long new fetches wait. After a pause all of them are due at once, and those of a large cloud would
// take the processor from the page that the visitor is waiting for.
func (s *sources) fetchDelay() time.Duration {
	if s.areOutdated() && s.isCloudLarge() {
		return renderTime
	}
	return 0
}

// awaitOutdated waits for the fetches of a small cloud, until ctx is done, if no visitor has polled for a while. Only one caller
// may run at a time.
func (s *sources) awaitOutdated(ctx context.Context) {
	if s.areOutdated() && !s.isCloudLarge() {
		s.cloud.await(ctx)
		s.survey.await(ctx)
		s.health.await(ctx)
	}
	s.awaited = time.Now()
}

// areOutdated reports whether no visitor has polled for a while.
func (s *sources) areOutdated() bool { return time.Since(s.awaited) > pauseAfter }

// isCloudLarge reports whether the cloud has so many VMs that a new reading would not arrive while a poll waits.
func (s *sources) isCloudLarge() bool {
	cloud, _ := s.cloud.newest()
	return slices.ContainsFunc(cloud.Readings, func(r page.Reading) bool { return len(r.Report.VMs) > maxAwaitedVMs })
}

// awaitSurvey returns Ceph's layout. It waits for a moment if that is being fetched.
func (s *sources) awaitSurvey(ctx context.Context) ceph.Survey {
	ctx, cancel := context.WithTimeout(ctx, surveyWait)
	defer cancel()
	s.survey.await(ctx)
	survey, _ := s.survey.newest()
	return survey
}

// addTo adds the newest values to a view.
func (s *sources) addTo(v *page.View, now api.Snapshot) {
	survey, _ := s.survey.newest()
	v.SetCephLayout(survey.Layout, now.State.Spec)
	if usesCeph(&now.State) {
		health, _ := s.health.newest()
		v.Ceph = &health
	}
	cloud, _ := s.cloud.newest()
	v.SetCloud(cloud, now)
	v.Volumes, _ = s.volumes.newest()
}

// startNotice returns why this node has not started the cluster yet, or nil. Visitors without a token cause at most one call
// per second.
func (s *sources) startNotice(ctx context.Context) *plan.StartNotice {
	s.start.refresh(s.ctx, &s.background, "", func(ctx context.Context, _ *plan.StartNotice) (*plan.StartNotice, error) {
		var notice *plan.StartNotice
		err := s.daemon.Call(ctx, "", web.MethodStart, struct{}{}, nil, &notice)
		return notice, err
	})
	s.start.await(ctx)
	notice, _ := s.start.newest()
	return notice
}

func usesCeph(state *core.State) bool {
	isOnCeph := func(service core.ServiceSpec) bool { return service.Volume.LUN == "" }
	return slices.ContainsFunc(state.Spec.Services, isOnCeph) || len(opennebula.Pools(state)) > 0
}

// nodeStates returns a string that changes when a node is lost or returns.
func nodeStates(state *core.State) string {
	var states []core.NodeState
	for _, name := range state.NodeNames() {
		states = append(states, state.Nodes[name].State)
	}
	return fmt.Sprint(states)
}

// volumeChanges returns a string that changes with each backup, and with each snapshot that an operator takes or removes.
func volumeChanges(state *core.State) string {
	var lastEvent uint64
	for _, e := range state.History {
		if e.Kind == core.EventVolume || e.Kind == core.EventBackup {
			lastEvent = e.ID
		}
	}
	return fmt.Sprint(lastEvent, state.Document.Version, volume.LastBackupChange(state))
}

// caller makes a request to keeponed.
type caller func(ctx context.Context, method string, request, answer any) error

func (call caller) fetchSurvey(ctx context.Context, last ceph.Survey) (ceph.Survey, error) {
	var found api.Ceph
	if err := call(ctx, api.MethodCeph, struct{}{}, &found); err != nil {
		return last, err
	}
	if found.Problem != "" {
		return last, errors.New(found.Problem)
	}
	return found.Survey, nil
}

func (call caller) fetchHealth(ctx context.Context, _ page.CephHealth) (page.CephHealth, error) {
	var found ceph.Health
	err := call(ctx, web.MethodCephHealth, struct{}{}, &found)
	return page.CephHealth{At: time.Now(), Status: found.Status, Checks: found.Checks, Problem: textOf(err)}, err
}

// fetchCloud returns the VMs of all front-ends. If a front-end can't be read, its last reading stays, with the reason.
func (call caller) fetchCloud(ctx context.Context, last page.Cloud) (page.Cloud, error) {
	known := opennebula.Readings{}
	before := map[string]page.Reading{}
	for _, reading := range last.Readings {
		before[reading.Service] = reading
		known[core.ServiceName(reading.Service)] = reading.Report.At
	}
	var reports []opennebula.ProtectionReport
	if err := call(ctx, opennebula.MethodProtection, opennebula.ProtectionRequest{Has: &known}, &reports); err != nil {
		last.Problem = err.Error()
		return last, err
	}
	var next page.Cloud
	for _, found := range reports {
		reading := before[found.Summary.Service]
		reading.Service, reading.Problem = found.Summary.Service, found.Summary.Unknown
		if reading.Problem == "" && !found.Unchanged {
			reading.Report = found
			reading.At = time.Now().Add(-time.Duration(found.Summary.Age * float64(time.Second)))
		}
		next.Readings = append(next.Readings, reading)
	}
	return next, nil
}

// fetchVolumes returns the snapshots and backups of the services.
func (call caller) fetchVolumes(ctx context.Context, services []core.ServiceSpec) ([]page.Volume, error) {
	var all []page.Volume
	var failures []error
	for _, spec := range services {
		one := page.Volume{Service: string(spec.Name), At: time.Now(), HasSnapshots: spec.Volume.HasSnapshots(), HasDestination: spec.Backup.Place.To != ""}
		if one.HasSnapshots {
			var found volume.Snapshots
			err := call(ctx, volume.MethodListSnapshots, volume.SnapshotRequest{Service: spec.Name}, &found)
			one.Snapshots, one.SnapshotsProblem = volume.NewSnapshotList(one.Service, found.All).Snapshots, textOf(err)
			failures = append(failures, err)
		}
		if one.HasDestination {
			var found volume.BackupList
			err := call(ctx, volume.MethodListBackups, volume.ListBackups{Service: spec.Name}, &found)
			one.Backups, one.BackupsProblem = found.Backups, textOf(err)
			failures = append(failures, err)
		}
		all = append(all, one)
	}
	return all, errors.Join(failures...)
}

// textOf returns the text of an error, or "" for nil.
func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
