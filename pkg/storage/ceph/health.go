package ceph

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Health is what decides whether a node may leave Ceph for a while. Ceph's own HEALTH_WARN also has things that
// do not matter for that.
type Health struct {
	MonitorsOut int      // of the quorum
	OSDsDown    []string // of those that are in
	Manager     bool     // only a manager reports the placement groups
	Unclean     int      // placement groups without all of their copies
	// Unflagged has the OSDs on the nodes in question that have no flag noout.
	Unflagged []string

	// Status is Ceph's own verdict, such as "HEALTH_WARN", and Checks contains its reasons. They are only for display.
	Status string   `json:",omitempty"`
	Checks []string `json:",omitempty"`
}

// Unwell returns why no further node should leave now, or "".
func (h Health) Unwell() string {
	switch {
	case h.MonitorsOut > 0:
		return fmt.Sprintf("%d of Ceph's monitors are not in its quorum", h.MonitorsOut)
	case len(h.OSDsDown) > 0:
		return "osd." + strings.Join(h.OSDsDown[:min(len(h.OSDsDown), 8)], ", osd.") + " is down"
	case h.Unclean > 0:
		return "Ceph has placement groups without all of their copies"
	}
	return ""
}

// groupStates is the part "pgmap" of Ceph's status.
type groupStates struct {
	States []struct {
		Name  string `json:"state_name"`
		Count int
	} `json:"pgs_by_state"`
}

// ParseHealth reads the responses to `status` and `osd dump`.
func ParseHealth(status, dump []byte, layout Layout, nodes []core.NodeSpec) (Health, error) {
	var s struct {
		Health struct {
			Status string
			Checks map[string]struct {
				Summary struct{ Message string }
				Muted   bool
			}
		}
		MgrMap struct{ Available bool }
		PGMap  groupStates
	}
	var d struct {
		OSDs []struct {
			ID     int `json:"osd"`
			Up, In int
			State  []string
		}
	}
	if err := Unmarshal(status, &s); err != nil {
		return Health{}, fmt.Errorf("read Ceph's status: %w", err)
	}
	if err := Unmarshal(dump, &d); err != nil {
		return Health{}, fmt.Errorf("read Ceph's OSDs: %w", err)
	}
	h := Health{Manager: s.MgrMap.Available, Status: s.Health.Status}
	for _, code := range slices.Sorted(maps.Keys(s.Health.Checks)) {
		if check := s.Health.Checks[code]; !check.Muted {
			h.Checks = append(h.Checks, cmp.Or(check.Summary.Message, code))
		}
	}
	for _, m := range layout.Monitors {
		if !m.InQuorum {
			h.MonitorsOut++
		}
	}
	for _, pgs := range s.PGMap.States {
		if h.Manager && !hasAllCopies(strings.Split(pgs.Name, "+")) {
			h.Unclean += pgs.Count
		}
	}
	for _, o := range d.OSDs {
		if o.In == 1 && o.Up == 0 {
			h.OSDsDown = append(h.OSDsDown, strconv.Itoa(o.ID))
		}
		onNode := func(n core.NodeSpec) bool {
			return slices.ContainsFunc(layout.on(n).osds, func(there OSD) bool { return there.ID == o.ID })
		}
		if !slices.Contains(o.State, "noout") && slices.ContainsFunc(nodes, onNode) {
			h.Unflagged = append(h.Unflagged, strconv.Itoa(o.ID))
		}
	}
	return h, nil
}

// hasAllCopies is true also for data that only moves to other OSDs, as the balancer has it do all the time.
func hasAllCopies(state []string) bool {
	return slices.Contains(state, "active") && !slices.ContainsFunc(state, func(word string) bool {
		return slices.Contains([]string{"degraded", "undersized", "stale", "inconsistent", "recovering", "recovery_wait", "peering"}, word)
	})
}
