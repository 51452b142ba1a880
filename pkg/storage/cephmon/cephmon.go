// Package cephmon talks to the Ceph monitors and OSDs on this machine through their admin sockets. That works
// while the monitors have no quorum, and needs no key.
package cephmon

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

const (
	// callTimeout is the timeout for one request. A monitor responds in milliseconds unless its disk hangs.
	callTimeout = 2 * time.Second
	// maxResponseSize bounds the memory for a response. A monitor's status has a few kilobytes.
	maxResponseSize = 4 << 20
	// shortElection is how long monitors first wait for the vote of one that is off, in seconds. Ceph's default is 5 s. The
	// others respond within milliseconds, but write to their disks first.
	shortElection = 0.1
	// electionRounds is how many elections may fail before that timeout doubles.
	electionRounds = 3
	// electionWaitTimeout is how long a short timeout stays set. If the monitors have no quorum then, they
	// are too slow for it, and continue with their own.
	electionWaitTimeout = 3 * time.Second
	// stableFor races another node that calls an election just after the first one has finished. If the winner had its own
	// timeout again by then, the other monitor's short one would restart that election again and again.
	stableFor = time.Second
	pollEvery = 20 * time.Millisecond
	// stablePollEvery replaces pollEvery once there is a quorum. The monitors commit a line of their audit log for each query,
	// and need milliseconds of CPU time for each commit.
	stablePollEvery = stableFor / 3
	// shortCommit is how long monitors collect changes of their maps before they commit them, in seconds.
	shortCommit = 0.02
)

// electionSetting is how long the winner of an election waits for missing votes.
const electionSetting = "mon_election_timeout"

// commitSettings delay a commit until 1 s after the last one, and by at least 0.05 s, with Ceph's defaults.
var commitSettings = []string{"paxos_propose_interval", "paxos_min_wait"}

// Monitor is a monitor on this machine.
type Monitor struct {
	Socket string
	// Overrides tracks the changes of its settings. If it is nil, they stay if this process dies.
	Overrides *Overrides
}

func (m Monitor) overrides() *Overrides {
	if m.Overrides == nil {
		return &Overrides{}
	}
	return m.Overrides
}

// ShortenCommits makes the monitor commit each change of its maps at once, until restore is called. The loss of a node
// needs several changes, one after the other. The settings only batch commits, so no guarantee of Ceph depends on them.
func (m Monitor) ShortenCommits(ctx context.Context) (restore func() error, err error) {
	var releases []func() error
	restore = func() error {
		var errs []error
		for _, release := range releases {
			errs = append(errs, release())
		}
		return errors.Join(errs...)
	}
	for _, setting := range commitSettings {
		_, release, err := m.overrides().lower(ctx, m, setting, shortCommit)
		if err != nil {
			return nil, errors.Join(err, restore())
		}
		releases = append(releases, release)
	}
	return restore, nil
}

// ReplaceQuorum has the monitors elect a leader at once if their quorum includes a monitor at one of
// the addresses, which must be off. Without it they would first wait for its lease, and then for its
// vote. It returns false if there was nothing to do.
func (m Monitor) ReplaceQuorum(ctx context.Context, off []netip.Addr) (bool, error) {
	status, err := m.status(ctx)
	if err != nil || status.settledWithout(off) || !status.votes() {
		return false, err
	}
	// I6: the winner of an election takes the votes that it has when the timeout expires. A slow monitor that is left out
	// serves its old maps until its lease expires, and only Ceph's own timeout outlasts that lease.
	if !status.needsAllBut(off) {
		if status.State == "electing" {
			return false, nil // the election would begin again
		}
		return true, m.request(ctx, nil, "quorum enter")
	}
	own, release, err := m.overrides().lower(ctx, m, electionSetting, shortElection)
	if err != nil {
		return true, errors.Join(err, m.request(ctx, nil, "quorum enter"))
	}
	err = m.elect(ctx, off, own)
	return true, errors.Join(err, release())
}

// elect starts an election, and waits for a stable quorum without the monitors at the addresses. While there is none, it
// doubles the short timeout, up to the monitor's own.
func (m Monitor) elect(ctx context.Context, off []netip.Addr, own float64) error {
	if err := m.request(ctx, nil, "quorum enter"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, electionWaitTimeout)
	defer cancel()
	timeout := shortElection
	changed := time.Now()
	var quorumSince time.Time // zero without a quorum
	for {
		pause := pollEvery
		if !quorumSince.IsZero() {
			pause = stablePollEvery
		}
		if clock.Pause(ctx, pause) != nil {
			if !quorumSince.IsZero() {
				return nil
			}
			return fmt.Errorf("the monitors have no quorum within %v: %w", electionWaitTimeout, ctx.Err())
		}
		status, err := m.status(ctx)
		if ctx.Err() != nil {
			continue // the response says nothing
		}
		if err == nil && status.settledWithout(off) {
			if quorumSince.IsZero() {
				quorumSince = time.Now()
			}
			if time.Since(quorumSince) >= stableFor {
				return nil
			}
			continue
		}
		if !quorumSince.IsZero() { // another node has called an election
			changed = time.Now()
			quorumSince = time.Time{}
		}
		if timeout < own && time.Since(changed).Seconds() > electionRounds*timeout {
			timeout = min(2*timeout, own)
			changed = time.Now()
			if err := m.set(ctx, electionSetting, formatSeconds(timeout)); err != nil {
				return err
			}
		}
	}
}

