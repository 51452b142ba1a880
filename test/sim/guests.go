package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/ipmi"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/frontend"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

// With the setting `guests` every machine is a KVM host with virtual machines, and each host without keeponed has a
// guard. The real package restart starts them again. The simulator checks that none runs twice, and that all run
// once everything is repaired.

// Kinds of events about virtual machines.
const (
	eventGuest = "guest"      // a process of one starts
	eventCloud = "opennebula" // keepone changes a host
)

// guest is a virtual machine.
type guest struct {
	id      int
	d       oned.Details // as OpenNebula has it
	turn    int          // grows with each change of d
	resched bool         // the scheduler is to move it

	copies []guestCopy // its processes, also those that have ended with their machines
	owner  string      // client of Ceph that has the lock of its disk
	cut    bool        // that client is on the blocklist
}

type guestCopy struct {
	n    *node
	life core.BootID
}

func (p guestCopy) runs() bool { return p.n.power && p.n.life == p.life }

func (g *guest) name() string { return fmt.Sprint("vm", g.id) }

func (g *guest) runsOn(n *node) bool {
	return slices.ContainsFunc(g.copies, func(p guestCopy) bool { return p.n == n && p.runs() })
}

// newCloud gives each machine its virtual machines. It returns nil for a cluster without any.
func newCloud(w *World) *cloud {
	if w.shape.Guests == 0 {
		return nil
	}
	c := &cloud{w: w}
	for _, n := range w.machines() {
		c.hosts = append(c.hosts, &cloudHost{n: n, state: oned.HostMonitored})
		for range w.shape.Guests {
			if g := (&guest{id: len(c.vms)}); !n.witness {
				g.d.Needs = oned.Needs{Size: oned.Size{Memory: guestMemory}, Images: []string{g.name()}}
				c.vms = append(c.vms, g)
				c.put(g, n)
			}
		}
	}
	for _, n := range w.hosts {
		c.sendHeartbeats(n)
	}
	return c
}

// put makes a VM run on a machine at once, and nowhere else.
func (c *cloud) put(g *guest, n *node) {
	c.moveTo(g, n)
	g.last().Run = c.w.wall()
	g.set(oned.LCMRunning)
	g.copies = nil
	g.addCopy(n)
}

func (g *guest) addCopy(n *node) {
	g.copies = append(slices.DeleteFunc(g.copies, func(p guestCopy) bool { return !p.runs() }), guestCopy{n, n.life})
	g.owner, g.cut = fmt.Sprintf("%s:0/%d", linkAddr(n.id, 0), g.id<<20+g.turn), false
}

// start starts a process of the VM. It returns false if the machine has one already.
func (c *cloud) start(g *guest, n *node) bool {
	if g.runsOn(n) {
		return false
	}
	for _, other := range g.copies {
		switch {
		case !other.runs():
		case other.n.belied || c.doubted:
			c.doubted = true
		default:
			c.w.checks.breaks("I3: %s starts on %s, and runs on %s", g.name(), n.name, other.n.name)
		}
	}
	waits := ""
	if g.owner != "" && !g.cut {
		waits = ", and waits for its lock"
	}
	c.w.note(eventGuest, "%s starts on %s%s", g.name(), n.name, waits)
	g.addCopy(n)
	return true
}

// founding returns what `keepone opennebula setup` and `keepone host add` commit.
func (c *cloud) founding(state *core.State) (all []core.Command) {
	if c == nil {
		return nil
	}
	setup, _ := opennebula.Setups.Put(state, string(service(0)), opennebula.Setup{}) // the values can be encoded
	all = append(all, setup)
	for _, n := range c.w.hosts {
		row, _ := opennebula.Guards.Put(state, string(n.name), opennebula.Guard{Boot: n.life})
		all = append(all, row)
	}
	return all
}

// sendHeartbeats is the guard of a host.
func (c *cloud) sendHeartbeats(h *node) {
	c.heartbeat(h)
	c.w.at(c.w.document.Timing.OfHosts().Heartbeat, func() { c.sendHeartbeats(h) })
}

