package setup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file runs the setup without an operator. A new OpenNebula has no hosts, networks or datastores when it first
// responds, so the setup is repeated whenever something changes on which it depends.

const (
	// autoEvery is the interval between two readings of State.
	autoEvery = time.Second
	// compareEvery is the interval between two readings of a cloud that is set up.
	compareEvery = 30 * time.Second
	// A failed setup is repeated after firstRetry, which doubles up to maxRetry.
	firstRetry = 5 * time.Second
	maxRetry   = 5 * time.Minute
	// allowEvery is the interval between two attempts to add a permission in Ceph.
	allowEvery = time.Minute
)

// unreadCloud is the digest after an operator's setup. It matches no cloud, so keepone repeats that setup once.
const unreadCloud = "unread"

// autoSchedule is when the holder next reads a front-end.
type autoSchedule struct {
	due   time.Time
	retry time.Duration // after the last attempt; 0 if that has succeeded
}

// keepSetUp sets up the front-ends on this node, until ctx is canceled.
func (s *Server) keepSetUp(ctx context.Context) {
	schedules := map[core.ServiceName]*autoSchedule{}
	for clock.Pause(ctx, autoEvery) == nil {
		state := s.Cluster.State()
		for _, spec := range state.Spec.Services {
			if !s.maySetUp(&state, spec) {
				delete(schedules, spec.Name)
				continue
			}
			schedule := schedules[spec.Name]
			if schedule == nil {
				schedule = &autoSchedule{}
				schedules[spec.Name] = schedule
				if _, isSetUp := opennebula.Setups.Get(&state, string(spec.Name)); isSetUp {
					schedule.due = clock.Now(ctx).Add(compareEvery) // after a failover, the restart of VMs comes first
				}
			}
			if !clock.Now(ctx).Before(schedule.due) {
				s.attemptSetup(ctx, spec.Name, schedule)
			}
		}
	}
}

// maySetUp reports whether this node may change a front-end now. An upgrade, a rollback and an operator's maintenance
// come first.
func (s *Server) maySetUp(state *core.State, spec core.ServiceSpec) bool {
	g := state.Services[spec.Name].Grant
	runsHere := g != nil && g.Node == s.Node && g.Phase == core.PhaseRunning
	changesVolume := func(o core.Operation) bool {
		return slices.Contains([]core.OperationKind{core.OperationUpgrade, core.OperationRollback, core.OperationAdoption}, o.Kind)
	}
	isBusy := state.Maintenance.On || slices.ContainsFunc(state.RunningOperations(spec.Name), changesVolume)
	return runsHere && !isBusy && spec.HasLogin() && opennebula.KeepsSetUp(state, spec.Name)
}

// attemptSetup runs the setup if it is due, and schedules the next attempt.
func (s *Server) attemptSetup(ctx context.Context, service core.ServiceName, schedule *autoSchedule) {
	err := s.setUpIfChanged(ctx, service)
	if err == nil {
		*schedule = autoSchedule{due: clock.Now(ctx).Add(compareEvery)}
		return
	}
	if schedule.retry > 0 { // one failure may be a restart of oned, or a move of the service
		s.recordFailure(ctx, service, err)
	}
	schedule.retry = min(max(2*schedule.retry, firstRetry), maxRetry)
	schedule.due = clock.Now(ctx).Add(schedule.retry)
}

// setUpIfChanged runs the setup unless the last one has seen the same cloud.
func (s *Server) setUpIfChanged(ctx context.Context, service core.ServiceName) error {
	s.isAutomatic.Store(true)
	defer s.isAutomatic.Store(false)
	if !s.settingUp.TryLock() {
		return nil // an operator runs it
	}
	defer s.settingUp.Unlock()
	ctx, cancel := clock.WithTimeout(ctx, frontEndTimeout)
	defer cancel()
	state := s.Cluster.State()
	if !opennebula.KeepsSetUp(&state, service) { // an operator has just removed it
		return nil
	}
	row, _ := opennebula.AutoSetups.Get(&state, string(service))
	digest, err := s.digestOfCloud(ctx, service)
	switch {
	case err != nil && row.Value.Digest != "":
		return nil //nolint:nilerr // the probes report an OpenNebula that does not respond
	case err != nil:
		return err
	case digest == row.Value.Digest:
		return s.changeAutoSetup(ctx, service, "", func(row *opennebula.AutoSetup) { row.Failure = "" })
	}
	f, err := s.openFrontEnd(service)
	if err != nil {
		return err
	}
	done, err := s.install(ctx, f, nil)
	s.Log.Info("set up OpenNebula", "service", string(service), "by", "keepone", "did", done.Did, "err", err)
	if err == nil {
		done, err = s.checkAll(ctx, f, done)
	}
	if err != nil {
		return err
	}
	return s.changeAutoSetup(ctx, service, describeAutoSetup(service, done), func(row *opennebula.AutoSetup) {
		*row = opennebula.AutoSetup{Digest: digest, Unreadable: done.Unreadable}
	})
}

