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
)

// This file finds the failed units of a starting front-end. Until the start times out, the probes can't distinguish a slow
// start from one that systemd has given up.

// neededUnits are the units without which oned does not respond.
var neededUnits = []string{"mariadb.service", "mysql.service", "mysqld.service", "opennebula.service"}

var listFailedUnits = append([]string{"systemctl", "list-units", "--state=failed", "--plain", "--no-legend", "--no-pager"}, neededUnits...)

const (
	// unitsAfter is longer than a usual start, which must not share the processor with this check.
	unitsAfter = 15 * time.Second
	unitsEvery = 5 * time.Second
)

// failedUnits returns those of neededUnits that have failed in a container. A unit that systemd is going to restart is
// not in that state. It returns none for a container with another init.
func failedUnits(ctx context.Context, exec container.Exec) ([]string, error) {
	ctx, cancel := clock.WithTimeout(ctx, askTimeout)
	defer cancel()
	code, output, err := exec(ctx, listFailedUnits)
	if err != nil || code != 0 {
		return nil, err
	}
	words := strings.Fields(output)
	return slices.DeleteFunc(slices.Clone(neededUnits), func(unit string) bool { return !slices.Contains(words, unit) }), nil
}

// unitWatch tracks the failed units of the front-ends that are starting on this node. The zero value is ready for use.
type unitWatch struct {
	mu     sync.Mutex
	failed map[core.ServiceName][]string
}

// list returns the failed units of each front-end that has any.
func (w *unitWatch) list() map[core.ServiceName][]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.failed)
}

// watchUnits checks the front-ends on this node whose start takes long, or that await a repair, until ctx is canceled.
func (s *Server) watchUnits(ctx context.Context) {
	for clock.Pause(ctx, unitsEvery) == nil {
		state, failed := s.Cluster.State(), map[core.ServiceName][]string{}
		for _, spec := range state.Spec.Services {
			g := state.Services[spec.Name].Grant
			if !spec.IsFrontEnd() || g == nil || g.Node != s.Node {
				continue
			}
			startsSlowly := g.Phase == core.PhaseStarting && s.Cluster.Now().Sub(g.Since) >= unitsAfter
			if !startsSlowly && !g.AwaitsRepair() {
				continue
			}
			units, _ := failedUnits(ctx, s.ExecIn(spec.Name)) // it fails until the container runs
			if len(units) > 0 {
				failed[spec.Name] = units
			}
		}
		s.units.mu.Lock()
		s.units.failed = failed
		s.units.mu.Unlock()
	}
}
