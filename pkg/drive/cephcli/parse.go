package cephcli

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
)

// Pool is one of Ceph's pools.
type Pool struct {
	Name   string
	Erased bool     // erasure-coded: it can't have the header of an image
	Uses   []string // applications, such as rbd, cephfs, rgw and mgr; empty if none yet
}

// HasImages reports whether the pool is for RBD images.
func (p Pool) HasImages() bool { return !p.Erased && slices.Contains(p.Uses, "rbd") }

// Problem returns why the pool can't have the images of a service, or "".
func (p Pool) Problem() string {
	switch {
	case p.Erased:
		return fmt.Sprintf("pool %s is erasure-coded: an image needs a replicated pool", p.Name)
	case len(p.Uses) > 0 && !p.HasImages():
		return fmt.Sprintf("pool %s is used by %s: choose one for RBD images", p.Name, strings.Join(p.Uses, ", "))
	}
	return ""
}

// parsePools reads the response to `ceph osd pool ls detail`.
func parsePools(data []byte) ([]Pool, error) {
	const erasure = 3 // of pg_pool_t
	var found []struct {
		Name         string `json:"pool_name"`
		Type         int
		Applications map[string]any `json:"application_metadata"`
	}
	if err := ceph.Unmarshal(data, &found); err != nil {
		return nil, fmt.Errorf("read Ceph's list of pools: %w", err)
	}
	pools := make([]Pool, 0, len(found))
	for _, p := range found {
		pools = append(pools, Pool{Name: p.Name, Erased: p.Type == erasure, Uses: slices.Sorted(maps.Keys(p.Applications))})
	}
	return pools, nil
}

// parseMonitors reads the response to `ceph mon dump`. It returns one IP address for each monitor.
func parseMonitors(data []byte) ([]string, error) {
	var found struct {
		Mons []struct {
			Addr string // such as 10.0.0.1:6789/0
		}
	}
	if err := ceph.Unmarshal(data, &found); err != nil {
		return nil, fmt.Errorf("read Ceph's list of monitors: %w", err)
	}
	var list []string
	for _, mon := range found.Mons {
		address, _, _ := strings.Cut(mon.Addr, "/")
		at, err := netip.ParseAddrPort(address)
		if err != nil {
			return nil, fmt.Errorf("read Ceph's list of monitors: %w", err)
		}
		list = append(list, at.Addr().String())
	}
	return list, nil
}

// user is a user of Ceph, as `ceph auth get` prints it.
type user struct {
	Key  string
	Caps map[string]string
}

func parseUser(data []byte) (user, error) {
	var found []user
	if err := ceph.Unmarshal(data, &found); err != nil {
		return user{}, fmt.Errorf("read Ceph's response about a user: %w", err)
	}
	if len(found) != 1 {
		return user{}, fmt.Errorf("read Ceph's response about a user: it lists %d users", len(found))
	}
	return found[0], nil
}