func (c *cloud) heartbeat(h *node) {
	for _, n := range c.w.nodes {
		if !h.isLost() && n.alive() {
			n.heard(guard.Heartbeat{Node: h.name, BootID: h.life}, 0)
		}
	}
}

// guests returns what a daemon needs to restart virtual machines.
func (d *daemon) guests() frontend.Guests {
	c := d.n.w.cloud
	return frontend.Guests{
		Cloud:       func(core.ServiceName) (restart.Cloud, error) { return onedOf{c, d}, nil },
		ListDomains: func(context.Context) (libvirt.Domains, error) { return c.domains(d.n), nil },
		Locks:       guestLocks{c, d},
		OwnView:     func(s core.State) core.View { return d.observer.View(s, d.n.read(), nil) },
	}
}

func (c *cloud) domains(n *node) libvirt.Domains {
	all := libvirt.Domains{}
	for _, g := range c.vms {
		if g.runsOn(n) {
			all[g.id] = false
		}
	}
	return all
}

// runInFrontEnd answers the commands that keepone runs in the container: it logs in to a host, or ends the logins
// to one. Any other command succeeds without output, so no driver fails.
func (d *daemon) runInFrontEnd(ctx context.Context, _ core.ServiceName, _ oned.User, argv []string, _ io.Reader) (int, string, error) {
	c, last := d.n.w.cloud, len(argv)-1
	switch {
	case c == nil:
	case argv[0] == "runuser":
		n := c.w.names[core.NodeName(argv[last-1])]
		if !c.reaches(n) {
			processOf(ctx).sleep(3 * time.Second)
			return 255, "Connection timed out", nil
		}
		_, between, _ := strings.Cut(argv[last], "echo ")
		text, _, _ := strings.Cut(between, ";")
		for id := range c.domains(n) {
			text += fmt.Sprintf("\none-%d", id)
		}
		return 0, text, nil
	case c.w.names[core.NodeName(argv[last])] != nil:
		c.hosts[c.w.names[core.NodeName(argv[last])].id].loginsEnded++
	}
	return 0, "", nil
}

// isOff reads a BMC.
func (d *daemon) isOff(ctx context.Context, name core.NodeName) (bool, error) {
	reading, err := line{processOf(ctx), spanOf(ctx), d.n.w.names[name].bmc}.Power(ctx)
	return err == nil && reading.State == ipmi.Off, err
}

// guestLocks implements frontend.Locks.
type guestLocks struct {
	*cloud
	d *daemon
}

func (l guestLocks) ask(ctx context.Context) error {
	processOf(ctx).sleep(l.w.between(50*time.Millisecond, 300*time.Millisecond) + l.w.ceph.slow)
	if l.w.ceph.away || !l.w.net.reachesCeph(l.d.n) {
		return errors.New("no answer from Ceph")
	}
	return nil
}

func (l guestLocks) Check(ctx context.Context, _ []string) error { return l.ask(ctx) }

func (l guestLocks) Owners(ctx context.Context, images []string) (map[string][]string, error) {
	if err := l.ask(ctx); err != nil {
		return nil, err
	}
	owners := map[string][]string{}
	for _, g := range l.vms {
		if g.owner != "" && slices.Contains(images, g.name()) {
			owners[g.name()] = []string{g.owner}
		}
	}
	return owners, nil
}

func (l guestLocks) Blocklist(ctx context.Context, addresses []string) error {
	if err := l.ask(ctx); err != nil {
		return err
	}
	for _, g := range l.vms {
		if !slices.Contains(addresses, g.owner) {
			continue
		}
		if g.cut = true; len(g.copies) > 0 && !l.doubted {
			if p := g.copies[len(g.copies)-1]; p.runs() && !p.n.belied {
				l.w.checks.breaks("%s runs on %s, and is cut off from its disk", g.name(), p.n.name)
			}
		}
	}
	return nil
}

