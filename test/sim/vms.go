package sim

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	opennebuladaemon "github.com/keepone-ha/keepone/pkg/opennebula/daemon"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostfence"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// Kinds of events about VMs.
const (
	eventVM        = "guest"      // a process of one starts, moves or ends
	eventCloud     = "opennebula" // the state of a host or the lock of a VM changes
	eventBlocklist = "blocklist"  // the addresses of a machine are added or removed
)

// simVM is a VM. A rollback turns back only its Details.
type simVM struct {
	onedtest.VM

	copies []*vmCopy // its processes, also those that have ended with their machines
	broken bool      // each start fails
	vmHabits
	writesOutsideCeph bool

	// What its user wants.
	lock           oned.Lock
	terminated     bool // the user has asked for its end
	deleted        bool // that is complete, and another VM may have its disks
	isOffOnPurpose bool // the user has shut it down from inside

	restarts []time.Duration // after a crash or a loss

	vmWatch
	vmHarm
}

// vmCopy is a process of a VM.
type vmCopy struct {
	n      *node
	life   core.BootID
	id     int      // of its domain in libvirt
	client string   // its address in Ceph
	disks  []string // that it has open for writing
	// disowned: a fence device has just reported its machine as off, and keepone has acted on that.
	disowned   bool
	isAsked    bool // its guest has got a shutdown request
	tpmIsSaved bool // by OpenNebula's driver
	// predatesRollback means that it ran when the database was turned back.
	predatesRollback bool

	watchedAt   time.Duration // when it last renewed its watches
	wasFenced   bool          // it has existed during a storage fence of its machine
	hasIOErrors bool          // Ceph has refused it
}

// vmDisk is a persistent image on Ceph.
type vmDisk struct {
	owner string // the client that has its lock
	cut   bool   // that client is on the blocklist
}

func (p *vmCopy) runs() bool { return p.n.power && p.n.life == p.life }

// setDisks sets the VM's disks in the database. All disks are persistent.
func (g *simVM) setDisks(disks []string) {
	g.Needs.Images, g.Needs.Persistent = disks, nil
	for _, disk := range disks {
		g.Needs.Persistent = append(g.Needs.Persistent, oned.PersistentDisk{Source: disk, File: "disk.0"})
	}
}

// copyOn returns the VM's process on a machine, or nil.
func (g *simVM) copyOn(n *node) *vmCopy {
	for _, p := range g.copies {
		if p.n == n && p.runs() {
			return p
		}
	}
	return nil
}

func (g *simVM) runsOn(n *node) bool { return g.copyOn(n) != nil }

// copiesOf returns the machines on which a VM really runs.
func (g *simVM) copiesOf() (on []core.NodeName) {
	for _, p := range g.copies {
		if p.runs() {
			on = append(on, p.n.name)
		}
	}
	return on
}

// put makes a VM run on a machine at once, and nowhere else.
func (c *cloud) put(g *simVM, n *node) {
	c.db.MoveTo(&g.VM, &c.hosts[n.id].Host)
	g.Current().Run = c.w.wall()
	g.Set(oned.LCMRunning)
	g.copies = nil
	c.addCopy(g, n, g.Needs.Images)
}

func (c *cloud) addCopy(g *simVM, n *node, disks []string) *vmCopy {
	const firstNonce = 1 << 20 // the clients of services have lower ones
	p := &vmCopy{n: n, life: n.life, id: c.nextProcess(), watchedAt: c.w.now, wasFenced: c.hosts[n.id].isFenced}
	p.client = fmt.Sprintf("%s:0/%d", linkAddr(n.id, 0), firstNonce+p.id)
	g.copies = slices.DeleteFunc(g.copies, func(other *vmCopy) bool { return !other.runs() })
	g.copies = append(g.copies, p)
	c.hosts[n.id].logChange(g, true)
	for _, name := range disks {
		c.open(g, p, name)
	}
	return p
}

// open opens a disk for writing. Ceph hands its lock to whichever client writes.
func (c *cloud) open(g *simVM, p *vmCopy, disk string) {
	c.checkOpen(g, disk)
	p.disks = append(p.disks, disk)
	*c.disks[disk] = vmDisk{owner: p.client}
}

