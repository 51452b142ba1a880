package ceph

import "slices"

// This file finds the copies that data has now, as opposed to those that its rule provides for. It uses only the OSD map,
// because `osd ok-to-stop` needs a manager, and objects for the sake of any pool.

// leftNow returns Pool.LeftNow, or nil for a pool whose data is all in place.
func (t crushTree) leftNow(rule crushRule, size int, actingSets [][]int) map[string]int {
	left := t.leftBesideDownOSDs(rule, size)
	hostOfUp := map[int]string{}
	for _, n := range t.Nodes {
		if n.Type == "osd" && n.Status == "up" {
			hostOfUp[n.ID] = t.hostOf(n.ID)
		}
	}
	// During a backfill, a group is served by whichever OSDs have its data, even if two of them share a host.
	for _, set := range actingSets {
		total, onHost := 0, map[string]int{}
		for _, osd := range set {
			if host, isUp := hostOfUp[osd]; isUp {
				total++
				onHost[host]++
			}
		}
		for host, count := range onHost {
			if known, has := left[host]; !has || total-count < known {
				left[host] = total - count
			}
		}
	}
	if len(left) == 0 {
		return nil
	}
	return left
}

// leftBesideDownOSDs returns the copies without each host while OSDs of other hosts are down. Ceph does not replace their
// copies until they are out, even if other OSDs have room.
func (t crushTree) leftBesideDownOSDs(rule crushRule, size int) map[string]int {
	allUp, onlyDown := crushTree{slices.Clone(t.Nodes)}, crushTree{slices.Clone(t.Nodes)}
	for i, n := range t.Nodes {
		allUp.Nodes[i].Status, onlyDown.Nodes[i].Status = "up", "up"
		if n.Status == "up" {
			onlyDown.Nodes[i].Status = "down"
		}
	}
	total, onHost := allUp.place(rule, size)
	_, missingOn := onlyDown.place(rule, size)
	left := map[string]int{}
	for host, count := range onHost {
		missing := 0
		for other, lost := range missingOn {
			if other != host {
				missing += lost
			}
		}
		if missing > 0 {
			left[host] = max(0, total-count-missing)
		}
	}
	return left
}