// unsettled returns what is still wrong with the virtual machines, or "".
func (c *cloud) unsettled() string {
	if c == nil {
		return ""
	}
	for _, g := range c.vms {
		if !g.runsOn(c.hosts[g.last().HostID].n) {
			return fmt.Sprintf("%s is down: %s on %s", g.name(), oned.StateName(g.d.State, g.d.LCM), g.last().Host)
		}
	}
	for _, h := range c.hosts {
		if h.state != oned.HostMonitored {
			return fmt.Sprintf("host %s is %s", h.n.name, h.state)
		}
	}
	return ""
}

// mend does what is left to an operator: the comparison after a rollback, and the start of VMs after that, after
// the loss of Raft's log, or after a BMC was wrong.
func (c *cloud) mend() {
	state := c.w.raft.newest()
	svc := state.Services[service(0)]
	if g := svc.Grant; svc.IsTurnedBack() && c.w.names[g.Node].daemon != nil {
		d := c.w.names[g.Node].daemon
		d.run(func(p *process) { d.propose(p, core.Compared{Service: svc.Name, Epoch: g.Epoch}, 5*time.Second) })
	}
	for _, h := range c.hosts {
		if c.doubted = c.doubted || h.n.belied; h.drained && !state.Nodes[h.n.name].Standby {
			h.state, h.drained = oned.HostMonitored, false
		}
	}
	if !c.doubted && !c.w.raft.forgot && svc.TurnedBack.At == 0 {
		return
	}
	for _, g := range c.vms {
		// A machine needs minutes to boot, in which keepone sees that it is on. An operator can start nothing before.
		if h := c.hosts[g.last().HostID]; h.n.alive() && !h.lost && (!g.runsOn(h.n) || len(g.copies) > 1) && state.Nodes[h.n.name].State != core.NodeFenced {
			c.put(g, h.n)
		}
	}
}

// ofGuest returns a command for the first VM that runs well on a machine.
func ofGuest(do func(c *cloud, g *guest, n *node, a Act)) func(*World, *node, Act) func() {
	return func(w *World, n *node, a Act) func() {
		if w.cloud == nil || !w.cloud.reaches(n) {
			return w.noEffect()
		}
		at := slices.IndexFunc(w.cloud.vms, func(g *guest) bool { return g.d.LCM == oned.LCMRunning && g.last().HostID == n.id && g.runsOn(n) })
		return w.affect(at >= 0, func() { do(w.cloud, w.cloud.vms[at], n, a) })
	}
}

// slowOperation is how long the operations of scripts take.
const slowOperation = 3 * time.Second

// guestRestarts is a user who powers a VM off and starts it.
func guestRestarts(c *cloud, g *guest, _ *node, _ Act) {
	g.copies, g.owner, g.d.State = nil, "", oned.StatePoweroff
	c.resume(g, slowOperation)
}

// guestEnds is a host that ends a VM and reports that, as during its shutdown.
func guestEnds(c *cloud, g *guest, _ *node, _ Act) {
	g.copies, g.owner = nil, ""
	c.noticeEnd(g)
}

func guestBackup(c *cloud, g *guest, _ *node, _ Act) {
	g.set(lcmBackup)
	c.drive(g, slowOperation, func(*node) bool { return true }, func(bool) { g.set(oned.LCMRunning) })
}

// guestMigrates is a live migration to the next machine.
func guestMigrates(c *cloud, g *guest, from *node, _ Act) {
	to := c.hosts[(from.id+1)%len(c.hosts)]
	if to.n.witness || to.state != oned.HostMonitored {
		return
	}
	c.moveTo(g, to.n)
	g.set(lcmMigrate)
	c.drive(g, slowOperation, func(n *node) bool {
		if !g.runsOn(from) || !from.alive() || g.d.LCM != lcmMigrate {
			return false
		}
		g.copies = nil
		g.addCopy(n)
		return true
	}, func(ok bool) {
		if !ok {
			c.moveBack(g)
			return
		}
		g.last().Run = c.w.wall()
		g.set(oned.LCMRunning)
	})
}