// endCopy ends the VM's process on a machine in order, so that it releases its locks.
func (c *cloud) endCopy(g *simVM, n *node) {
	p := g.copyOn(n)
	if p == nil {
		return
	}
	c.closeDisks(p)
	c.hosts[n.id].logChange(g, false)
	g.copies = slices.DeleteFunc(g.copies, func(other *vmCopy) bool { return other == p })
}

func (c *cloud) closeDisks(p *vmCopy) {
	for _, name := range p.disks {
		if c.disks[name].owner == p.client {
			*c.disks[name] = vmDisk{}
		}
	}
	p.disks = nil
}

// moveCopy is the moment of a live migration at which the VM changes its machine.
func (c *cloud) moveCopy(g *simVM, from, to *node) {
	p := g.copyOn(from)
	disks := p.disks
	c.endCopy(g, from)
	moved := c.addCopy(g, to, disks)
	moved.disowned, moved.isAsked = p.disowned, p.isAsked
}

// start starts a process of the VM. It returns false if that fails, or if the machine already runs the VM.
func (c *cloud) start(g *simVM, n *node) bool {
	if g.runsOn(n) {
		return false
	}
	if len(g.Needs.Images) > 0 && c.w.ceph.blocksMachine(n) {
		g.Message = "Ceph refuses its host"
		c.w.note(eventVM, "%s can't open its disks on %s", g.Name(), n.name)
		return false
	}
	if c.lackNetwork[n] {
		g.Message = "its network has no device on this host"
		g.noteFailedStart()
		c.w.note(eventVM, "%s fails to start on %s", g.Name(), n.name)
		return false
	}
	if g.broken {
		g.Message = "its image is damaged"
		g.noteFailedStart()
		c.w.note(eventVM, "%s fails to start on %s", g.Name(), n.name)
		return false
	}
	c.checkStart(g, n)
	c.checkStartIsWanted(g)
	c.noteRestart(g)
	waits := ""
	for _, name := range g.Needs.Images {
		if disk := c.disks[name]; disk.owner != "" && !disk.cut && !c.w.ceph.banned(disk.owner) {
			waits = ", and waits for its lock"
		}
	}
	c.w.note(eventVM, "%s starts on %s%s", g.Name(), n.name, waits)
	c.reactToStart(g, c.addCopy(g, n, g.Needs.Images))
	return true
}

// founding returns what `keepone opennebula setup` and `keepone host add` commit.
func (c *cloud) founding(state *core.State) (all []core.Command) {
	if c == nil {
		return nil
	}
	value := opennebula.Setup{Pools: []string{"one"}, StorageFence: true, CrashesSince: time.Unix(0, 0).UTC()}
	setup, _ := opennebula.Setups.Put(state, string(service(0)), value) // the values can be encoded
	all = append(all, setup)
	for _, n := range c.w.hosts {
		row, _ := opennebula.Guards.Put(state, string(n.name), opennebula.Guard{Boot: n.life})
		all = append(all, row)
	}
	return all
}

// sendHeartbeats is the guard of a standalone host.
func (c *cloud) sendHeartbeats(h *node) {
	c.heartbeat(h)
	c.w.at(c.w.document.Timing.OfHosts().Heartbeat, func() { c.sendHeartbeats(h) })
}

func (c *cloud) heartbeat(h *node) {
	if h.alive() {
		c.hosts[h.id].heartbeats++
	}
	beat := guard.Heartbeat{Node: h.name, BootID: h.life, Seq: c.hosts[h.id].heartbeats}
	if h.leaving {
		beat.Flags = guard.HostShuttingDown
	}
	if c.hosts[h.id].hasCrash() {
		beat.Flags |= guard.HostHasCrash
	}
	for _, n := range c.w.nodes {
		if !h.isLost() && n.alive() {
			n.heard(beat, 0)
		}
	}
}

