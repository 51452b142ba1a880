package sim

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/takeover/takeovertest"
)

const (
	objects      = 4                // of an image, each on an OSD of its own
	watchTimeout = 30 * time.Second // of a client that has ended without a message
	cephTimeout  = 5 * time.Second  // of an operation of a control connection
)

// ceph is a model of monitors, OSDs and their images. A lock does not stop writes. The blocklist
// does, on each OSD that knows the osdmap with the entry. It learns that from another OSD or from a
// client.
type ceph struct {
	w         *World
	images    []*image
	osdmap    uint64
	blocklist map[string]*listing // by address
	keeps     bool                // the key may not remove an entry that ends too soon
	nonce     int
	away      bool // because of a fault
	slow      time.Duration
	refuses   bool          // the keyring may not blocklist
	late      time.Duration // how long an osdmap takes to reach an OSD at most
	stall     time.Duration // the monitors commit nothing until then
	quorum    bool          // of the monitors, if they run on the nodes
	blocked   [objects]time.Duration

	datastoreNeedsAll bool // the min_size of its pool is the number of nodes

	blockedAddresses map[netip.Addr]*listing // entries for all clients at an IP address
	proposals        []func()                // changes that the monitors have received, and not committed yet
}

// image is one RBD image.
type image struct {
	w        *World
	epoch    core.Epoch
	owner    string
	coveted  bool // a client outside the cluster wants its lock
	watchers []*watcher
	lingers  time.Duration // how long the watch of a blocklisted client stays
	content
	writes uint64
	size   uint64
	order  string  // in its metadata: to roll it back
	snaps  []*snap // the oldest first
	ids    uint64  // of snapshots
	past   past

	target *takeovertest.Target // of a LUN, from its first use on
	users  map[*node]*process   // that have the lock of their node for the LUN
}

type watcher struct {
	address string
	until   time.Duration // 0: its client runs
	banned  bool
}

// object is one RADOS object, and what its OSD knows.
type object struct {
	osdmap  uint64
	value   write
	acked   uint64     // the newest write that was acknowledged to a client
	touched core.Epoch // the highest epoch that has read or written it
	state   int        // number of the rollback that it was part of last; 0: none
}

// write is a write that is sent or has landed.
type write struct {
	seq   uint64
	epoch core.Epoch
	by    string
}

func newCeph(w *World) *ceph {
	return &ceph{w: w, osdmap: 1, quorum: true, blocklist: map[string]*listing{}, blockedAddresses: map[netip.Addr]*listing{}}
}

// monitors returns on how many nodes, from the first one, Ceph has a monitor if it runs on the nodes.
func (c *ceph) monitors() int { return (min(len(c.w.nodes), 5)-1)/2*2 + 1 }

// changed updates Ceph after a change of the nodes that run its monitors and OSDs.
func (c *ceph) changed() {
	if !c.w.shape.Converged {
		return
	}
	mons, up := c.monitors(), 0
	for i, n := range c.w.nodes {
		if n.alive() && i < mons {
			up++
		}
	}
	was := c.quorum
	c.quorum = up > mons/2
	if c.quorum && !was || up < mons {
		c.stall = max(c.stall, c.w.now+c.w.between(0, 3*time.Second))
	}
	for k := range c.blocked {
		if home := c.w.nodes[k%len(c.w.nodes)]; !home.alive() {
			c.blocked[k] = max(c.blocked[k], c.w.now+c.w.between(0, 5*time.Second))
		}
	}
}

func (c *ceph) answers() bool { return !c.away && c.quorum }

// ask is one operation of a control connection. With commit the monitors have to commit a change.
func (c *ceph) ask(p *process, s *span, commit bool) error {
	if err := c.askMonitors(p, s, commit); err != nil {
		return err
	}
	if !commit && !c.w.shape.LUN && c.blocksMachine(p.n) {
		return errBlocklisted
	}
	return nil
}

