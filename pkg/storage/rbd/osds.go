//go:build cgo

package rbd

import (
	"context"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// A client that waits for an OSD requests the newest map every quickMapEvery at first, because Ceph recovers from a proven
// loss within a second. After quickMapsFor it continues with mapEvery.
const (
	quickMapEvery = 40 * time.Millisecond
	quickMapsFor  = 2 * time.Second
	mapEvery      = 250 * time.Millisecond
)

// OSDsUp returns the OSDs at a machine's addresses that are up, and marks them down and dead if the request
// includes that. "Definitely dead" means that they serve no reads either. Without it the remaining OSDs wait for
// the end of their read leases, which takes 16 s.
func (c *Conn) OSDsUp(r storage.OSDs) (*storage.Up, error) {
	osds, err := c.osdsAt(r.At)
	switch {
	case err != nil:
		return nil, err
	case r.MarkDown:
		err = c.markDead(osds, r.Clients)
	case r.MarkSilentDown && ceph.AnyResponds(context.Background(), osds.except(r.Silent)):
		return &storage.Up{}, nil
	case r.MarkSilentDown:
		err = c.markDown(osds.Up, false)
	}
	if err != nil {
		return nil, err
	}
	return &storage.Up{OSDs: osds.Up, Endpoints: osds.listening}, nil
}

// markDead marks a machine's OSDs down and dead. The blocklist entries are sent at the same time, so that they share the commit.
func (c *Conn) markDead(osds machineOSDs, clients []string) error {
	var adding sync.WaitGroup
	defer adding.Wait()
	if len(osds.Up) > 0 {
		// A failure only costs time: the next holder checks the blocklist, and adds what is missing (I6).
		adding.Go(func() { _ = c.BlocklistAll(context.Background(), clients) })
	}
	return c.markDown(slices.Concat(osds.Up, osds.Down), true) // one that was marked down without a proof still has its lease
}

func (c *Conn) markDown(osds []string, dead bool) error {
	if len(osds) == 0 {
		return nil
	}
	_, err := c.command(map[string]any{"prefix": "osd down", "ids": osds, "definitely_dead": dead})
	if isRefusal(err) {
		return fail(fault.CodeNoCap, "mark osd.%s down: refused: Ceph must give this key mon 'allow command \"osd down\"'", strings.Join(osds, ", osd."))
	}
	return classify(err, "mark OSDs down")
}

// machineOSDs contains the IDs of the OSDs on one machine.
type machineOSDs struct {
	ceph.MachineOSDs
	listening []netip.AddrPort // the addresses of those that are up
}

// except returns the other addresses at which the OSDs listen.
func (m machineOSDs) except(known []netip.AddrPort) []netip.AddrPort {
	return slices.DeleteFunc(slices.Clone(m.listening), func(at netip.AddrPort) bool { return slices.Contains(known, at) })
}

// osdsAt returns the OSDs whose last public address is one of a machine's.
func (c *Conn) osdsAt(at []netip.Addr) (machineOSDs, error) {
	var dump struct {
		OSDs []struct {
			ID     int `json:"osd"`
			Up     int
			Public addresses `json:"public_addrs"`
		}
		Pools []ceph.MappedPool
	}
	var found machineOSDs
	if err := c.query(map[string]any{"prefix": "osd dump"}, &dump); err != nil {
		return found, err
	}
	found.Pools = dump.Pools
	for _, o := range dump.OSDs {
		if !o.Public.at(at) {
			continue
		}
		if o.Up != 1 {
			found.Down = append(found.Down, strconv.Itoa(o.ID))
			continue
		}
		found.Up = append(found.Up, strconv.Itoa(o.ID))
		for _, one := range o.Public.List {
			if address, err := netip.ParseAddrPort(one.Addr); err == nil {
				found.listening = append(found.listening, address)
			}
		}
	}
	return found, nil
}

// FollowMaps makes the client poll for the newest OSD map until stop is called. Otherwise a client that tries to
// connect to a lost OSD requests another map only after 10 s.
func (c *Conn) FollowMaps() (stop func()) {
	quit, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		began := time.Now()
		for {
			pause := mapEvery
			if time.Since(began) < quickMapsFor {
				pause = quickMapEvery
			}
			select {
			case <-quit:
				return
			case <-time.After(pause):
				_ = c.conn.WaitForLatestOSDMap() // the request that waits has the error
			}
		}
	}()
	return func() {
		close(quit)
		select {
		case <-ended:
		case <-time.After(c.timeout):
			c.hung = true
		}
	}
}

// Health queries whether Ceph has all of its monitors, OSDs and copies.
func (c *Conn) Health(of storage.Health) (*ceph.Health, error) {
	layout, err := c.layout()
	if err != nil {
		return nil, err
	}
	var answers [2][]byte
	for i, question := range []string{"status", "osd dump"} {
		if answers[i], err = c.command(map[string]any{"prefix": question, "format": "json"}); err != nil {
			return nil, classify(err, "query Ceph with `"+question+"`")
		}
	}
	health, err := ceph.ParseHealth(answers[0], answers[1], layout, of.Nodes)
	return &health, err
}

// SetNoOut sets or removes the flag noout of some OSDs.
func (c *Conn) SetNoOut(r storage.NoOut) error {
	command := map[bool]string{true: "osd set-group", false: "osd unset-group"}[r.Set]
	var who []string
	for _, id := range r.OSDs {
		who = append(who, "osd."+id)
	}
	_, err := c.command(map[string]any{"prefix": command, "flags": "noout", "who": who})
	if isRefusal(err) {
		return fail(fault.CodeNoCap, "keepone's key is not permitted to run `ceph %s noout`: run the script that `keepone ceph setup` prints", command)
	}
	return classify(err, "change the flag noout")
}
