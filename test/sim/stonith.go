package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/relay"
)

// The defaults of fence_keepone.
const (
	stonithTimeout = 60 * time.Second
	powerTimeout   = 45 * time.Second
	shellTimeout   = 5 * time.Second
	aloneDelay     = 5 * time.Second
)

// vouchAfter is how long an operator needs to read why a fence was refused.
const vouchAfter = 10 * time.Second

// fence makes a member fence a node. After a success the node counts as gone.
func (c *pacemakerd) fence(_ *process, target *node, done func()) {
	able := slices.DeleteFunc(c.n.peers(), func(m *node) bool { return m == target })
	if len(able) == 0 {
		done()
		return
	}
	by := able[c.n.w.rng.IntN(len(able))]
	was := target.boots
	c.n.w.say("Pacemaker on %s has %s fence %s", c.n.name, by.name, target.name)
	ended := false
	by.shoot(target, false, func(fenced bool) {
		ended = true
		if fenced {
			if target.boots == was || target.pcmk == nil {
				c.n.gone(target)
			}
		} else {
			c.held = c.n.w.now + fenceAgain
			c.n.w.at(fenceAgain, c.poke)
			c.n.vouch(target)
		}
		c.poke()
		c.brain.stir()
	})
	c.brain.run(func(q *process) {
		if !q.await(stonithTimeout+5*time.Second, func() bool { return ended || by.pcmk == nil || !slices.Contains(c.n.view, by) }) || !ended {
			c.held = q.w.now + fenceAgain
		}
		done()
	})
}

// vouch is an operator's `stonith_admin --confirm`. keepone can't fence a machine that is off and
// was removed from its cluster.
func (n *node) vouch(target *node) {
	gone := func() bool {
		_, member := n.w.raft.newest().Nodes[target.name]
		return !member && !target.power
	}
	if !gone() {
		return
	}
	n.w.on(n, vouchAfter, func() {
		if gone() {
			n.gone(target)
		}
	})
}

// shoot runs fence_keepone on this node, as Pacemaker does for a reboot. isDemanded means `pcs stonith fence`.
func (n *node) shoot(target *node, isDemanded bool, told func(fenced bool)) {
	life, hadPacemaker := target.life, target.pcmk != nil
	n.agents.run(func(p *process) {
		n.w.busy++
		defer func() { n.w.busy-- }()
		n.w.ring.demanded[target] += bit(isDemanded)
		defer func() { n.w.ring.demanded[target] -= bit(isDemanded) }()
		s := p.within(powerTimeout)
		r := n.relay(p, s, target)
		fenced, err := r.Off(p.ctx(s))
		n.w.say("fence_keepone on %s: %s: %v %v", n.name, target.name, fenced, err)
		if err == nil {
			// The node had rebooted just before the request, which is therefore about the Pacemaker of its earlier boot.
			isAboutEarlierBoot := fenced.Proof == core.ProofRebooted && !hadPacemaker
			runsService := slices.ContainsFunc(target.here, func(h *holding) bool { return h.running })
			if !isAboutEarlierBoot || runsService {
				n.w.checks.fenced(target, life, fenced)
			}
			n.w.at(n.w.between(500*time.Millisecond, 3*time.Second), func() {
				if fenced.Proof == core.ProofBMCOff && !target.bmc.dead {
					target.boot()
				}
			})
		}
		told(err == nil)
	})
}