// newFrontEndJobs connects the real jobs for OpenNebula with the simulated cloud.
func (d *daemon) newFrontEndJobs(server *requests.Server) opennebuladaemon.Jobs {
	c := d.n.w.cloud
	cloud := func(core.ServiceName) (restart.Cloud, error) {
		if c == nil { // a front-end without VMs
			return d.frontEnds().Client(core.ServiceSpec{}, core.ProbeSpec{})
		}
		return onedOf{c, d}, nil
	}
	a := &access.Daemon{
		Server: server, FrontEnds: d.frontEnds(), Cloud: cloud, IsPlanActive: plan.IsActive, IsOff: d.devices.power.IsOff,
		OwnView:     func(s core.State) core.View { return d.observer.View(s, d.n.read(), nil) },
		ListVMs:     d.listVMs,
		ListDomains: func(ctx context.Context) (libvirt.Domains, error) { return c.askLibvirt(ctx, d.n) },
		ListCrashes: d.listCrashes,
		Operations:  operationsOf{d},
	}
	return opennebuladaemon.NewJobs(a, opennebuladaemon.Parts{
		Locks:       vmLocks{c, d},
		Fences:      d.storageFences(),
		Ceph:        hostfence.Ceph{Ask: d.askCephAboutFence, LockedImages: fenceCeph{c, d.n}.lockedImages},
		Hypervisor:  d.n.hypervisor,
		ListForeign: func(context.Context) ([]string, error) { return nil, nil },
	})
}

func (d *daemon) listCrashes(context.Context) ([]libvirt.Crash, error) {
	if d.n.w.cloud == nil {
		return nil, nil
	}
	return d.n.w.cloud.hosts[d.n.id].listCrashes(), nil
}

// listVMs returns the VMs of this node for the comparison with the database.
func (d *daemon) listVMs(ctx context.Context) ([]libvirt.VM, error) {
	c := d.n.w.cloud
	if c == nil {
		return nil, libvirt.ErrNone
	}
	if _, err := c.askLibvirt(ctx, d.n); err != nil {
		return nil, err
	}
	var all []libvirt.VM
	for _, g := range c.vms {
		if p := g.copyOn(d.n); p != nil {
			all = append(all, libvirt.VM{ID: g.ID, Name: g.Name(), Disks: &libvirt.Disks{Sources: p.sources()}})
		}
	}
	return all, nil
}

// sources returns the disks that libvirt lists for a process. The first one has its context.
func (p *vmCopy) sources() []string { return append([]string{"context"}, p.disks...) }

// describeDomains returns the output of `virsh dumpxml` for the VMs of a machine that a script names.
func (c *cloud) describeDomains(n *node, script string) string {
	var b strings.Builder
	for _, g := range c.vms {
		p := g.copyOn(n)
		if p == nil || !strings.Contains(script, fmt.Sprintf("dumpxml one-%d;", g.ID)) {
			continue
		}
		fmt.Fprintf(&b, "<domain><name>one-%d</name>", g.ID)
		for _, disk := range p.sources() {
			fmt.Fprintf(&b, "<source protocol='rbd' name='%s'/>", disk)
		}
		b.WriteString("</domain>")
	}
	return b.String()
}

// dumpDomains returns the output of libvirt.Host.Dump for all VMs of a machine.
func (c *cloud) dumpDomains(n *node) string {
	var packed bytes.Buffer
	out := gzip.NewWriter(&packed)
	for _, g := range c.vms {
		if p := g.copyOn(n); p != nil {
			fmt.Fprintf(out, "<domain><name>one-%d</name><devices>", g.ID)
			for _, disk := range p.disks {
				fmt.Fprintf(out, "<disk type='network'><source protocol='rbd' name='%s'/></disk>", disk)
			}
			fmt.Fprint(out, "</devices></domain>")
		}
	}
	_ = out.Close() // it writes to memory
	return "keepone-domains " + base64.StdEncoding.EncodeToString(packed.Bytes()) + "\nkeepone-end\n"
}

// askLibvirt returns the VMs that a machine runs.
func (c *cloud) askLibvirt(ctx context.Context, n *node) (libvirt.Domains, error) {
	if c == nil {
		return nil, libvirt.ErrNone
	}
	if c.hosts[n.id].libvirtHangs {
		_ = hand{processOf(ctx), spanOf(ctx)}.Pause(ctx, libvirt.Limit) // it fails either way
		c.hosts[n.id].hungAt = c.w.now
		return nil, errors.New("libvirt does not respond")
	}
	all := libvirt.Domains{}
	for _, g := range c.vms {
		if g.runsOn(n) {
			all[g.ID] = false
		}
	}
	return all, nil
}

