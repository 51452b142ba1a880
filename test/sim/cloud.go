package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
)

// cloud is the database of the OpenNebula in service one, and its drivers. guests.go has what really runs. A
// driver ends with the front-end that has started it, and the next front-end repeats nothing.
type cloud struct {
	w     *World
	hosts []*cloudHost // by the ID of their machine
	vms   []*guest
	// doubted: OpenNebula or keepone may have lost the truth, so an operator has to start what is down.
	doubted bool
}

type cloudHost struct {
	n             *node
	state         oned.HostState
	lost, drained bool          // keepone's marks
	logins        time.Duration // when its sshd has started
	loginsEnded   int           // how often the SSH connections to it were ended
}

// The states of an active VM that the model has beside those of package oned.
const (
	lcmMigrate          = 4
	lcmShutdownPoweroff = 18
	lcmBootUnknown      = 19
	lcmBootPoweroff     = 20
	lcmBootFailure      = 36
	lcmPrologUnknown    = 60
	lcmBackup           = 69
)

const (
	guestMemory = 1 << 20 // KiB
	deployTime  = time.Second
	// loginPatience is how long ssh tries to reach a host. The deployment goes on if the host is back by then.
	loginPatience = 127 * time.Second
	// sshdDelay is how long after its power-on a machine lets the front-end log in. Real ones need longer.
	sshdDelay = 16 * time.Second
	// monitorDelay is how long after its boot a host reports its VMs.
	monitorDelay = 60 * time.Second
)

func (w *World) wall() time.Time { return time.Unix(0, 0).Add(w.now).Truncate(time.Second) }

// front returns a text that identifies the run of the front-end that works now, and its node.
func (c *cloud) front() (string, *node) {
	for _, n := range c.w.nodes {
		if h := n.here[0]; n.alive() && h.running && h.answers() {
			return fmt.Sprint(n.life, h.record.Epoch, h.record.Run), n
		}
	}
	return "", nil
}

// reaches reports whether the front-end can log in to a machine.
func (c *cloud) reaches(n *node) bool {
	_, at := c.front()
	return at != nil && n.alive() && c.w.now >= c.hosts[n.id].logins && (n == at || !c.w.clients.unplugged[n] && !c.w.clients.unplugged[at])
}

func (g *guest) last() *oned.Placement { return &g.d.Placements[len(g.d.Placements)-1] }

func (g *guest) set(lcm int) {
	g.d.State, g.d.LCM = oned.StateActive, lcm
	g.turn++
}

// moveTo adds a record to the VM's history.
func (c *cloud) moveTo(g *guest, n *node) {
	g.d.Placements = append(slices.Clone(g.d.Placements[max(0, len(g.d.Placements)-2):]), oned.Placement{Host: string(n.name), HostID: n.id, Driver: "ceph", Start: c.w.wall()})
}

// drive lets a driver log in to the VM's host after a delay, and do its work there. done gets the result, unless the
// front-end has ended or the VM has changed. The work is done even then.
func (c *cloud) drive(g *guest, after time.Duration, work func(*node) bool, done func(ok bool)) {
	front, _ := c.front()
	h := c.hosts[g.last().HostID]
	turn, logins, until := g.turn, h.loginsEnded, c.w.now+loginPatience
	var try func()
	try = func() {
		now, _ := c.front()
		switch ended := h.loginsEnded != logins || c.w.now > until; {
		case now == "" && c.w.now < until+loginPatience: // it may only be paused
			c.w.at(500*time.Millisecond, try)
		case now != front:
		case !ended && !c.reaches(h.n):
			c.w.at(500*time.Millisecond, try)
		default:
			if ok := !ended && work(h.n); g.turn == turn {
				done(ok)
			}
		}
	}
	c.w.at(after, try)
}

// boot has a driver start the VM on its host.
func (c *cloud) boot(g *guest, lcm int, takes time.Duration) {
	if g.set(lcm); lcm != lcmBootUnknown {
		g.last().Run = c.w.wall()
	}
	c.drive(g, takes, func(n *node) bool { return c.start(g, n) }, func(ok bool) { c.booted(g, ok) })
}

func (c *cloud) booted(g *guest, ok bool) {
	switch {
	case ok:
		g.set(oned.LCMRunning)
	case g.d.LCM == lcmBootUnknown:
		g.set(oned.LCMUnknown)
	case g.d.LCM == lcmBootPoweroff:
		g.set(0)
		g.d.State = oned.StatePoweroff
	default:
		g.set(lcmBootFailure)
	}
}