// CallElection starts an election if the monitors' quorum includes a monitor at one of the addresses. It does not
// shorten the election, and so needs no proof: the lease of a monitor that is only isolated expires meanwhile.
func (m Monitor) CallElection(ctx context.Context, silent []netip.Addr) error {
	status, err := m.status(ctx)
	if err != nil {
		return err
	}
	hasQuorum := status.settledWithout(nil) // an election that is under way would begin again
	if !hasQuorum || status.settledWithout(silent) {
		return nil
	}
	return m.request(ctx, nil, "quorum enter")
}

// Rejoin starts an election for a monitor that was cut off. The monitor may count itself in a quorum that is gone, or wait for the
// result of an election that is over.
func (m Monitor) Rejoin(ctx context.Context) error {
	status, err := m.status(ctx)
	if err != nil || !status.votes() {
		return err
	}
	return m.request(ctx, nil, "quorum enter")
}

// status is a part of a monitor's response to mon_status.
type status struct {
	State  string
	Quorum []int // ranks
	Monmap struct {
		Mons []struct {
			Rank    int
			Name    string
			Address struct {
				List []struct{ Addr string } `json:"addrvec"`
			} `json:"public_addrs"`
		}
	}
}

func (m Monitor) status(ctx context.Context) (status, error) {
	var s status
	return s, m.request(ctx, &s, "mon_status")
}

// votes reports whether the monitor takes part in elections. One that copies its data from the others
// must not.
func (s status) votes() bool {
	return s.State == "leader" || s.State == "peon" || s.State == "electing"
}

// settledWithout reports whether the monitors have a quorum without any at the addresses.
func (s status) settledWithout(off []netip.Addr) bool {
	if s.State != "leader" && s.State != "peon" {
		return false
	}
	return !slices.ContainsFunc(s.ranksAt(off), func(rank int) bool { return slices.Contains(s.Quorum, rank) })
}

// needsAllBut reports whether a quorum needs every monitor except those at the addresses, as with two of three.
func (s status) needsAllBut(off []netip.Addr) bool {
	all := len(s.Monmap.Mons)
	return all-len(s.ranksAt(off)) == all/2+1
}

// ranksAt returns the monitors that listen at one of the addresses.
func (s status) ranksAt(addresses []netip.Addr) []int {
	var ranks []int
	for _, mon := range s.Monmap.Mons {
		for _, one := range mon.Address.List {
			at, err := netip.ParseAddrPort(one.Addr)
			if err == nil && slices.Contains(addresses, at.Addr().Unmap()) {
				ranks = append(ranks, mon.Rank)
				break
			}
		}
	}
	return ranks
}

// request sends a command with pairs of arguments, and decodes the response into result unless that is nil.
func (m Monitor) request(ctx context.Context, result any, command string, args ...any) error {
	order := map[string]any{"prefix": command}
	for i := 0; i+1 < len(args); i += 2 {
		order[fmt.Sprint(args[i])] = args[i+1]
	}
	answer, err := call(ctx, m.Socket, order)
	if err == nil && result != nil {
		err = ceph.Unmarshal(answer, result)
	}
	if err != nil {
		return fmt.Errorf("query the monitor at %s for %q: %w", m.Socket, command, err)
	}
	return nil
}

// call sends one request: JSON and a zero byte. The response is its length in four bytes, followed by the payload.
func call(ctx context.Context, socket string, order map[string]any) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := dial(ctx, socket)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	deadline, _ := ctx.Deadline()
	text, err := json.Marshal(order)
	if err := errors.Join(err, conn.SetDeadline(deadline)); err != nil {
		return nil, err
	}
	if _, err := conn.Write(append(text, 0)); err != nil {
		return nil, err
	}
	var length uint32
	if err := binary.Read(conn, binary.BigEndian, &length); err != nil {
		return nil, err
	}
	if length > maxResponseSize {
		return nil, fmt.Errorf("the response has %d bytes, at most %d are expected", length, maxResponseSize)
	}
	answer := make([]byte, length)
	_, err = io.ReadFull(conn, answer)
	return answer, err
}

// IsOSDPort reports whether Ceph's OSDs listen on ports of this range by default.
func IsOSDPort(port uint16) bool {
	const first, last = 6800, 7568 // ms_bind_port_min, and the highest default of ms_bind_port_max
	return port >= first && port <= last
}
