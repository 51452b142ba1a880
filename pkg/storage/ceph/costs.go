package ceph

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// This file decides whether Ceph needs the OSDs of a machine.

// Group is the ID of a placement group, such as 2.1f in pool 2.
type Group string

// Groups reports which placement groups are unavailable. *rbd.Conn implements it.
type Groups interface {
	// InactiveGroups returns those that serve no requests now.
	InactiveGroups() ([]Group, error)
	// GroupsAtRisk returns those that would serve none without some OSDs, and those whose state Ceph does not know.
	GroupsAtRisk(osds []string) (atRisk, unknown []Group, err error)
	// PoolsOf returns the pools of a volume's data and of its parents.
	PoolsOf(core.VolumeSpec) ([]string, error)
}

// MachineOSDs contains the IDs of the OSDs on one machine, and the pools from the same OSD map.
type MachineOSDs struct {
	Up, Down []string
	Pools    []MappedPool
}

// MappedPool is a pool in the response to `osd dump`.
type MappedPool struct {
	ID           int            `json:"pool"`
	Name         string         `json:"pool_name"`
	Type         int            `json:"type"`
	Applications map[string]any `json:"application_metadata"`
}

// erasureCoded is the MappedPool.Type of an erasure-coded pool.
const erasureCoded = 3

// isDataPool reports whether the pool can only contain the data of images whose headers are in another pool.
func (p MappedPool) isDataPool() bool {
	_, isForImages := p.Applications["rbd"]
	return isForImages && p.Type == erasureCoded
}

// Cost returns what Ceph lacks, or would lack, without the OSDs. It is empty if that concerns none of the data in question.
func (m MachineOSDs) Cost(groups Groups, of storage.Costs) (storage.Cost, error) {
	if of.IncludeDown && len(m.Down) > 0 { // `osd ok-to-stop` ignores OSDs that are down
		inactive, err := groups.InactiveGroups()
		if err != nil {
			return storage.Cost{}, err
		}
		pool, err := m.neededPool(groups, inactive, of.Only)
		if err != nil {
			return storage.Cost{}, err
		}
		if pool != "" {
			return costOf("placement groups of pool %s are unavailable while %s there is down", pool, m.Down), nil
		}
	}
	if len(m.Up) == 0 {
		return storage.Cost{}, nil
	}
	return m.costOfRunning(groups, of.Only)
}

// costOfRunning returns what a power-off would take from Ceph.
func (m MachineOSDs) costOfRunning(groups Groups, only *storage.Data) (storage.Cost, error) {
	const text = "placement groups of pool %s would become unavailable without %s there"
	atRisk, unknown, err := groups.GroupsAtRisk(m.Up)
	if err != nil {
		return storage.Cost{}, err
	}
	// I10: the running VMs of other hosts may use a data pool, and keepone does not know those of the datastores.
	for _, pool := range m.poolsWith(atRisk) {
		if pool.isDataPool() {
			return costOf(text, pool.Name, m.Up), nil
		}
	}
	pool, err := m.neededPool(groups, atRisk, only)
	if err != nil {
		return storage.Cost{}, err
	}
	if pool != "" {
		return costOf(text, pool, m.Up), nil
	}
	pool, err = m.neededPool(groups, unknown, only)
	if pool != "" {
		err = fmt.Errorf("the state of some placement groups of pool %s is unknown", pool)
	}
	return storage.Cost{}, err
}

func costOf(format, pool string, osds []string) storage.Cost {
	return storage.Cost{Reason: fmt.Sprintf(format, pool, "osd."+strings.Join(osds, ", osd."))}
}

// neededPool returns a pool that has one of the groups and contains some of the data, or "".
func (m MachineOSDs) neededPool(groups Groups, unavailable []Group, only *storage.Data) (string, error) {
	affected := m.poolsWith(unavailable)
	switch {
	case len(affected) == 0:
		return "", nil
	case only == nil:
		return affected[0].Name, nil
	}
	named := slices.Clone(only.Pools)
	for _, volume := range only.Volumes {
		named = append(named, volume.Pool)
	}
	if pool := firstNamed(affected, named); pool != "" {
		return pool, nil
	}
	// The images are opened last, because that blocks while their own pool is unavailable.
	for _, volume := range only.Volumes {
		pools, err := groups.PoolsOf(volume)
		if err != nil {
			return "", fmt.Errorf("find the pools of %s: %w", volume.Name(), err)
		}
		if pool := firstNamed(affected, pools); pool != "" {
			return pool, nil
		}
	}
	return "", nil
}

func firstNamed(pools []MappedPool, names []string) string {
	for _, pool := range pools {
		if slices.Contains(names, pool.Name) {
			return pool.Name
		}
	}
	return ""
}

// poolsWith returns the pools that have one of the groups.
func (m MachineOSDs) poolsWith(groups []Group) []MappedPool {
	return slices.DeleteFunc(slices.Clone(m.Pools), func(pool MappedPool) bool {
		prefix := strconv.Itoa(pool.ID) + "."
		return !slices.ContainsFunc(groups, func(group Group) bool { return strings.HasPrefix(string(group), prefix) })
	})
}

// isInactive reports whether a placement group in a state such as "active+clean" serves no requests.
func isInactive(state string) bool {
	words := strings.Split(state, "+")
	return !slices.Contains(words, "active") || slices.Contains(words, "stale")
}

// CountInactiveGroups returns how many placement groups serve no requests, from the response to `status`.
func CountInactiveGroups(status []byte) (int, error) {
	var s struct{ PGMap *groupStates }
	if err := Unmarshal(status, &s); err != nil {
		return 0, fmt.Errorf("read Ceph's status: %w", err)
	}
	if s.PGMap == nil {
		return 0, errors.New("read Ceph's status: it lists no placement groups")
	}
	inactive := 0
	for _, pgs := range s.PGMap.States {
		if isInactive(pgs.Name) {
			inactive += pgs.Count
		}
	}
	return inactive, nil
}

// ParseInactiveGroups returns the placement groups that serve no requests, from the response to `pg dump pgs_brief`.
func ParseInactiveGroups(dump []byte) ([]Group, error) {
	var d struct {
		Groups []struct {
			ID    Group `json:"pgid"`
			State string
		} `json:"pg_stats"`
	}
	if err := Unmarshal(dump, &d); err != nil {
		return nil, fmt.Errorf("read Ceph's placement groups: %w", err)
	}
	if len(d.Groups) == 0 {
		return nil, errors.New("read Ceph's placement groups: its manager lists none")
	}
	var inactive []Group
	for _, group := range d.Groups {
		if isInactive(group.State) {
			inactive = append(inactive, group.ID)
		}
	}
	return inactive, nil
}

// ParseGroupsAtRisk returns the placement groups for which `osd ok-to-stop` has refused.
func ParseGroupsAtRisk(refusal []byte) (atRisk, unknown []Group, err error) {
	var r struct {
		Becoming    []Group `json:"bad_become_inactive"`
		Already     []Group `json:"bad_already_inactive"`
		WithoutPool []Group `json:"bad_no_pool_pgs"`
		Unknown     []Group `json:"unknown_pgs"`
	}
	if err := Unmarshal(refusal, &r); err != nil {
		return nil, nil, fmt.Errorf("read why OSDs may not stop: %w", err)
	}
	atRisk = slices.Concat(r.Becoming, r.Already, r.WithoutPool)
	if len(atRisk)+len(r.Unknown) == 0 {
		return nil, nil, errors.New("read why OSDs may not stop: Ceph's manager names no placement group")
	}
	return atRisk, r.Unknown, nil
}
