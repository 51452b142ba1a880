package cephnotify

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Ceph writes each command to its audit log, even a query. That is a commit of the monitors, and by default their next commit
// waits for a second after it. Where Ceph runs on other machines, the query for a lost node's OSDs finds none, and would
// delay the blocklist entries of the failover by that second. So it is postponed there.

const (
	// apartDelay is how long that query is postponed. It is still made, because a node may have got an OSD since the last survey.
	apartDelay = 2 * time.Second
	// The pause between two surveys doubles from firstSurveyPause, because OSDs may start after this daemon.
	firstSurveyPause = 5 * time.Second
	lastSurveyPause  = 10 * time.Minute
)

// Placement knows whether Ceph has OSDs on the nodes. The zero value does not know it.
type Placement struct{ isApart atomic.Bool }

// survey queries Ceph until it has found an OSD on a node, or ctx is done.
func (p *Placement) survey(ctx context.Context, n Notifier) {
	for pause := firstSurveyPause; ctx.Err() == nil; pause = min(2*pause, lastSurveyPause) {
		up, err := n.osdsOnNodes(ctx)
		if err == nil {
			p.isApart.Store(len(up) == 0)
		}
		if len(up) > 0 {
			return
		}
		_ = clock.Pause(ctx, pause)
	}
}

// IsApart reports whether the last survey has found no OSD on any node. p may be nil.
func (p *Placement) IsApart() bool { return p != nil && p.isApart.Load() }

var errNoVolume = errors.New("no service has a volume in Ceph")

func (n Notifier) osdsOnNodes(ctx context.Context) ([]string, error) {
	state, _ := n.Watch()
	if !state.Spec.UsesCeph() {
		return nil, errNoVolume
	}
	var addresses []netip.Addr
	for _, name := range state.NodeNames() {
		addresses = append(addresses, n.addressesOf(&state, name)...)
	}
	osds := n.Connect()
	defer osds.Close()
	return osds.Up(ctx, addresses)
}

// addressesOf returns all addresses at which a node's OSDs may listen.
func (n Notifier) addressesOf(state *core.State, name core.NodeName) []netip.Addr {
	if n.MoreAddresses == nil {
		return state.AddressesOf(name)
	}
	return slices.Concat(state.AddressesOf(name), n.MoreAddresses(state, name))
}