// monitor is the first report of a host after its boot.
func (c *cloud) monitor(n *node) {
	for _, g := range c.vms {
		if c.reaches(n) && g.last().HostID == n.id && !g.runsOn(n) && (g.d.LCM == oned.LCMRunning || g.d.LCM == oned.LCMUnknown) {
			c.noticeEnd(g)
		}
	}
}

func (c *cloud) noticeEnd(g *guest) {
	g.set(0)
	g.d.State, g.last().Action, g.last().RunEnd = oned.StatePoweroff, oned.ActionMonitor, c.w.wall()
}

// onedOf implements restart.Cloud for the daemon of one node.
type onedOf struct {
	*cloud
	d *daemon
}

// call takes the time of a call, and fails if the front-end does not run on this node.
func (o onedOf) call(ctx context.Context) error {
	processOf(ctx).sleep(o.w.between(2*time.Millisecond, 20*time.Millisecond))
	if h := o.d.n.here[0]; !h.running || !h.answers() {
		return errors.New("connection refused")
	}
	return spanOf(ctx).Err()
}

// change makes a change if the call works.
func (o onedOf) change(ctx context.Context, do func()) error {
	err := o.call(ctx)
	if err == nil {
		do()
	}
	return err
}

func (o onedOf) Offers(ctx context.Context) (all []oned.Offer, err error) {
	err = o.change(ctx, func() {
		for _, h := range o.hosts {
			if !h.n.witness {
				all = append(all, o.offer(h))
			}
		}
	})
	return all, err
}

// offer gives each host room for the VMs of three.
func (c *cloud) offer(h *cloudHost) oned.Offer {
	offer := oned.Offer{Host: oned.Host{ID: h.n.id, Name: string(h.n.name), State: h.state}, Driver: "kvm", Lost: h.lost}
	for _, g := range c.vms {
		if g.last().HostID == h.n.id {
			offer.VMs = append(offer.VMs, g.id)
		}
	}
	if h.logins == 0 { // it has not rebooted, so its monitoring agent runs
		offer.Heard = c.w.wall()
	}
	offer.Free.Memory = int64(3*c.w.shape.Guests-len(offer.VMs)) * guestMemory
	return offer
}

func (o onedOf) VMs(ctx context.Context) (all []oned.VM, err error) {
	err = o.change(ctx, func() {
		for _, g := range o.vms {
			all = append(all, oned.VM{ID: g.id, Name: g.name(), State: g.d.State, LCM: g.d.LCM, Host: g.last().Host, HostID: g.last().HostID, Action: g.last().Action})
		}
	})
	return all, err
}

func (o onedOf) Details(ctx context.Context, vm int) (d oned.Details, err error) {
	err = o.change(ctx, func() {
		d = o.vms[vm].d
		d.Placements = slices.Clone(d.Placements)
	})
	return d, err
}

func (o onedOf) SharedDatastores(ctx context.Context) (map[int]bool, error) {
	return map[int]bool{0: true}, o.call(ctx)
}

func (o onedOf) GroupRules(ctx context.Context) (map[int]oned.Rules, error) { return nil, o.call(ctx) }

func (o onedOf) SetHost(ctx context.Context, host int, status oned.HostStatus) error {
	return o.change(ctx, func() { o.setHost(o.hosts[host], status) })
}

func (c *cloud) setHost(h *cloudHost, status oned.HostStatus) {
	h.state = map[oned.HostStatus]oned.HostState{oned.EnableHost: oned.HostMonitored, oned.DisableHost: oned.HostDisabled}[status]
	c.w.note(eventCloud, "host %s is %s", h.n.name, h.state)
}

func (o onedOf) MarkLost(ctx context.Context, host int, lost bool) error {
	return o.change(ctx, func() { o.hosts[host].lost = lost })
}

func (o onedOf) MarkDrained(ctx context.Context, host int, drained bool) error {
	return o.change(ctx, func() { o.hosts[host].drained = drained })
}

func (o onedOf) ReportLost(ctx context.Context, host int, others []int) error {
	return o.change(ctx, func() {
		for _, g := range o.vms {
			if g.last().HostID == host && g.d.LCM == oned.LCMRunning && !slices.Contains(others, g.id) {
				g.set(oned.LCMUnknown)
			}
		}
	})
}

func (o onedOf) ReportRunning(ctx context.Context, host, vm int, _ string) error {
	const ignored = 30 * time.Second
	return o.change(ctx, func() {
		if g := o.vms[vm]; g.last().HostID == host && g.d.State == oned.StatePoweroff && o.w.wall().Sub(g.last().RunEnd) >= ignored {
			o.moveTo(g, o.hosts[host].n)
			g.last().Run = o.w.wall()
			g.set(oned.LCMRunning)
		}
	})
}

