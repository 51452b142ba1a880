package restart

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file queries hypervisors for their running VMs. A query runs in the background with libvirt's own timeout, and a pass
// waits for it only briefly. So a slow host's response is used in a later pass, and does not delay the VMs that don't need
// it.

const (
	// queryTimeout limits one query. It allows for libvirt's own timeout, plus the time to reach the host.
	queryTimeout = libvirt.Limit + 5*time.Second
	// queryWait and loginWait are how long a pass waits for hypervisors, and for tests of the front-end's login.
	queryWait = 4 * time.Second
	loginWait = 2 * time.Second
	// queryAgain is the age at which a response is renewed. A host that a decision depends on is queried in every pass.
	queryAgain = 5 * time.Second
	// loginAgain is the same for a test of the login.
	loginAgain = 20 * time.Second
	// responseValid is the age up to which the response of a slow host is used while the next one is on its way.
	responseValid = 2*queryTimeout + restingPause
)

// hypervisors asks the hosts which VMs they run.
type hypervisors struct {
	*run
	queries map[queryKey]*queries
}

// queryKey identifies the queries to one host by one way.
type queryKey struct {
	host    int
	byLogin bool // from the front-end over SSH, although the host is a node
}

// queries contains the last response for one queryKey, and the query that is running.
type queries struct {
	last    decide.Response
	isSlow  bool // a pass has waited in vain, so the next passes don't wait
	running *query
}

// query is one call of a hypervisor. Its response may be read once done is closed.
type query struct {
	askedAt  time.Time
	done     chan struct{}
	response decide.Response
	took     time.Duration
}

// collect stores the response of a query that has finished.
func (q *queries) collect(patience time.Duration) {
	if q.running == nil {
		return
	}
	select {
	case <-q.running.done:
		q.last = q.running.response
		q.isSlow = q.running.took > patience
		q.running = nil
	default:
	}
}

// queriesOf returns the queries to a host, with a response that has arrived since the last pass.
func (v *hypervisors) queriesOf(key queryKey, patience time.Duration) *queries {
	q := v.queries[key]
	if q == nil {
		q = &queries{}
		v.queries[key] = q
	}
	q.collect(patience)
	return q
}

// routeTo returns the way by which a host is queried.
func routeTo(h *decide.Host, byLogin bool) route {
	if h.Machine.IsNode && !byLogin {
		return route{node: h.Machine.Name}
	}
	return route{host: h.Name}
}

// adoptEarlyQuery takes over the Preparer's query, unless this Restarter has a newer one.
func (v *hypervisors) adoptEarlyQuery(q *queries, by route, patience time.Duration) {
	early := v.Preparer.takeQuery(by)
	if early != nil && q.running == nil && early.askedAt.After(q.last.AskedAt) {
		q.running = early
		q.collect(patience)
	}
}

// startQuery queries a host in the background, unless a query is already running.
func (v *hypervisors) startQuery(q *queries, by route) {
	if q.running == nil {
		q.running = startQuery(v.running, &v.querying, v.Machines, by)
	}
}

func startQuery(ctx context.Context, querying *clock.Group, machines Machines, by route) *query {
	started := &query{askedAt: clock.Now(ctx), done: make(chan struct{})}
	querying.Go(ctx, func(ctx context.Context) {
		defer close(started.done)
		started.response = askHypervisor(ctx, machines, by)
		started.response.AskedAt = started.askedAt
		started.took = clock.Since(ctx, started.askedAt)
	})
	return started
}

func askHypervisor(ctx context.Context, machines Machines, by route) decide.Response {
	ctx, cancel := clock.WithTimeout(ctx, queryTimeout)
	defer cancel()
	domains, err := machines.Domains(ctx, by.node, cmp.Or(by.host, string(by.node)))
	switch {
	case err == nil && domains == nil:
		return decide.Response{Domains: libvirt.Domains{}}
	case err == nil:
		return decide.Response{Domains: domains}
	case ctx.Err() != nil, errors.Is(err, context.DeadlineExceeded):
		return decide.Response{Failure: fmt.Sprintf("no response within %s", queryTimeout)}
	}
	return decide.Response{Failure: core.Truncate(err.Error(), decide.MaxReason)}
}

