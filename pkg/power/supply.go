package power

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// This file turns readings into the state of each UPS in the row, and those states into the supply of each node.

const (
	// deadAfter is how long a UPS on battery may be silent before it counts as low. upsmon also waits 15 s.
	deadAfter = 15 * time.Second
	// realDrop is the fall in percent that shows that an ignored UPS is really discharging.
	realDrop = 2
)

// recordReadings copies the readings into the row. It stops at the first change that is an event, and returns that.
func recordReadings(p *plan.Power, spec *core.PowerSpec, readings []reading, now core.Time) core.Event {
	forgetOtherUPSes(p, readings)
	for _, r := range readings {
		if r.responds() {
			recordFlags(p, r)
			recordIgnored(p, r)
		}
		was := sourceOf(*p, r.name())
		is := nextSource(*p, spec, r, now)
		if is.State == plan.Mains {
			delete(p.UPSes, r.name())
		} else {
			p.UPSes = with(p.UPSes, r.name(), is)
		}
		hadMains, hasMains := was.State == plan.Mains, is.State == plan.Mains
		reportsMains := hasMains && r.state == plan.Mains
		switch {
		case hadMains && !hasMains:
			return onBatteryEvent(r)
		case !hadMains && reportsMains && p.Order == nil:
			return history.New(history.PowerRestored, core.PowerIsBack, r.name()+" was on battery for "+terminal.Duration(now.Sub(was.Since).Seconds()))
		}
	}
	if len(p.UPSes) == 0 {
		p.Awake = nil
	}
	return core.Event{}
}

// onBatteryEvent returns the event that a UPS has lost mains power.
func onBatteryEvent(r reading) core.Event {
	detail := r.name() + " has lost mains power"
	if reserve := r.describe(plan.Power{}).Reserve(); reserve != "" {
		detail += ". Left in the battery: " + reserve
	}
	return history.New(history.OnBattery, core.OnBattery, detail)
}

// with returns the map with one more entry. m may be nil.
func with[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	if m == nil {
		m = map[K]V{}
	}
	m[key] = value
	return m
}

// forgetOtherUPSes removes the UPSes that have left the cluster document.
func forgetOtherUPSes(p *plan.Power, readings []reading) {
	isGone := func(name string) bool {
		_, found := findReading(readings, name)
		return !found
	}
	maps.DeleteFunc(p.UPSes, func(name string, _ plan.Source) bool { return isGone(name) })
	maps.DeleteFunc(p.Ignored, func(name string, _ plan.IgnoredReading) bool { return isGone(name) })
	p.OutletsOff = slices.DeleteFunc(p.OutletsOff, isGone)
	p.WithoutFSD = slices.DeleteFunc(p.WithoutFSD, isGone)
}

func recordFlags(p *plan.Power, r reading) {
	name := r.name()
	if !r.values.ForcedShutdown && !slices.Contains(p.WithoutFSD, name) {
		p.WithoutFSD = append(p.WithoutFSD, name)
	}
	if r.state != plan.Off {
		p.OutletsOff = slices.DeleteFunc(p.OutletsOff, func(other string) bool { return other == name })
	} else if !slices.Contains(p.OutletsOff, name) {
		p.OutletsOff = append(p.OutletsOff, name)
	}
}

// recordIgnored lets an ignored UPS count again when it reports something new.
func recordIgnored(p *plan.Power, r reading) {
	ignored, isIgnored := p.Ignored[r.name()]
	if !isIgnored {
		return
	}
	if ignored.State == "" {
		ignored.State = r.state
		ignored.Charge = r.values.Charge
		p.Ignored[r.name()] = ignored
	}
	drains := !ignored.ByOperator && r.values.Charge >= 0 && r.values.Charge <= ignored.Charge-realDrop
	isHarmless := r.state == plan.Mains || r.state == plan.Off
	hasChanged := r.state != ignored.State || drains
	if isHarmless || hasChanged || requestsShutdown(*p, r) {
		delete(p.Ignored, r.name())
	}
}