// askMonitors is ask for an operation that needs no OSD, and so also works on a machine that is blocked.
func (c *ceph) askMonitors(p *process, s *span, commit bool) error {
	limit := c.w.now + cephTimeout
	if err := c.wait(p, s, c.w.between(200*time.Microsecond, time.Millisecond)+c.w.between(0, c.slow)); err != nil {
		return err
	}
	for !c.answers() || commit && c.stall > c.w.now {
		if c.w.now >= limit {
			return &fault.Failure{Code: fault.CodeCephAway, Message: "Ceph does not answer"}
		}
		if err := c.wait(p, s, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

func (c *ceph) wait(p *process, s *span, d time.Duration) error {
	if s == nil {
		p.sleep(d)
		return nil
	}
	return hand{p, s}.Pause(s, d)
}

// listing is an entry of the blocklist.
type listing struct {
	since uint64        // osdmap epoch that added it
	gone  uint64        // that removed it; 0: none has
	until time.Duration // when it ends
}

// blocklistFor is how long keepone blocklists a client. It replaces an entry that ends much sooner.
const blocklistFor = 10 * 365 * 24 * time.Hour

// ban blocklists addresses for good, whatever entries they have. The OSDs learn of it.
func (c *ceph) ban(addresses []string) uint64 {
	c.osdmap++
	for _, a := range addresses {
		if c.blocklist[a].isListed() {
			c.blocklist[a].until = c.w.now + blocklistFor
		} else {
			c.blocklist[a] = &listing{since: c.osdmap, until: c.w.now + blocklistFor}
		}
	}
	return c.spread()
}

// spread sends the newest osdmap to each OSD.
func (c *ceph) spread() uint64 {
	epoch := c.osdmap
	for _, img := range c.images {
		for k := range img.objects {
			c.w.at(c.w.between(time.Millisecond, 50*time.Millisecond+c.late), func() {
				img.objects[k].osdmap = max(img.objects[k].osdmap, epoch)
			})
		}
	}
	return epoch
}

// banFor is `ceph osd blocklist add` with an end, by an administrator. The entry is removed then,
// unless keepone has extended it.
func (c *ceph) banFor(address string, d time.Duration) {
	c.osdmap++
	l := &listing{since: c.osdmap, until: c.w.now + d}
	c.blocklist[address] = l
	c.spread()
	c.w.at(d, func() {
		if c.blocklist[address] == l && l.brief(c.w.now) {
			c.expire(l)
		}
	})
}

// expire removes an entry. Writes of its client are accepted from then on.
func (c *ceph) expire(l *listing) {
	c.osdmap++
	l.gone = c.osdmap
	c.spread()
}

// brief reports whether the entry ends too soon to prove that the client is cut off.
func (l *listing) brief(now time.Duration) bool {
	return l != nil && l.gone == 0 && l.until-now < blocklistFor/5
}

// banned reports whether the monitors have the address on the blocklist.
func (c *ceph) banned(address string) bool {
	return c.blocklist[address].isListed() || c.addressEntry(address).isListed()
}

// isListed reports whether the entry exists, and has not been removed.
func (l *listing) isListed() bool { return l != nil && l.gone == 0 }

// isIn reports whether an osdmap contains the entry.
func (l *listing) isIn(osdmap uint64) bool {
	return l != nil && osdmap >= l.since && (l.gone == 0 || osdmap < l.gone)
}

// client is a data client, the mapping of one holder.
type client struct {
	n         *node
	img       *image
	address   string
	boot      core.BootID
	osdmap    uint64
	epoch     core.Epoch
	locked    bool // as the client believes
	cut       bool // an OSD has refused it, or a stop has cut it off
	alive     bool
	suspended bool // its device over a LUN holds all writes back
	flying    int  // writes that have not landed
}

// open returns a new data client, which watches the image.
func (c *ceph) open(n *node, img *image, epoch core.Epoch) *client {
	c.nonce++
	cl := &client{n: n, boot: n.life, img: img, address: fmt.Sprintf("%s:0/%d", linkAddr(n.id, 0), c.nonce), osdmap: c.osdmap, epoch: epoch, alive: true}
	img.watchers = append(img.watchers, &watcher{address: cl.address})
	return cl
}

// vanish ends a client without a message. Its watch and its lock stay.
func (cl *client) vanish() {
	if cl == nil || !cl.alive {
		return
	}
	cl.alive = false
	for _, w := range cl.img.watchers {
		if w.address == cl.address && w.until == 0 {
			w.until = cl.n.w.now + watchTimeout
		}
	}
}

// close ends a client cleanly.
func (cl *client) close() {
	cl.alive = false
	if cl.img.owner == cl.address {
		cl.img.owner = ""
	}
	for _, w := range cl.img.watchers {
		if w.address == cl.address {
			w.until = cl.n.w.now
		}
	}
}

// clients returns the addresses that watch the image now.
func (img *image) clients() []string {
	c := img.w.ceph
	var seen []string
	kept := img.watchers[:0]
	for _, w := range img.watchers {
		if w.until != 0 && w.until <= img.w.now {
			continue
		}
		if c.banned(w.address) && !w.banned {
			w.banned, w.until = true, img.w.now+img.lingers
			if img.lingers == 0 {
				continue
			}
		}
		kept = append(kept, w)
		seen = append(seen, w.address)
	}
	img.watchers = kept
	return seen
}

// reach reports whether an OSD accepts an operation of the client on an object. The OSD uses the
// newer one of its osdmap and the client's.
func (cl *client) reach(k int) bool {
	c := cl.n.w.ceph
	o := &cl.img.objects[k]
	if cl.img.target != nil {
		cl.cut = cl.cut || cl.barred()
		return !cl.barred()
	}
	o.osdmap = max(o.osdmap, cl.osdmap)
	if c.blocklist[cl.address].isIn(o.osdmap) || c.addressEntry(cl.address).isIn(o.osdmap) {
		cl.cut = true
		return false
	}
	return true
}

// read reads an object. A write that was acknowledged must be there (I8).
func (cl *client) read(k int) bool {
	if !cl.reach(k) {
		return false
	}
	o := &cl.img.objects[k]
	cl.n.w.checks.reads(cl, k, o)
	o.touched = max(o.touched, cl.epoch)
	return true
}

// write sends a write. It may land whatever happens to the node.
func (cl *client) write(k int) {
	w := cl.n.w
	cl.img.writes++
	v := write{seq: cl.img.writes, epoch: cl.epoch, by: cl.address}
	cl.flying++
	w.at(w.between(300*time.Microsecond, 3*time.Millisecond)+w.between(0, w.ceph.slow)+w.net.delay[cl.n.id], func() { cl.land(k, v) })
}

func (cl *client) land(k int, v write) {
	w := cl.n.w
	if !w.ceph.answers() || w.ceph.blocked[k] > w.now || !w.net.reachesCeph(cl.n) || cl.waitsForKey() {
		if cl.alive { // it is sent again. Writes of a client that has ended are lost
			w.at(w.between(80*time.Millisecond, 120*time.Millisecond), func() { cl.land(k, v) })
		} else if cl.img.target != nil {
			cl.flying--
		}
		return
	}
	cl.flying--
	o := &cl.img.objects[k]
	if !cl.reach(k) || (o.value.by == v.by && o.value.seq > v.seq) {
		return
	}
	w.checks.lands(cl, k, o, v)
	o.value, o.touched = v, max(o.touched, v.epoch)
	state := o.state
	w.on(cl.n, w.between(100*time.Microsecond, time.Millisecond), func() {
		if cl.alive && !cl.cut && o.state == state { // a paused node may get the answer after a rollback
			o.acked = max(o.acked, v.seq)
		}
	})
}