// describeAutoSetup returns the text of the event about a setup, or "" if it has changed nothing.
func describeAutoSetup(service core.ServiceName, done opennebula.SetupDone) string {
	if len(done.Did) == 0 {
		return ""
	}
	text := "keepone has set up OpenNebula. "
	if bad := opennebula.NewSetupChecks(service, done).Bad; bad > 0 {
		text += fmt.Sprintf("`keepone opennebula setup %s --check` has found %s. ", service, phrase.Count(bad, "problem"))
	}
	return text + strings.Join(strings.Fields(strings.Join(done.Did, " ")), " ")
}

// digestOfCloud returns a checksum of everything after whose change the setup must be repeated.
func (s *Server) digestOfCloud(ctx context.Context, service core.ServiceName) (string, error) {
	client, err := s.Client(service)
	if err != nil {
		return "", err
	}
	state := s.Cluster.State()
	cloud := struct {
		Level      int
		Reverted   core.Time // a rollback or a restore may have removed the setup
		Version    string
		Hosts      []string
		Networks   []string
		Datastores []oned.CephDatastore
	}{Level: state.Level, Reverted: state.Services[service].TurnedBack.At}
	if cloud.Version, err = client.Version(ctx); err != nil {
		return "", err
	}
	if cloud.Datastores, err = client.CephDatastores(ctx); err != nil {
		return "", err
	}
	hosts, err := client.Hosts(ctx)
	if err != nil {
		return "", err
	}
	for _, host := range hosts {
		cloud.Hosts = append(cloud.Hosts, host.Name)
	}
	networks, err := client.Networks(ctx)
	if err != nil {
		return "", err
	}
	spec := state.Spec.Service(service)
	for _, network := range networks {
		if spec != nil && network.Bridge == spec.Network.Bridge { // users create others all day
			cloud.Networks = append(cloud.Networks, network.Driver+" "+network.Device)
		}
	}
	cloud.Networks = slices.Compact(slices.Sorted(slices.Values(cloud.Networks)))
	text, err := json.Marshal(cloud)
	return oned.Sum(text), err
}

// recordFailure makes the status show why keepone can't set up a front-end.
func (s *Server) recordFailure(ctx context.Context, service core.ServiceName, cause error) {
	if ctx.Err() != nil {
		return
	}
	err := s.changeAutoSetup(ctx, service, "", func(row *opennebula.AutoSetup) { row.Failure = core.Truncate(cause.Error(), core.MaxText) })
	if err != nil {
		s.Log.Warn("can't set up OpenNebula", "service", string(service), "err", errors.Join(cause, err))
	}
}

// changeAutoSetup changes the row of a front-end, and adds an event unless that is empty.
func (s *Server) changeAutoSetup(ctx context.Context, service core.ServiceName, event string, change func(*opennebula.AutoSetup)) error {
	return s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		old, _ := opennebula.AutoSetups.Get(state, string(service))
		row := old.Value
		change(&row)
		if state.Level < core.LevelSafeDefaults || reflect.DeepEqual(row, old.Value) {
			return nil, nil
		}
		put, err := opennebula.AutoSetups.Put(state, string(service), row)
		put.Service = service
		if event != "" {
			put.EventKind = core.EventConfig
			put.Reason = core.Truncate(event, core.MaxText)
		}
		return put, err
	})
}

// keepPoolsReadable adds the permissions that a setup has found missing, until ctx is canceled. Every node tries, because
// the holder may lack Ceph's admin key.
func (s *Server) keepPoolsReadable(ctx context.Context, allow func(context.Context, []string) (bool, error)) {
	var due time.Time
	for clock.Pause(ctx, autoEvery) == nil {
		state := s.Cluster.State()
		for _, service := range state.ServiceNames() {
			row, _ := opennebula.AutoSetups.Get(&state, string(service))
			pools := row.Value.Unreadable
			if len(pools) == 0 || !opennebula.KeepsSetUp(&state, service) || clock.Now(ctx).Before(due) {
				continue
			}
			if !s.allowReading(ctx, service, pools, allow) {
				due = clock.Now(ctx).Add(allowEvery)
			}
		}
	}
}

// allowReading lets keepone's Ceph user read the pools of a front-end, and reports whether that is done.
func (s *Server) allowReading(ctx context.Context, service core.ServiceName, pools []string, allow func(context.Context, []string) (bool, error)) bool {
	ctx, cancel := clock.WithTimeout(ctx, frontEndTimeout)
	defer cancel()
	isAllowed, err := allow(ctx, pools)
	if isAllowed {
		event := fmt.Sprintf("keepone has allowed its Ceph user to read %s, and to remove entries from the blocklist", strings.Join(pools, ", "))
		err = s.changeAutoSetup(ctx, service, event, func(row *opennebula.AutoSetup) {
			if slices.Equal(row.Unreadable, pools) {
				row.Unreadable = nil
			}
		})
	}
	if err != nil {
		s.Log.Warn("can't allow keepone's Ceph user to read the pools of the datastores", "service", string(service), "err", err)
	}
	return isAllowed && err == nil
}
