package main

import (
	"cmp"
	"strconv"
	"strings"
)

// placeVMs gives a host to each guest that waits for one. It needs c.mu.
func (c *cloud) placeVMs() {
	for _, g := range c.vms {
		waits := g.State == statePending || g.Resched
		if !waits || g.checkLock("deploy") != nil {
			continue
		}
		h := c.leastBusy(g)
		switch {
		case h == nil:
		case g.State == statePending:
			c.place(g, h, sharedDatastore)
		default:
			c.place(g, h, g.here().Datastore)
		}
	}
}

// leastBusy returns the monitored host with the fewest guests that meets the guest's requirement, but not the guest's
// own. It returns nil if there is none.
func (c *cloud) leastBusy(g *storedVM) *host {
	var found *host
	fewest := 0
	for _, h := range c.hosts {
		if h.State != hostMonitored || g.on(h) || !h.meets(g.Template.get("SCHED_REQUIREMENTS")) {
			continue
		}
		count := 0
		for _, other := range c.vms {
			if other.on(h) {
				count++
			}
		}
		if found == nil || count < fewest {
			found, fewest = h, count
		}
	}
	return found
}

// meets evaluates one comparison with the host's template or its monitoring data, such as "FREE_CPU > 60" or
// "DISKS = fast". No host meets a more complex requirement.
func (h *host) meets(requirement string) bool {
	words := strings.Fields(requirement)
	if len(words) != 3 {
		return len(words) == 0
	}
	name, operator := words[0], words[1]
	operand := words[2]
	value := cmp.Or(h.Template.get(name), h.measured.get(name))
	if operator == "=" {
		return value == operand
	}
	have, haveErr := strconv.Atoi(value)
	want, wantErr := strconv.Atoi(operand)
	if haveErr != nil || wantErr != nil {
		return false
	}
	if operator == "<" {
		return have < want
	}
	return operator == ">" && have > want
}
