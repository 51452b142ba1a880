// Package upscheck checks, while there is mains power, that the UPSes provide what a shutdown needs. It also keeps a
// node logged in to upsd during an outage. Every node does both. The results are sent in the node's report, and nothing
// is committed.
package upscheck

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

const (
	// checkInterval is the time between two checks. Only their logins appear in the log of upsd.
	checkInterval = time.Minute
	// retryInterval replaces it while a UPS can't be read.
	retryInterval = 10 * time.Second
	// loginInterval is how long a successful login is trusted.
	loginInterval = 6 * time.Hour
	// failedLoginInterval is the time before a failed login is repeated.
	failedLoginInterval = 5 * time.Minute
	// requestTimeout is for one connection to upsd.
	requestTimeout = 3 * time.Second
	// confirmDelay separates two inspections. It outlasts the login of another node's check.
	confirmDelay = time.Second
)

// Upsd is the server of a UPS.
type Upsd interface {
	Inspect(context.Context, core.UPSSpec) (nut.Inspection, error)
	CheckLogin(context.Context, core.UPSSpec) error
	// StayLoggedIn returns nil once its context is done, and an error if the login fails or is lost.
	StayLoggedIn(context.Context, core.UPSSpec) error
}

// Checker checks the UPSes from one node.
type Checker struct {
	*requests.Server
	Upsd       Upsd
	RunsUpsmon func() bool // on this node

	mu         sync.Mutex
	records    map[string]record // by plan.UPSName
	runsUpsmon bool
}

// record is the newest check of a UPS, with what the next check needs to remember.
type record struct {
	facts plan.UPSFacts

	user, password string // of the newest login
	loginDue       time.Time

	weakSince  time.Time // zero: the battery is not weak
	bestCharge int       // since then
}

// Run checks the UPSes until ctx is done: regularly, and after each change of [power].
func (c *Checker) Run(ctx context.Context) {
	var checked *core.PowerSpec
	var due time.Time
	for ctx.Err() == nil {
		state, changed := c.Cluster.Watch()
		if !reflect.DeepEqual(state.Spec.Power, checked) || !clock.Now(ctx).Before(due) {
			checked = state.Spec.Power
			result := c.check(ctx, &state, loginIfDue)
			due = clock.Now(ctx).Add(intervalAfter(result))
		}
		_, _ = clock.Wait(ctx, due.Sub(clock.Now(ctx)), changed)
	}
}

func intervalAfter(result *plan.UPSCheck) time.Duration {
	if result != nil {
		for _, facts := range result.UPSes {
			if facts.Problem != "" {
				return retryInterval
			}
		}
	}
	return checkInterval
}

// AddOwn adds the newest check to what this node reports about itself.
func (c *Checker) AddOwn(own *api.Own) { plan.OwnUPSCheck.Set(&own.Extra, c.newest()) }

// newest returns the newest check, or nil if there is no UPS.
func (c *Checker) newest() *plan.UPSCheck {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.records) == 0 {
		return nil
	}
	result := &plan.UPSCheck{UPSes: map[string]plan.UPSFacts{}, RunsUpsmon: c.runsUpsmon}
	for name, r := range c.records {
		result.UPSes[name] = r.facts
	}
	return result
}

// loginPolicy says when a check logs in.
type loginPolicy int

const (
	loginIfDue loginPolicy = iota
	loginNow
)

// check checks all UPSes at the same time, and keeps the result.
func (c *Checker) check(ctx context.Context, state *core.State, policy loginPolicy) *plan.UPSCheck {
	c.mu.Lock()
	previous := maps.Clone(c.records)
	c.mu.Unlock()

	var upses []core.UPSSpec
	if state.Spec.Power != nil {
		upses = state.Spec.Power.UPSes
	}
	results := make([]record, len(upses))
	var group clock.Group
	for i, ups := range upses {
		group.Go(ctx, func(ctx context.Context) {
			results[i] = c.checkUPS(ctx, state, ups, previous[plan.UPSName(ups)], policy)
		})
	}
	group.Wait()
	records := map[string]record{}
	for i, ups := range upses {
		records[plan.UPSName(ups)] = results[i]
	}
	runsUpsmon := len(upses) > 0 && c.RunsUpsmon()

	c.mu.Lock()
	c.records = records
	c.runsUpsmon = runsUpsmon
	c.mu.Unlock()
	return c.newest()
}

