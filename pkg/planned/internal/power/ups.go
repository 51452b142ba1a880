package power

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/planned"
	"github.com/keepone-ha/keepone/pkg/planned/internal/daemon"
)

const (
	readLimit = 3 * time.Second
	// deadAfter is how long a UPS on battery may be silent before it counts as low. upsmon has 15 s.
	deadAfter = 15 * time.Second
	// blindAfter is how long a start waits for a UPS that does not answer. Its server may boot slowly.
	blindAfter = 5 * time.Minute
)

// reading is what this node has last read of a UPS. State is empty if it has never answered this node.
type reading struct {
	planned.UPS
	spec   core.UPSSpec
	silent time.Duration
	heard  time.Time // or when it was first asked
}

// read asks all UPSes at the same time.
func (s *Controller) read(ctx context.Context, spec *core.PowerSpec, last []reading) []reading {
	if spec == nil {
		return nil
	}
	ctx, cancel := clock.WithTimeout(ctx, readLimit)
	defer cancel()
	all := make([]reading, len(spec.UPSes))
	var asked clock.Group
	for i, ups := range spec.UPSes {
		r := &all[i]
		*r = reading{UPS: planned.UPS{Name: planned.UPSName(ups)}, heard: clock.Now(ctx)}
		if at := slices.IndexFunc(last, func(old reading) bool { return old.Name == r.Name }); at >= 0 {
			*r = last[at]
		}
		asked.Go(ctx, func(ctx context.Context) {
			got, err := s.UPSes.Read(ctx, ups)
			if r.spec, r.Problem, r.Charge, r.Runtime, r.silent = ups, daemon.Reason(err), -1, -1, clock.Since(ctx, r.heard); err != nil {
				return
			}
			r.State, r.Charge, r.Runtime, r.heard, r.silent = planned.Mains, got.Charge, got.Runtime, clock.Now(ctx), 0
			if got.Low || got.OnBattery && got.Charge >= 0 && got.Charge < spec.LowBelow {
				r.State = planned.Low
			} else if got.OnBattery {
				r.State = planned.Battery
			}
		})
	}
	asked.Wait()
	return all
}

// readUPSes keeps the readings of the leader. It has a loop of its own, so that no slow step delays it.
func (s *Controller) readUPSes(ctx context.Context, state *core.State) {
	var next []reading
	if s.Leads() {
		next = s.read(ctx, state.Spec.Power, s.newest())
	}
	known := planned.CurrentPower(state).UPSes
	for i := range next {
		r := &next[i]
		if r.State = cmp.Or(r.State, known[r.Name].State, planned.Mains); r.State == planned.Battery && r.silent > deadAfter {
			r.State = planned.Low
		}
	}
	s.locked(func() { s.readings = next })
	_ = clock.Pause(ctx, daemon.PollInterval)
}

func (s *Controller) newest() (all []reading) {
	s.locked(func() { all = s.readings })
	return all
}

// AddOwn adds the readings to what this node reports about itself.
func (s *Controller) AddOwn(own *op.Own) {
	var all []planned.UPS
	if s.Cluster.State().Spec.Power != nil {
		for _, r := range s.newest() {
			all = append(all, r.UPS)
		}
	}
	planned.OwnUPSes.Set(&own.Extra, all)
}

// supplyOf returns the best state of the UPSes that feed a node, and since when it has been without mains. A node
// without a UPS has mains.
func supplyOf(spec *core.PowerSpec, known map[string]planned.Source, node core.NodeName) planned.Source {
	best := planned.Source{}
	if spec != nil {
		for _, ups := range spec.UPSes {
			switch source := known[planned.UPSName(ups)]; {
			case !ups.Feeds(node):
			case source.State == "" || source.State == planned.Mains:
				return planned.Source{State: planned.Mains}
			case best.State != planned.Battery:
				best = planned.Source{State: source.State, Since: max(best.Since, source.Since)}
			}
		}
	}
	best.State = cmp.Or(best.State, planned.Mains)
	return best
}

// uncharged returns what a start of some nodes waits for, or "". Each of them needs one UPS with mains and charge.
func uncharged(spec *core.PowerSpec, readings []reading, nodes []core.NodeName) string {
	if spec != nil && len(readings) < len(spec.UPSes) {
		return "the UPSes are being read"
	}
	for _, node := range nodes {
		waits := ""
		for _, r := range readings {
			if !r.spec.Feeds(node) {
				continue
			}
			if waits = r.lacks(spec); waits == "" {
				break
			}
		}
		if waits != "" {
			return waits
		}
	}
	return ""
}

func (r reading) lacks(spec *core.PowerSpec) string {
	switch {
	case spec == nil || r.silent > blindAfter:
		return ""
	case r.Problem != "":
		return r.Name + " does not answer"
	case r.State != planned.Mains:
		return r.Name + " has no mains"
	case r.Charge >= 0 && r.Charge < spec.StartAbove:
		return fmt.Sprintf("%s has %d%% of the %d%% that a start needs", r.Name, r.Charge, spec.StartAbove)
	}
	return ""
}

// noteSources copies the first change of a UPS into the row, and returns its event.
func noteSources(p *planned.Power, readings []reading, now core.Time) (changed bool, reason string) {
	known := map[string]planned.Source{}
	for _, r := range readings {
		was := p.UPSes[r.Name]
		was.State = cmp.Or(was.State, planned.Mains)
		is := was
		// The charge of a battery rises a little when its load falls. That must not end a stop.
		if !changed && r.State != was.State && (r.State != planned.Battery || was.State != planned.Low) {
			if is.State, changed = r.State, true; was.State == planned.Mains || r.State == planned.Mains {
				is.Since = now
			}
			if r.State == planned.Low {
				is.Low = now
			}
			if was.State == planned.Mains {
				reason = fmt.Sprintf("%s: %s has lost its mains", core.OnBattery, r.Name)
			} else if r.State == planned.Mains && p.Order == nil {
				reason = fmt.Sprintf("%s: %s was on battery for %s", core.PowerIsBack, r.Name, terminal.Duration(now.Sub(was.Since).Seconds()))
			}
		}
		if is.State != planned.Mains {
			known[r.Name] = is
		}
	}
	changed = changed || len(known) != len(p.UPSes)
	if p.UPSes = known; len(known) == 0 {
		p.Awake = nil
	}
	return changed, reason
}
