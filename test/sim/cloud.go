package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// With the setting `guests`, service one is an OpenNebula and every machine is one of its KVM hosts. The product's
// own code restarts the VMs, and compares them with the database after a rollback.
//
// Package onedtest has the database and the states of a VM. The rest is here:
//
//	cloud.go             the front-end, and snapshots of its database
//	cloud_lifecycle.go   what the commands of oned do on the machines
//	cloud_drivers.go     the drivers, and their SSH connections
//	cloud_deployments.go the starts that have reached their host
//	cloud_gate.go        what keeps the drivers from the hosts after a rollback
//	cloud_libvirt.go     the shutdown of a VM
//	cloud_monitoring.go  the monitoring agents of the hosts
//	cloud_client.go      the API for the restart; xmlrpc.go has it for everything else
//	vms.go            what really runs, and what a daemon can learn about that
//	vm_users.go       what users do with VMs
//	vm_busy_users.go  users who believe the database
//	vm_crashes.go     VMs that end on a healthy host
//	vm_operator.go    what an operator repairs by hand
//	vm_checks.go      the guarantees
//	vm_excuses.go     why a VM may stay down

// cloud is the OpenNebula in service one, with its hosts and VMs.
type cloud struct {
	w     *World
	db    *onedtest.Cloud
	hosts []*cloudHost // by the ID of their machine
	vms   []*simVM
	disks map[string]*vmDisk

	queued      []func()       // operations that wait for a thread of the driver
	muteDrivers bool           // no driver responds after its SSH connection was closed
	lackNetwork map[*node]bool // machines on which no VM starts
	monitoredBy frontEnd       // the run of the front-end whose timers the hosts have
	processes   int            // how many VMs and deployments were started
	osdmap      uint64         // that all OSDs with disks of VMs have

	quorumLackedAt time.Duration // when most voters were last silent; 0: never
}

// cloudHost is a KVM host.
type cloudHost struct {
	heartbeats uint64 // that the guard of a standalone host has sent
	onedtest.Host
	agentState
	hostFence
	n            *node
	logins       time.Duration // when its sshd has started
	sessions     []*session
	deployments  []*deployment
	crashes      map[int]libvirt.Crash // in libvirt's logs, which outlast a reboot
	heldPorts    []string              // that keepone has taken down
	libvirtHangs bool
	startsStall  bool          // deployments wait in libvirt, and their drivers report a failure
	hungAt       time.Duration // when its libvirt has last failed to respond
	// initByRollback means that the database was turned back to a moment at which the host's agent was being started.
	initByRollback bool

	lacksMemory bool // its kernel kills VMs while it runs more than room
	room        int

	silences   []silence // the oldest first
	wasLeaving bool      // a second ago
	// lackedMajorityAt is the last time at which the node could not exchange messages with most voters, or 0.
	lackedMajorityAt time.Duration
}

const vmMemory = 1 << 20 // KiB

// newCloud gives each machine its VMs. It returns nil for a cluster without any.
func newCloud(w *World) *cloud {
	if w.shape.Guests == 0 {
		return nil
	}
	c := &cloud{w: w, disks: map[string]*vmDisk{}}
	c.db = &onedtest.Cloud{World: surroundings{c}, Observer: surroundings{c}, Site: simulatedSite}
	for _, n := range w.machines() {
		h := &cloudHost{n: n, Host: onedtest.NewHost(n.id, string(n.name))}
		h.Memory = int64(3*w.shape.Guests) * vmMemory // room for three times the VMs that it starts with
		h.agent, h.vmsDue = n.life, vmsPeriod
		c.hosts = append(c.hosts, h)
		if n.witness {
			continue
		}
		c.db.Hosts = append(c.db.Hosts, &h.Host)
		for range w.shape.Guests {
			g := &simVM{VM: onedtest.VM{ID: len(c.vms)}, vmHabits: habitsOf(w.shape, len(c.vms))}
			disk := imageName(g.ID)
			g.Needs.Memory = vmMemory
			if w.shape.Seed != 0 && g.ID%4 == 3 {
				g.Needs.Priority = -1 // it is shut down on battery
			}
			if w.shape.Seed != 0 {
				giveToTenant(g)
			}
			g.setDisks([]string{disk})
			c.disks[disk] = &vmDisk{}
			c.vms = append(c.vms, g)
			c.db.VMs = append(c.db.VMs, &g.VM)
			c.put(g, n)
		}
	}
	for spare := range spareDisks {
		c.disks[imageName(len(c.vms)+spare)] = &vmDisk{}
	}
	for _, n := range w.hosts {
		c.sendHeartbeats(n)
	}
	c.everySecond()
	return c
}

