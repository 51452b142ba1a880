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

// Placement knows which OSDs Ceph has on the nodes. The zero value does not know it.
type Placement struct {
	osds atomic.Pointer[[]netip.AddrPort] // their endpoints at the last survey
}

// survey queries Ceph until ctx is done.
func (p *Placement) survey(ctx context.Context, n Notifier) {
	for pause := firstSurveyPause; ctx.Err() == nil; pause = min(2*pause, lastSurveyPause) {
		found, err := n.osdsOnNodes(ctx)
		if err == nil && (len(found) > 0 || p.osds.Load() == nil) { // OSDs that are down have not moved away
			p.osds.Store(&found)
		}
		_ = clock.Pause(ctx, pause)
	}
}

// IsApart reports whether the surveys have found no OSD on any node. p may be nil.
func (p *Placement) IsApart() bool {
	if p == nil {
		return false
	}
	osds := p.osds.Load()
	return osds != nil && len(*osds) == 0
}

// osdsAt returns the endpoints of the OSDs at the addresses. An OSD that has restarted since the survey may have others. p may be nil.
func (p *Placement) osdsAt(addresses []netip.Addr) []netip.AddrPort {
	if p == nil || p.osds.Load() == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(*p.osds.Load()), func(at netip.AddrPort) bool { return !slices.Contains(addresses, at.Addr()) })
}

var errNoVolume = errors.New("no service has a volume in Ceph")

func (n Notifier) osdsOnNodes(ctx context.Context) ([]netip.AddrPort, error) {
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
	return osds.Endpoints(ctx, addresses)
}

// addressesOf returns all addresses at which a node's OSDs may listen.
func (n Notifier) addressesOf(state *core.State, name core.NodeName) []netip.Addr {
	if n.MoreAddresses == nil {
		return state.AddressesOf(name)
	}
	return slices.Concat(state.AddressesOf(name), n.MoreAddresses(state, name))
}
