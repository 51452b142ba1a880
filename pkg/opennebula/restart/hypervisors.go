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

// response is what a hypervisor has said.
type response struct {
	askedAt time.Time
	domains libvirt.Domains // nil if it has not responded
	failure string          // why not
}

// queryKey identifies the queries to one host by one way.
type queryKey struct {
	host    int
	byLogin bool // from the front-end over SSH, although the host is a node
}

// queries contains the last response for one queryKey, and the query that is running.
type queries struct {
	last    response
	isSlow  bool // a pass has waited in vain, so the next passes don't wait
	running *query
}

// query is one call of a hypervisor. Its response may be read once done is closed.
type query struct {
	askedAt  time.Time
	done     chan struct{}
	response response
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
func (r *Restarter) queriesOf(key queryKey, patience time.Duration) *queries {
	q := r.queries[key]
	if q == nil {
		q = &queries{}
		r.queries[key] = q
	}
	q.collect(patience)
	return q
}

// routeTo returns the way by which a host is queried.
func routeTo(h *host, byLogin bool) route {
	if h.machine.IsNode && !byLogin {
		return route{node: h.machine.Name}
	}
	return route{host: h.Name}
}

// adoptEarlyQuery takes over the Preparer's query, unless this Restarter has a newer one.
func (r *Restarter) adoptEarlyQuery(q *queries, by route, patience time.Duration) {
	early := r.Preparer.takeQuery(by)
	if early != nil && q.running == nil && early.askedAt.After(q.last.askedAt) {
		q.running = early
		q.collect(patience)
	}
}

// startQuery queries a host in the background, unless a query is already running.
func (r *Restarter) startQuery(q *queries, by route) {
	if q.running == nil {
		q.running = startQuery(r.running, &r.querying, r.Machines, by)
	}
}

func startQuery(ctx context.Context, querying *clock.Group, machines Machines, by route) *query {
	started := &query{askedAt: clock.Now(ctx), done: make(chan struct{})}
	querying.Go(ctx, func(ctx context.Context) {
		defer close(started.done)
		started.response = askHypervisor(ctx, machines, by)
		started.response.askedAt = started.askedAt
		started.took = clock.Since(ctx, started.askedAt)
	})
	return started
}

func askHypervisor(ctx context.Context, machines Machines, by route) response {
	ctx, cancel := clock.WithTimeout(ctx, queryTimeout)
	defer cancel()
	domains, err := machines.Domains(ctx, by.node, cmp.Or(by.host, string(by.node)))
	switch {
	case err == nil && domains == nil:
		return response{domains: libvirt.Domains{}}
	case err == nil:
		return response{domains: domains}
	case ctx.Err() != nil, errors.Is(err, context.DeadlineExceeded):
		return response{failure: fmt.Sprintf("no response within %s", queryTimeout)}
	}
	return response{failure: core.Truncate(err.Error(), maxReason)}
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
func (s *inventory) responseOf(h *host, q *queries) response {
	isFromEarlierBoot := h.machine.Down != 0 && q.last.askedAt.Before(s.wall(h.machine.Down))
	if q.last.askedAt.IsZero() || isFromEarlierBoot || s.now.Sub(q.last.askedAt) > responseValid {
		return response{failure: fmt.Sprintf("no response within %s", queryWait)}
	}
	return q.last
}

// isDue reports whether a host has to be queried again.
func (s *inventory) isDue(h *host, q *queries, maxAge time.Duration) bool {
	return s.now.Sub(s.responseOf(h, q).askedAt) >= maxAge
}

// askAhead starts the queries that ask would, without waiting for them.
func (r *Restarter) askAhead(s *inventory) {
	for _, h := range s.hosts {
		if !h.isUp() || !h.HasLibvirt() {
			continue
		}
		q := r.queriesOf(queryKey{host: h.ID}, queryWait)
		r.adoptEarlyQuery(q, routeTo(h, false), queryWait)
		if s.isDue(h, q, queryAgain) {
			r.startQuery(q, routeTo(h, false))
		}
	}
}

// ask finds out which VMs run on the hosts that are up. The hosts in needed are always queried, so that their response is
// newer than OpenNebula's state of their VMs. With testLogins it also finds the nodes that respond to keepone but not to the
// front-end, such as one whose sshd has not started yet.
func (r *Restarter) ask(ctx context.Context, s *inventory, needed map[int]bool, testLogins bool) {
	began := clock.Now(ctx)
	direct := make([]*queries, len(s.hosts))
	logins := make([]*queries, len(s.hosts))
	for i, h := range s.hosts {
		if !h.isUp() || !h.HasLibvirt() {
			delete(r.queries, queryKey{host: h.ID})
			delete(r.queries, queryKey{host: h.ID, byLogin: true})
			continue
		}
		direct[i] = r.queriesOf(queryKey{host: h.ID}, queryWait)
		if !needed[h.ID] {
			r.adoptEarlyQuery(direct[i], routeTo(h, false), queryWait)
		}
		if needed[h.ID] || s.isDue(h, direct[i], queryAgain) {
			r.startQuery(direct[i], routeTo(h, false))
		}
		if testLogins && h.machine.IsNode && h.State == oned.HostMonitored { // other hosts are queried through a login anyway
			logins[i] = r.queriesOf(queryKey{host: h.ID, byLogin: true}, loginWait)
			r.adoptEarlyQuery(logins[i], routeTo(h, true), loginWait)
			if s.isDue(h, logins[i], loginAgain) {
				r.startQuery(logins[i], routeTo(h, true))
			}
		}
	}
	for i, h := range s.hosts {
		if q := direct[i]; q != nil {
			q.await(ctx, began, queryWait)
			h.response = s.responseOf(h, q)
		}
		if q := logins[i]; q != nil {
			q.await(ctx, began, loginWait)
			h.noLogin = s.responseOf(h, q).domains == nil
		}
	}
	s.asked = true
}

// hasLoggedIn reports whether the front-end has logged in to a host since its boot. If not, it starts another test.
func (r *Restarter) hasLoggedIn(s *inventory, h *host) bool {
	if !h.machine.IsNode {
		return h.domains != nil
	}
	q := r.queriesOf(queryKey{host: h.ID, byLogin: true}, loginWait)
	if s.responseOf(h, q).domains != nil {
		return true
	}
	r.startQuery(q, routeTo(h, true))
	return false
}
