package cephcli

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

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
