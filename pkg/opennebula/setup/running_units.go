package setup

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file watches the units of a running front-end. The probes cover only oned, and most other parts of OpenNebula have no
// port that a probe could use.

const (
	runningUnitsEvery = 10 * time.Second
	// withoutUnitsEvery applies to a container with another init.
	withoutUnitsEvery = 5 * time.Minute
	// unitDownAfter is longer than a restart of a unit takes, also one by an upgrade of its package.
	unitDownAfter = 30 * time.Second
	// maxUnits limits the report of the node.
	maxUnits, maxUnitName = 12, 60

	onedUnit = "opennebula.service"
)

var showUnits = []string{
	"env", "TZ=UTC", "systemctl", "show", "--all", "opennebula*.service",
	"--property=Id,Type,ActiveState,UnitFileState,WantedBy,NRestarts,ConditionResult,ConditionTimestamp,ExecMainStartTimestamp",
}

// unit contains the properties of a systemd unit.
type unit map[string]string

// readUnits returns OpenNebula's units in a container, or none if it has another init.
func readUnits(ctx context.Context, exec container.Exec) ([]unit, error) {
	ctx, cancel := clock.WithTimeout(ctx, askTimeout)
	defer cancel()
	code, output, err := exec(ctx, showUnits)
	if err != nil || code != 0 {
		return nil, err
	}
	var all []unit
	for block := range strings.SplitSeq(output, "\n\n") {
		u := unit{}
		for line := range strings.Lines(block) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			u[key] = value
		}
		if u["Id"] != "" {
			all = append(all, u)
		}
	}
	return all, nil
}

// shouldRun reports whether the unit is a daemon that a boot starts, by itself or for another unit.
func (u unit) shouldRun() bool {
	isSkipped := u["ConditionResult"] == "no" && u["ConditionTimestamp"] != "" && u["ConditionTimestamp"] != "n/a"
	isMissing := u["UnitFileState"] == "" || strings.HasPrefix(u["UnitFileState"], "masked")
	isWanted := u["UnitFileState"] == "enabled" || u["WantedBy"] != ""
	return isWanted && u["Type"] != "oneshot" && !isSkipped && !isMissing
}

// unitHistory is what the watch remembers about the units of one run of a front-end.
type unitHistory struct {
	epoch     core.Epoch
	run       int
	next      time.Time
	restarts  map[string]string
	downSince map[string]time.Time
}

// update records a reading, and returns the units that have been down for unitDownAfter. A unit that systemd has restarted since
// the last reading counts as down, because one that crashes again and again runs most of the time.
func (h *unitHistory) update(units []unit, now time.Time) []opennebula.DownUnit {
	restarts, downSince := map[string]string{}, map[string]time.Time{}
	var down []opennebula.DownUnit
	for _, u := range units {
		name, state := u["Id"], u["ActiveState"]
		restarts[name] = u["NRestarts"]
		if earlier, isKnown := h.restarts[name]; isKnown && earlier != restarts[name] {
			state = "restarting again and again"
		}
		if name == onedUnit || !u.shouldRun() || state == "active" || state == "reloading" {
			continue
		}
		downSince[name] = now
		if since, wasDown := h.downSince[name]; wasDown {
			downSince[name] = since
		}
		if now.Sub(downSince[name]) >= unitDownAfter && len(down) < maxUnits {
			down = append(down, opennebula.DownUnit{Name: core.Truncate(name, maxUnitName), State: core.Truncate(state, maxUnitName)})
		}
	}
	h.restarts, h.downSince = restarts, downSince
	slices.SortFunc(down, func(a, b opennebula.DownUnit) int { return strings.Compare(a.Name, b.Name) })
	return down
}

// downUnits contains the newest result for each front-end on this node. The zero value is ready for use.
type downUnits struct {
	mu    sync.Mutex
	units map[core.ServiceName][]opennebula.DownUnit
}

func (d *downUnits) list() map[core.ServiceName][]opennebula.DownUnit {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.units)
}

func (d *downUnits) set(service core.ServiceName, units []opennebula.DownUnit) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.units == nil {
		d.units = map[core.ServiceName][]opennebula.DownUnit{}
	}
	d.units[service] = units
	if len(units) == 0 {
		delete(d.units, service)
	}
}

// watchRunningUnits reads the units of each front-end that runs on this node, until ctx is canceled.
func (s *Server) watchRunningUnits(ctx context.Context) {
	histories := map[core.ServiceName]*unitHistory{}
	for clock.Pause(ctx, runningUnitsEvery) == nil {
		state, holders := s.Cluster.State(), s.RunningFrontEnds()
		for _, name := range state.ServiceNames() {
			g, h := state.Services[name].Grant, histories[name]
			if g == nil || holders[name] != s.Node {
				delete(histories, name)
				s.downUnits.set(name, nil)
				continue
			}
			if h == nil || h.epoch != g.Epoch || h.run != g.Run {
				h = &unitHistory{epoch: g.Epoch, run: g.Run}
				histories[name] = h
			}
			if !clock.Now(ctx).Before(h.next) {
				s.checkRunningUnits(ctx, name, h)
			}
		}
	}
}

// checkRunningUnits takes one reading. After an error the last result stays.
func (s *Server) checkRunningUnits(ctx context.Context, service core.ServiceName, h *unitHistory) {
	units, err := readUnits(ctx, s.ExecIn(service))
	if err != nil {
		s.Log.Debug("read the units of the front-end", "service", string(service), "err", err)
		return
	}
	if len(units) == 0 {
		h.next = clock.Now(ctx).Add(withoutUnitsEvery)
	}
	for _, u := range units {
		if started, err := time.Parse("Mon 2006-01-02 15:04:05 UTC", u["ExecMainStartTimestamp"]); err == nil && u["Id"] == onedUnit {
			s.OnedStarts.Set(service, started)
		}
	}
	s.downUnits.set(service, h.update(units, clock.Now(ctx)))
}