// relay returns the real relay of the fence agent.
func (n *node) relay(p *process, s *span, target *node) relay.Relay {
	quiet := func(string, ...any) {}
	daemons := relay.Daemons{
		Say: quiet,
		Local: func(ctx context.Context) (pacemaker.Fenced, error) {
			d := n.daemon
			switch {
			case d == nil:
				return pacemaker.Fenced{}, rpc.ErrNoDaemon
			case d.hung:
				p.sleep(shellTimeout)
				return pacemaker.Fenced{}, relay.ErrDeaf
			}
			return d.fenced(ctx, pacemaker.Fence{Node: target.name, By: "fence_keepone", SpareVMs: n.w.shape.SpareVMs})
		},
		Led: func(context.Context) []core.NodeName {
			p.sleep(p.w.between(time.Millisecond, 20*time.Millisecond))
			var led []core.NodeName
			for _, m := range n.w.nodes {
				if d := m.daemon; m != n && d != nil && !d.hung && d.hint != nil && n.w.net.connected(n, m) {
					led = append(led, m.name)
				}
			}
			slices.SortStableFunc(led, func(a, b core.NodeName) int { return bit(a == target.name) - bit(b == target.name) })
			return led
		},
		Through: func(ctx context.Context, name core.NodeName) (pacemaker.Fenced, error) {
			m := n.w.names[name]
			p.sleep(n.w.net.latency(n, m))
			d := m.daemon
			if d == nil || !n.w.net.connected(n, m) {
				return pacemaker.Fenced{}, &rpc.UnreachableError{Node: name, Err: rpc.ErrNoDaemon}
			}
			fenced, err := d.fenced(ctx, pacemaker.Fence{Node: target.name, By: "fence_keepone", SpareVMs: n.w.shape.SpareVMs})
			p.sleep(n.w.net.latency(m, n))
			if m.daemon != d || !n.w.net.connected(n, m) {
				return pacemaker.Fenced{}, &rpc.UnreachableError{Node: name, Err: rpc.ErrNoDaemon}
			}
			return fenced, err
		},
	}
	return relay.Relay{
		Target: target.name, Self: n.name, Election: election, AloneDelay: aloneDelay, ShellTimeout: shellTimeout, PowerTimeout: powerTimeout,
		Ask: daemons.Ask, Say: func(format string, args ...any) {
			n.w.say("fence_keepone on %s: "+format, append([]any{n.name}, args...)...)
		},
		Quorate: func(context.Context) error {
			if n.view == nil || !n.quorate() {
				return fmt.Errorf("corosync is not quorate on this node")
			}
			return nil
		},
		PowerOff: func(context.Context) (pacemaker.Fenced, error) { return n.shootAlone(p, s, target) },
	}
}

// shootAlone powers the node off without a daemon, by the real pkg/cluster/fence.
func (n *node) shootAlone(p *process, s *span, target *node) (pacemaker.Fenced, error) {
	spec := *n.w.document.Node(target.name).BMC
	o := fence.Order{Node: target.name, By: string(n.name), MayPowerOff: true, WholeNode: true, GUID: spec.GUID, Gap: 200 * time.Millisecond, Limit: powerTimeout}
	o.MayPowerOff = !n.w.shape.SpareVMs || n.w.ring.demanded[target] > 0
	now := func() time.Time { return hand{p, s}.Now() }
	g := &alone{p: p, course: fence.NewAttemptState(o, true, false, now()), now: now}
	fence.Power(p.ctx(s), o, n.openDevices(target, spec), g)
	if g.proof == nil {
		return pacemaker.Fenced{}, fmt.Errorf("power %s off alone: %s", target.name, g.course.Note())
	}
	return pacemaker.Fenced{Proof: g.proof.Kind, Scope: g.proof.Kind.Scope(), Text: "by this node alone"}, nil
}

// alone lets pkg/cluster/fence use only the BMC.
type alone struct {
	p      *process
	course *fence.AttemptState
	now    func() time.Time
	shoot  bool
	proof  *core.Proof
}

func (a *alone) Tell(_ context.Context, e fence.Event) {
	if proof, ok := a.course.Take(e, a.now()); ok {
		a.proof = &proof
	}
}

func (a *alone) Permitted() bool {
	a.shoot = a.shoot || a.course.Permit(a.now())
	return a.shoot
}

func (a *alone) AwaitPermit(_ context.Context, most time.Duration) { a.p.sleep(most) }
func (*alone) LeaseEnded() bool                                    { return false }
func (*alone) AwaitLease(context.Context) bool                     { return false }

func bit(is bool) int {
	if is {
		return 1
	}
	return 0
}