func (c *cloud) everySecond() {
	c.w.at(time.Second, func() {
		c.monitor()
		c.useDisks()
		c.watchSignsOfLife()
		c.watchWellHosts()
		c.watchSilences()
		c.checkVMs()
		c.everySecond()
	})
}

func (w *World) wall() time.Time { return time.Unix(0, 0).Add(w.now).Truncate(time.Second) }

// frontEnd identifies one run of the front-end. The zero value is none.
type frontEnd struct {
	n     *node
	life  core.BootID
	epoch core.Epoch
	run   int
}

// front returns the run of the front-end that works now. After a wrong proof two containers run for a moment. Only
// the one with the higher epoch can use the database then.
func (c *cloud) front() frontEnd {
	var newest frontEnd
	for _, n := range c.w.nodes {
		h := n.here[0]
		if n.alive() && h.answers() && h.record.Epoch > newest.epoch {
			newest = frontEnd{n, n.life, h.record.Epoch, int(h.record.Run)}
		}
	}
	return newest
}

// onedResponds reports whether the front-end on a node responds to calls.
func (w *World) onedResponds(n *node) bool {
	return n.here[0].answers() && (w.cloud == nil || w.cloud.front().n == n)
}

// reaches reports whether the front-end can log in to a machine.
func (c *cloud) reaches(n *node) bool {
	at := c.front().n
	if at == nil || !n.alive() || c.w.now < c.hosts[n.id].logins {
		return false
	}
	return n == at || (!c.w.clients.unplugged[n] && !c.w.clients.unplugged[at])
}

// hostOf returns the host that the database has for a VM.
func (c *cloud) hostOf(g *simVM) *cloudHost { return c.hosts[g.Current().HostID] }

// takesVMs reports whether a new VM could start on a host now.
func (c *cloud) takesVMs(h *cloudHost) bool {
	return !h.n.witness && c.db.Takes(&h.Host, c.db.VMs[0]) // all VMs have the same size
}

// database is OpenNebula's database in a snapshot of the front-end's volume.
type database struct {
	hosts []onedtest.HostRecord
	vms   []oned.Details
}

// dump returns a copy of the database, or nil in a cluster without VMs.
func (c *cloud) dump() *database {
	if c == nil {
		return nil
	}
	db := &database{}
	for _, h := range c.hosts {
		db.hosts = append(db.hosts, h.Clone())
	}
	for _, g := range c.vms {
		db.vms = append(db.vms, cloneDetails(g.Details))
	}
	return db
}

// restore turns the database back. What really runs does not change.
func (c *cloud) restore(db *database) {
	if c == nil {
		return
	}
	for i, h := range c.hosts {
		h.HostRecord = db.hosts[i].Clone()
		h.initByRollback = h.State == oned.HostInit || h.NoCapacity
	}
	removedLocks, _ := opennebula.UnlockedVMs.Get(c.w.raft.newest(), string(service(0)))
	for i, g := range c.vms {
		g.Details = cloneDetails(db.vms[i])
		g.Turn++
		// A lock that keepone has removed for a command is still the user's wish.
		if _, isRemoved := removedLocks.Value[g.ID]; !isRemoved || g.Lock != oned.Unlocked {
			g.lock = g.Lock
		}
		g.byHand = afterRollback
		c.noteRollbackOf(g)
		for _, p := range g.copies {
			p.predatesRollback = true
		}
	}
}

func cloneDetails(d oned.Details) oned.Details {
	d.Placements = slices.Clone(d.Placements)
	return d
}