// runInFrontEnd runs the commands that keepone runs in the container: it opens the SSH gate, logs in to a host, or kills the
// logins to one. Any other command succeeds without output, so no driver fails.
func (d *daemon) runInFrontEnd(ctx context.Context, _ core.ServiceName, _ oned.User, argv []string, _ io.Reader) (int, string, error) {
	w, last := d.n.w, len(argv)-1
	switch {
	case w.cloud == nil:
	case !d.n.here[0].running:
		return -1, "", errors.New("the container does not run")
	case isOpenCommand(argv):
		return w.cloud.openGate(d.n, argv[last]), "", nil
	case argv[0] == "runuser":
		code, output := w.cloud.runOverSSH(ctx, w.names[core.NodeName(argv[last-1])], argv[last])
		return code, output, nil
	case w.names[core.NodeName(argv[last])] != nil:
		host := w.cloud.hosts[w.names[core.NodeName(argv[last])].id]
		return 0, fmt.Sprintln(w.cloud.endLogins(d.n, host)), nil
	}
	return 0, "", nil
}

// runOverSSH runs a script on a host.
func (c *cloud) runOverSSH(ctx context.Context, n *node, script string) (code int, output string) {
	if !c.reaches(n) {
		_ = hand{processOf(ctx), spanOf(ctx)}.Pause(ctx, noRoute) // it fails either way
		return 255, "Connection timed out"
	}
	return c.runVirsh(ctx, n, script)
}

// runVirsh knows the commands of package libvirt. Any other script succeeds.
func (c *cloud) runVirsh(ctx context.Context, n *node, script string) (code int, output string) {
	if output, isInspection := c.inspectHost(ctx, n, script); isInspection {
		return 0, output
	}
	if strings.Contains(script, "outcome=") {
		return 0, c.stopDomains(ctx, n, script)
	}
	if strings.Contains(script, "guest=one-") { // the list of processes: this libvirt forgets none
		return 0, "keepone-end\n"
	}
	if strings.Contains(script, libvirt.CrashList) {
		return 0, c.hosts[n.id].crashList()
	}
	if strings.Contains(script, "| gzip") {
		return 0, c.dumpDomains(n)
	}
	if !strings.Contains(script, "--name") {
		return 0, c.describeDomains(n, script)
	}
	domains, err := c.askLibvirt(ctx, n)
	if err != nil {
		return 1, err.Error()
	}
	_, afterEcho, _ := strings.Cut(script, "echo ")
	output, _, _ = strings.Cut(afterEcho, ";")
	for _, g := range c.vms {
		if domains.Has(g.ID) {
			output += fmt.Sprintf("\none-%d", g.ID)
		}
	}
	return 0, output
}

// vmLocks implements restart.Locks.
type vmLocks struct {
	c *cloud
	d *daemon
}

func (l vmLocks) ask(ctx context.Context) error {
	w := l.c.w
	processOf(ctx).sleep(w.between(50*time.Millisecond, 300*time.Millisecond) + w.ceph.slow)
	if w.ceph.away || !w.net.reachesCeph(l.d.n) {
		return errors.New("no answer from Ceph")
	}
	if w.ceph.blocksMachine(l.d.n) {
		return errBlocklisted
	}
	return nil
}

func (l vmLocks) Check(ctx context.Context, _ []string) error { return l.ask(ctx) }

func (l vmLocks) Owners(ctx context.Context, images []string) (map[string][]string, error) {
	if err := l.ask(ctx); err != nil {
		return nil, err
	}
	owners := map[string][]string{}
	for _, name := range images {
		if owner := l.c.disks[name].owner; owner != "" {
			owners[name] = []string{owner}
		}
	}
	return owners, nil
}

// CutOffMachine implements restart.MachineLocks.
func (l vmLocks) CutOffMachine(ctx context.Context, _ []string, at []netip.Addr) (map[string][]string, error) {
	if err := errors.Join(l.ask(ctx), spanOf(ctx).Err()); err != nil {
		return nil, err
	}
	found := map[string][]string{}
	var clients []string
	for name, disk := range l.c.disks {
		if address, isValid := takeover.ParseAddress(disk.owner); isValid && slices.Contains(at, address.IP) {
			found[name] = []string{disk.owner}
			clients = append(clients, disk.owner)
		}
	}
	return found, l.Blocklist(ctx, clients)
}

func (l vmLocks) Blocklist(ctx context.Context, addresses []string) error {
	for _, g := range l.c.vms {
		for _, p := range g.copies {
			if slices.Contains(addresses, p.client) {
				l.c.checkCutOff(g, p)
			}
		}
	}
	if err := l.ask(ctx); err != nil {
		return err
	}
	for _, disk := range l.c.disks {
		if slices.Contains(addresses, disk.owner) {
			disk.cut = true
		}
	}
	return nil
}
