package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/setup"
)

// conf is the part of Pacemaker's configuration that operators change. It is immutable: change
// returns a new one.
type conf struct {
	version     uint64
	maintenance bool
	standby     map[core.NodeName]bool
	unmanaged   map[core.ServiceName]bool
	stopped     map[string]bool   // target-role of a resource
	provisional map[string]string // of those, the role that crm.StopProvisionally has set
	moves       map[core.ServiceName]core.NodeName
}

func newConf() *conf {
	return &conf{
		standby: map[core.NodeName]bool{}, unmanaged: map[core.ServiceName]bool{}, stopped: map[string]bool{}, provisional: map[string]string{},
		moves: map[core.ServiceName]core.NodeName{},
	}
}

// disable sets the target-role of a resource as an administrator does.
func (c *conf) disable(id string) {
	c.stopped[id] = true
	delete(c.provisional, id)
}

func (c *conf) isStoppedProvisionally(id string) bool {
	return c.stopped[id] && c.provisional[id] != ""
}

func (c conf) change(f func(*conf)) *conf {
	c.standby, c.unmanaged, c.stopped, c.moves = maps.Clone(c.standby), maps.Clone(c.unmanaged), maps.Clone(c.stopped), maps.Clone(c.moves)
	c.provisional = maps.Clone(c.provisional)
	f(&c)
	c.version++
	return &c
}

// configure changes the configuration of this node's partition, as cibadmin does.
func (n *node) configure(f func(*conf)) {
	if n.pcmk == nil {
		return
	}
	base := n.cib
	if due := n.pcmk.dueCIB; due != nil && due.version > base.version { // corosync puts concurrent changes in one order
		base = due
	}
	made := base.change(f)
	for _, m := range n.peers() {
		m.pcmk.dueCIB = made
		n.w.on(m, n.w.between(time.Millisecond, 20*time.Millisecond), func() { m.adopt(made) })
	}
}

// adopt replaces the node's configuration by a newer one.
func (n *node) adopt(c *conf) {
	if n.cib == nil || c.version > n.cib.version {
		n.cib = c
		if n.pcmk != nil {
			n.pcmk.poke()
		}
	}
}

// partners returns the members with a running Pacemaker, as this node knows them, with itself. It
// learns at once that a process has ended, and by corosync's timeout that a node has.
func (n *node) partners() []*node {
	return slices.DeleteFunc(slices.Clone(n.view), func(m *node) bool { return m.alive() && (m.pcmk == nil || m.pcmk.away) })
}

// peers returns the partners that really can be reached.
func (n *node) peers() []*node {
	return slices.DeleteFunc(n.partners(), func(m *node) bool { return m.pcmk == nil || !m.alive() || !slices.Contains(m.view, n) })
}

// role is the state of a resource on a node, as Pacemaker knows it.
type role uint8

const (
	unknown role = iota // not probed yet
	stopped
	started // unpromoted, if the resource is promotable
	promoted
)

// place is what Pacemaker knows about a resource on a node.
type place struct {
	role   role
	failed bool
	fails  int
	last   time.Duration
}

// member is what the DC knows about a node.
type member struct {
	expected bool // it has neither left nor been fenced
	dirty    bool // a stop has failed, so it must be fenced
	at       map[string]place
}

// The resources of one service. In style one there is only the container.
func volumeOf(s core.ServiceName) string    { return setup.Volume(s) }
func mountOf(s core.ServiceName) string     { return setup.FileSystem(s) }
func containerOf(s core.ServiceName) string { return setup.Container(s) }

const controllerID = "keepone-controller"

// resources returns the resources that a node may have, in the order of their probes.
func (w *World) resources() []string {
	ids := []string{controllerID}
	for i := range w.shape.Services {
		if s := service(i); w.shape.One {
			ids = append(ids, containerOf(s))
		} else {
			ids = append(ids, volumeOf(s), mountOf(s), containerOf(s))
		}
	}
	return ids
}

// takeBack removes every change, except those of keepone's maintenance mode and of its operations in progress.
func (c *conf) takeBack(w *World) {
	state := w.raft.newest()
	c.maintenance = c.maintenance && state.Maintenance.On
	clear(c.standby)
	clear(c.unmanaged)
	clear(c.moves)
	maps.DeleteFunc(c.stopped, func(resource string, _ bool) bool {
		_, isBusy := state.Excluding(w.serviceOf(resource), core.OperationMove, "")
		isOperatorsStop := c.provisional[resource] == crm.ProvisionalRole // a rollback that it has interrupted waits for the start
		return !isBusy || (isOperatorsStop && !state.RollsBack(w.serviceOf(resource)))
	})
}

// ordered returns the service that a resource of an operator's order belongs to, and the name that
// conf has for the resource.
func (w *World) ordered(resource string) (core.ServiceName, string) {
	for i := range w.shape.Services {
		switch s := service(i); resource {
		case setup.VolumeClone(s):
			return s, volumeOf(s)
		case containerOf(s):
			return s, resource
		}
	}
	panic("no service has the resource " + resource)
}