func (o onedOf) Migrate(ctx context.Context, vm, host int) error {
	if err := o.call(ctx); err != nil {
		return err
	}
	g, to := o.vms[vm], o.hosts[host]
	if g.d.LCM != oned.LCMUnknown || g.last().HostID == host || o.offer(to).Free.Memory < guestMemory {
		return &xmlrpc.Refusal{Text: "wrong state, or not enough memory"}
	}
	o.moveTo(g, to.n)
	front, _ := o.front()
	o.w.at(o.w.between(0, 100*time.Millisecond), func() { // the VM is UNKNOWN on its new host until then
		if now, _ := o.front(); now == front && g.d.LCM == oned.LCMUnknown {
			o.prolog(g)
		}
	})
	return nil
}

func (c *cloud) prolog(g *guest) {
	g.set(lcmPrologUnknown)
	g.last().Prolog = c.w.wall()
	c.drive(g, deployTime/4, func(*node) bool { return true }, func(bool) { c.boot(g, oned.LCMBoot, deployTime) })
}

func (o onedOf) Recover(ctx context.Context, vm int, how oned.Recovery) error {
	return o.change(ctx, func() {
		switch g := o.vms[vm]; {
		case g.d.State != oned.StateActive:
		case g.d.LCM == lcmMigrate && how == oned.RecoverFailure:
			o.moveBack(g)
		case g.d.LCM == lcmPrologUnknown && how == oned.RecoverSuccess:
			o.boot(g, oned.LCMBoot, deployTime)
		case g.d.LCM == lcmPrologUnknown && how == oned.RecoverRetry:
			o.prolog(g)
		case how == oned.RecoverRetry && g.d.LCM == lcmBootFailure:
			o.boot(g, oned.LCMBoot, deployTime)
		case how == oned.RecoverRetry:
			o.boot(g, g.d.LCM, deployTime)
		default:
			g.set(oned.LCMRunning)
		}
	})
}

// moveBack ends a live migration that has failed.
func (c *cloud) moveBack(g *guest) {
	c.moveTo(g, c.hosts[g.d.Placements[len(g.d.Placements)-2].HostID].n)
	g.last().Run = c.w.wall()
	g.set(oned.LCMRunning)
}

func (o onedOf) Act(ctx context.Context, vm int, action string) error {
	return o.change(ctx, func() { o.act(o.vms[vm], action) })
}

// act carries out one.vm.action.
func (c *cloud) act(g *guest, action string) {
	switch action {
	case "resume":
		c.resume(g, deployTime)
	case "poweroff", "poweroff-hard":
		c.powerOff(g)
	case "resched":
		g.resched = true
		c.w.at(slowOperation, func() { c.schedule(g) })
	case "unresched":
		g.resched = false
	}
}

func (c *cloud) powerOff(g *guest) {
	if g.d.LCM != oned.LCMRunning && g.d.LCM != oned.LCMUnknown {
		return
	}
	g.set(lcmShutdownPoweroff)
	g.last().Action = oned.ActionPoweroff
	c.drive(g, slowOperation, func(n *node) bool {
		c.w.note(eventGuest, "%s shuts down on %s", g.name(), n.name)
		g.copies, g.owner = nil, ""
		return true
	}, func(ok bool) {
		g.set(oned.LCMRunning)
		if ok {
			g.d.State, g.d.LCM, g.last().RunEnd = oned.StatePoweroff, 0, c.w.wall()
		}
	})
}

// schedule is OpenNebula's scheduler for a VM that is to leave its host. Its live migration takes no time.
func (c *cloud) schedule(g *guest) {
	from := c.hosts[g.last().HostID]
	to := slices.IndexFunc(c.hosts, func(h *cloudHost) bool {
		usable := !h.n.witness && h.state == oned.HostMonitored && c.reaches(h.n)
		return h != from && usable && c.offer(h).Free.Memory >= guestMemory
	})
	switch {
	case !g.resched:
	case g.d.LCM != oned.LCMRunning:
		g.resched = false
	case to < 0 || !c.reaches(from.n) || !g.runsOn(from.n):
		c.w.at(slowOperation, func() { c.schedule(g) })
	default:
		g.resched = false
		c.w.note(eventGuest, "%s migrates to %s", g.name(), c.hosts[to].n.name)
		c.put(g, c.hosts[to].n)
	}
}

func (c *cloud) resume(g *guest, takes time.Duration) {
	switch {
	case g.d.State == oned.StatePoweroff:
		c.moveTo(g, c.hosts[g.last().HostID].n)
		c.boot(g, lcmBootPoweroff, takes)
	case g.d.LCM == oned.LCMUnknown:
		c.boot(g, lcmBootUnknown, takes)
	}
}