// checkUPS returns the record that follows r.
func (c *Checker) checkUPS(ctx context.Context, state *core.State, ups core.UPSSpec, r record, policy loginPolicy) record {
	before := r.facts
	found, err := c.inspect(ctx, ups)
	if err != nil {
		r.facts = plan.UPSFacts{Problem: step.Reason(err), Source: before.Source}
		r.loginDue = time.Time{} // upsd may come back with other users
		return r
	}
	r.facts = factsOf(found)
	if isOutage(state) {
		// The nodes are logged in now, and behind a NAT their addresses look foreign.
		r.facts.Clients = before.Clients
	}
	r.trackWeakness(state.Spec.Power, clock.Now(ctx))

	isSameAccount := r.user == ups.User && r.password == ups.Password
	switch {
	case ups.User == "":
	case policy == loginIfDue && isSameAccount && clock.Now(ctx).Before(r.loginDue):
		r.facts.LoginProblem = before.LoginProblem
		r.facts.LoginRefused = before.LoginRefused
	default:
		c.checkLogin(ctx, ups, &r)
	}
	r.user = ups.User
	r.password = ups.Password
	return r
}

// inspect inspects a UPS. An error or a client counts only if a second inspection confirms it.
func (c *Checker) inspect(ctx context.Context, ups core.UPSSpec) (nut.Inspection, error) {
	once := func() (nut.Inspection, error) {
		ctx, cancel := clock.WithTimeout(ctx, requestTimeout)
		defer cancel()
		return c.Upsd.Inspect(ctx, ups)
	}
	first, err := once()
	if err == nil && len(first.Clients) == 0 {
		return first, nil
	}
	if err := clock.Pause(ctx, confirmDelay); err != nil {
		return nut.Inspection{}, err
	}
	second, err := once()
	second.Clients = slices.DeleteFunc(second.Clients, func(client netip.Addr) bool { return !slices.Contains(first.Clients, client) })
	return second, err
}

func factsOf(found nut.Inspection) plan.UPSFacts {
	// A UPS that calibrates or discharges drains its battery, although it may still report OL.
	drainsBattery := found.HasFlag("CAL") || found.HasFlag("DISCHRG")
	return plan.UPSFacts{
		Source:          found.Local,
		IsLocal:         found.Local == found.Remote,
		OnMains:         found.HasFlag("OL") && !drainsBattery,
		Charging:        found.HasFlag("CHRG"),
		LowFlag:         found.HasFlag("LB"),
		OutletsOff:      found.HasFlag("OFF") && !found.HasFlag("BYPASS"),
		ForcedShutdown:  found.HasFlag("FSD"),
		ReplaceBattery:  found.HasFlag("RB"),
		Charge:          found.Charge,
		Runtime:         found.Runtime,
		ShutdownDelay:   found.ShutdownDelay,
		CanCutAndReturn: found.CanCutAndReturn(),
		Clients:         found.Clients,
	}
}

// trackWeakness sets WeakFor. A battery that gains charge after an outage is not at fault, so each new maximum restarts the time.
func (r *record) trackWeakness(spec *core.PowerSpec, now time.Time) {
	if r.facts.Weakness(spec) == plan.NotWeak {
		r.weakSince = time.Time{}
		return
	}
	if r.weakSince.IsZero() || r.facts.Charge > r.bestCharge {
		r.weakSince = now
		r.bestCharge = r.facts.Charge
	}
	r.facts.WeakFor = now.Sub(r.weakSince)
}

func (c *Checker) checkLogin(ctx context.Context, ups core.UPSSpec, r *record) {
	attempt, cancel := clock.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := c.Upsd.CheckLogin(attempt, ups)
	r.facts.LoginProblem = step.Reason(err)
	r.facts.LoginRefused = errors.Is(err, nut.ErrLoginRefused)
	r.loginDue = clock.Now(ctx).Add(loginInterval)
	if err != nil {
		r.loginDue = clock.Now(ctx).Add(failedLoginInterval)
	}
}

// isOutage reports whether any node may be logged in because of an outage.
func isOutage(state *core.State) bool {
	power := plan.CurrentPower(state)
	return power.Order != nil || slices.ContainsFunc(state.Spec.Power.UPSes, func(ups core.UPSSpec) bool { return !hasMains(power, ups) })
}

func hasMains(power plan.Power, ups core.UPSSpec) bool {
	source, isListed := power.UPSes[plan.UPSName(ups)]
	return !isListed || source.State == plan.Mains
}