// requestsShutdown reports whether a upsmon has set the flag FSD since the last shutdown.
func requestsShutdown(p plan.Power, r reading) bool {
	return r.responds() && r.values.ForcedShutdown && slices.Contains(p.WithoutFSD, r.name())
}

// sourceOf returns the state of a UPS in the row.
func sourceOf(p plan.Power, name string) plan.Source {
	source := p.UPSes[name]
	source.State = cmp.Or(source.State, plan.Mains)
	return source
}

// nextSource returns the state of a UPS after a reading. A UPS that is silent keeps its state.
func nextSource(p plan.Power, spec *core.PowerSpec, r reading, now core.Time) plan.Source {
	source := sourceOf(p, r.name())
	_, isIgnored := p.Ignored[r.name()]
	isForced := requestsShutdown(p, r)
	onBattery := source.State != plan.Mains
	if r.responds() {
		onBattery = r.state == plan.Battery || r.state == plan.Low
	}
	switch {
	case isIgnored || (!onBattery && !isForced):
		return plan.Source{State: plan.Mains}
	case source.State == plan.Low: // the charge rises a little when the load falls, and that must not cancel a shutdown
		return source
	case source.State == plan.Mains:
		source = plan.Source{State: plan.Battery, Since: now}
	}
	if r.responds() && r.state == plan.Low {
		source.Reported = cmp.Or(source.Reported, now)
	} else if r.responds() {
		source.Reported = 0
	}
	staysLow := source.Reported != 0 && now.Sub(source.Reported) >= spec.EffectiveLowDelay()
	lastsTooLong := spec.LowAfter != 0 && now.Sub(source.Since) >= spec.LowAfter
	isLow := isForced || staysLow || lastsTooLong
	if isLow || r.silent > deadAfter {
		source.State = plan.Low
		source.Low = now
	}
	return source
}

// forgetReadings removes what the UPSes reported before a start (I9).
func forgetReadings(p *plan.Power) {
	p.UPSes = nil
	p.OutletsOff = nil
	p.WithoutFSD = nil
}

// ignoreReadings is like forgetReadings, but also ignores each UPS for as long as it repeats its next response.
// Otherwise a UPS or a driver that is stuck at "low" would shut the cluster down after each boot (I9). spec may be nil.
func ignoreReadings(p *plan.Power, spec *core.PowerSpec, byOperator bool) {
	forgetReadings(p)
	if spec == nil {
		return
	}
	for _, ups := range spec.UPSes {
		p.Ignored = with(p.Ignored, plan.UPSName(ups), plan.IgnoredReading{ByOperator: byOperator})
	}
}

// supplyOf returns the best state of the UPSes that feed a node, and since when the node has been without mains power.
// A UPS that is ignored or has its outlets off does not count. If no UPS counts, the node has mains power. spec may be
// nil.
func supplyOf(spec *core.PowerSpec, p plan.Power, node core.NodeName) plan.Source {
	if spec == nil {
		return plan.Source{State: plan.Mains}
	}
	var best plan.Source
	for _, ups := range spec.UPSes {
		name := plan.UPSName(ups)
		_, isIgnored := p.Ignored[name]
		if !ups.Feeds(node) || isIgnored || slices.Contains(p.OutletsOff, name) {
			continue
		}
		source := sourceOf(p, name)
		if source.State == plan.Mains {
			return source
		}
		if best.State != plan.Battery {
			best.State = source.State
		}
		best.Since = max(best.Since, source.Since)
		best.Low = max(best.Low, source.Low)
	}
	best.State = cmp.Or(best.State, plan.Mains)
	return best
}

// lowBatteryNodes returns the nodes whose supply is low.
func lowBatteryNodes(state *core.State, p plan.Power) []core.NodeName {
	return slices.DeleteFunc(state.NodeNames(), func(name core.NodeName) bool {
		return supplyOf(state.Spec.Power, p, name).State != plan.Low
	})
}
