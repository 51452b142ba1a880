// Package cephmon talks to the Ceph monitors on this machine through their admin sockets. That works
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
	"strconv"
	"time"
)

const (
	// callTimeout is the timeout for one request. A monitor responds in milliseconds unless its disk hangs.
	callTimeout = 2 * time.Second
	// maxResponseSize bounds the memory for a response. A monitor's status has a few kilobytes.
	maxResponseSize = 4 << 20
	// electionTimeout is how long monitors wait for the vote of one that is off. Ceph's default is 5 s. The others
	// respond within milliseconds.
	electionTimeout = 1.0
	// electionWaitTimeout is how long the short timeout stays set. If the monitors have no quorum then, they
	// are too slow for it, and continue with their own.
	electionWaitTimeout = 3 * time.Second
	pollEvery           = 50 * time.Millisecond
)

// Monitor is a monitor on this machine.
type Monitor struct{ Socket string }

// ReplaceQuorum has the monitors elect a leader at once if their quorum includes a monitor at one of
// the addresses, which must be off. Without it they would first wait for its lease, and then for its
// vote. It returns false if there was nothing to do.
func (m Monitor) ReplaceQuorum(ctx context.Context, off []netip.Addr) (bool, error) {
	status, err := m.status(ctx)
	if err != nil || status.settledWithout(off) || !status.votes() {
		return false, err
	}
	restore, err := m.shortenElection(ctx)
	if err != nil {
		return false, err
	}
	defer restore()
	if err := m.request(ctx, nil, "quorum enter"); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, electionWaitTimeout)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return true, fmt.Errorf("the monitors have no quorum within %v: %w", electionWaitTimeout, ctx.Err())
		case <-time.After(pollEvery):
		}
		status, err = m.status(ctx)
		if err == nil && status.settledWithout(off) {
			return true, nil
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

// shortenElection sets a short timeout for elections until restore is called. It is not stored: a
// monitor that restarts has its own again.
func (m Monitor) shortenElection(ctx context.Context) (restore func(), err error) {
	const setting = "mon_election_timeout"
	var is map[string]string
	if err := m.request(ctx, &is, "config get", "var", setting); err != nil {
		return nil, err
	}
	if seconds, err := strconv.ParseFloat(is[setting], 64); err == nil && seconds <= electionTimeout {
		return func() {}, nil
	}
	value := []string{strconv.FormatFloat(electionTimeout, 'f', -1, 64)}
	if err := m.request(ctx, nil, "config set", "var", setting, "val", value); err != nil {
		return nil, err
	}
	return func() { _ = m.request(context.WithoutCancel(ctx), nil, "config unset", "var", setting) }, nil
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
	for _, mon := range s.Monmap.Mons {
		for _, one := range mon.Address.List {
			at, err := netip.ParseAddrPort(one.Addr)
			if err == nil && slices.Contains(off, at.Addr().Unmap()) && slices.Contains(s.Quorum, mon.Rank) {
				return false
			}
		}
	}
	return true
}

// request sends a command with pairs of arguments, and decodes the response into result unless that is nil.
func (m Monitor) request(ctx context.Context, result any, command string, args ...any) error {
	order := map[string]any{"prefix": command}
	for i := 0; i+1 < len(args); i += 2 {
		order[fmt.Sprint(args[i])] = args[i+1]
	}
	answer, err := m.call(ctx, order)
	if err == nil && result != nil {
		err = json.Unmarshal(answer, result)
	}
	if err != nil {
		return fmt.Errorf("query the monitor at %s for %q: %w", m.Socket, command, err)
	}
	return nil
}

// call sends one request: JSON and a zero byte. The response is its length in four bytes, followed by the payload.
func (m Monitor) call(ctx context.Context, order map[string]any) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := dial(ctx, m.Socket)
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

// IsMonitorPort reports whether Ceph's monitors listen on the port.
func IsMonitorPort(port uint16) bool { return slices.Contains(monitorPorts, port) }

var monitorPorts = []uint16{3300, 6789}

// MonitorAddresses returns where a monitor on a machine with these addresses would listen.
func MonitorAddresses(machine []netip.Addr) []netip.AddrPort {
	var all []netip.AddrPort
	for _, address := range machine {
		for _, port := range monitorPorts {
			all = append(all, netip.AddrPortFrom(address, port))
		}
	}
	return all
}

// IsOSDPort reports whether Ceph's OSDs listen on ports of this range by default.
func IsOSDPort(port uint16) bool {
	const first, last = 6800, 7568 // ms_bind_port_min, and the highest default of ms_bind_port_max
	return port >= first && port <= last
}
