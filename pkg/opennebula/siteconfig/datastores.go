package siteconfig

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// checkBridgeLists checks that each datastore on Ceph names hosts that run Ceph's commands. The container has no key for Ceph.
func (s *Site) checkBridgeLists(ctx context.Context) []finding {
	all, err := s.API.CephDatastores(ctx)
	if err != nil {
		return []finding{unchecked("datastores", err)}
	}
	var found []finding
	for _, d := range all {
		what := "datastore " + core.Truncate(d.Name, maxValue)
		switch len(d.Bridges) {
		case 0:
			found = append(found, s.missingBridgeList(what, d, all))
		case 1:
			found = append(found, note(what, "its BRIDGE_LIST names only %s, so OpenNebula can't monitor or change it while that host is down. "+
				"Add a host with `onedatastore update %d`", core.Truncate(d.Bridges[0], maxValue), d.ID))
		default:
			found = append(found, fine(what, "its BRIDGE_LIST names %d hosts", len(d.Bridges)))
		}
	}
	return found
}

// missingBridgeList returns the finding for a datastore without BRIDGE_LIST. A system datastore can use the hosts of an
// image datastore in the same pool.
func (s *Site) missingBridgeList(what string, d oned.CephDatastore, all []oned.CephDatastore) finding {
	found := bad(what, "it has no BRIDGE_LIST, so OpenNebula can't monitor it")
	at := slices.IndexFunc(all, func(other oned.CephDatastore) bool {
		isSamePool := other.Pool == d.Pool && other.Monitors == d.Monitors
		return isSamePool && !other.IsSystem && len(other.Bridges) > 0
	})
	if at < 0 || !d.IsSystem {
		found.text += fmt.Sprintf(". List at least two hosts there with `onedatastore update %d`", d.ID)
		return found
	}
	source := all[at]
	return found.withFix(func(ctx context.Context) (string, error) {
		err := s.API.SetBridgeList(ctx, d.ID, source.Bridges)
		return fmt.Sprintf("Set BRIDGE_LIST = %q for the datastore %s, as in %s.", strings.Join(source.Bridges, " "), d.Name, source.Name), err
	})
}