// await waits for a running query until patience has passed since began.
func (q *queries) await(ctx context.Context, began time.Time, patience time.Duration) {
	if q.running != nil && !q.isSlow {
		left := max(patience-clock.Since(ctx, began), 0)
		_, _ = clock.Wait(ctx, left, q.running.done) // collect finds out whether it has finished
	}
	q.collect(patience)
	if q.running != nil {
		q.isSlow = true
	}
}

// responseOf returns the last response of a host, unless it is too old or from before the host's boot.
func responseOf(s *decide.Inventory, h *decide.Host, q *queries) decide.Response {
	isFromEarlierBoot := h.Machine.Down != 0 && q.last.AskedAt.Before(s.Wall(h.Machine.Down))
	if q.last.AskedAt.IsZero() || isFromEarlierBoot || s.Now.Sub(q.last.AskedAt) > responseValid {
		return decide.Response{Failure: fmt.Sprintf("no response within %s", queryWait)}
	}
	return q.last
}

// isDue reports whether a host has to be queried again.
func isDue(s *decide.Inventory, h *decide.Host, q *queries, maxAge time.Duration) bool {
	return s.Now.Sub(responseOf(s, h, q).AskedAt) >= maxAge
}

// askAhead starts the queries that ask would, without waiting for them.
func (v *hypervisors) askAhead(s *decide.Inventory) {
	for _, h := range s.Hosts {
		if !h.IsUp() || !h.HasLibvirt() {
			continue
		}
		q := v.queriesOf(queryKey{host: h.ID}, queryWait)
		v.adoptEarlyQuery(q, routeTo(h, false), queryWait)
		if isDue(s, h, q, queryAgain) {
			v.startQuery(q, routeTo(h, false))
		}
	}
}

// ask finds out which VMs run on the hosts that are up. The hosts in needed are always queried, so that their response is
// newer than OpenNebula's state of their VMs. With testLogins it also finds the nodes that respond to keepone but not to the
// front-end, such as one whose sshd has not started yet.
func (v *hypervisors) ask(ctx context.Context, s *decide.Inventory, needed map[int]bool, testLogins bool) {
	began := clock.Now(ctx)
	direct := make([]*queries, len(s.Hosts))
	logins := make([]*queries, len(s.Hosts))
	for i, h := range s.Hosts {
		if !h.IsUp() || !h.HasLibvirt() {
			delete(v.queries, queryKey{host: h.ID})
			delete(v.queries, queryKey{host: h.ID, byLogin: true})
			continue
		}
		direct[i] = v.queriesOf(queryKey{host: h.ID}, queryWait)
		if !needed[h.ID] {
			v.adoptEarlyQuery(direct[i], routeTo(h, false), queryWait)
		}
		if needed[h.ID] || isDue(s, h, direct[i], queryAgain) {
			v.startQuery(direct[i], routeTo(h, false))
		}
		if testLogins && h.Machine.IsNode && h.State == oned.HostMonitored { // other hosts are queried through a login anyway
			logins[i] = v.queriesOf(queryKey{host: h.ID, byLogin: true}, loginWait)
			v.adoptEarlyQuery(logins[i], routeTo(h, true), loginWait)
			if isDue(s, h, logins[i], loginAgain) {
				v.startQuery(logins[i], routeTo(h, true))
			}
		}
	}
	for i, h := range s.Hosts {
		if q := direct[i]; q != nil {
			q.await(ctx, began, queryWait)
			h.Response = responseOf(s, h, q)
		}
		if q := logins[i]; q != nil {
			q.await(ctx, began, loginWait)
			h.NoLogin = responseOf(s, h, q).Domains == nil
		}
	}
	s.Asked = true
}

// hasLoggedIn reports whether the front-end has logged in to a host since its boot. If not, it starts another test.
func (v *hypervisors) hasLoggedIn(s *decide.Inventory, h *decide.Host) bool {
	if !h.Machine.IsNode {
		return h.Domains != nil
	}
	q := v.queriesOf(queryKey{host: h.ID, byLogin: true}, loginWait)
	if responseOf(s, h, q).Domains != nil {
		return true
	}
	v.startQuery(q, routeTo(h, true))
	return false
}
