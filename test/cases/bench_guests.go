package cases

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// These measure how long a real virtual machine is down. Ceph has its default timing.
func init() {
	wait := defaultGuestsAfter.Seconds()
	for _, b := range []benchCase{
		{name: "guests", mark: mark{Median: 2.3, Max: 4.6}, run: guestLoss{bad: powerCut}.measure},
		{name: "guests-leader", mark: mark{Median: 3.5, Max: 7}, run: guestLoss{bad: powerCut, ofLeader: true}.measure, note: "the lost host is also keepone's leader"},
		{name: "guests-holder", mark: mark{Median: 10, Max: 20}, run: guestLoss{bad: powerCut, ofHolder: true}.measure, note: "from the first answer of the next front-end"},
		{name: "guests-hang", mark: mark{Median: wait + 15, Max: wait + 25}, run: guestLoss{bad: hang}.measure},
		{name: "guests-unplugged", mark: mark{Median: wait + 4, Max: wait + 4}, run: guestLoss{bad: cutWithBMC}.measure, note: "host and BMC die together"},
		{
			name: "guests-unplugged-converged", mark: mark{Median: wait + 10, Max: wait + 10}, run: guestLoss{bad: cutWithBMC}.measure,
			opts: lab.Options{CephSpread: true, CephTiming: lab.CephDefaults}, note: "the host also runs a monitor and an OSD",
		},
	} {
		b.unit, b.nodes, b.prepare = "s", 3, lab.PrepareGuests
		b.opts.DefaultPaxos = !b.opts.CephSpread
		b.views = []view{{name: b.name + "-written", phase: "written"}, {name: b.name + "-first-boot", phase: "first-boot"}}
		benches = append(benches, b)
	}
}

// guestLoss is the loss of the node of a real virtual machine.
type guestLoss struct {
	bad      func(context.Context, *lab.Node) error
	ofHolder bool // the node runs the front-end too
	ofLeader bool // the node is the leader
}

// measure returns the time until the process of the virtual machine runs on another node. The phase written ends
// with its first write there. first-boot is how long it needed from its process to its first write when it was new.
func (l guestLoss) measure(ctx context.Context, c *cluster) (sample, error) {
	if c.estate == nil {
		if err := l.begin(ctx, c); err != nil {
			return sample{}, err
		}
	}
	s := c.estate
	n, err := l.arrange(ctx, s)
	if err != nil {
		return sample{}, err
	}
	starts, err := s.GuestStarts(0)
	if err != nil {
		return sample{}, err
	}
	s.expectLoss(s.all)
	began := time.Now()
	if l.ofHolder {
		began, err = doAndAwait(ctx, c.address, takeoverBound, n, l.bad)
	} else {
		err = l.bad(ctx, n)
	}
	if err != nil {
		return sample{}, err
	}
	runs, written, err := s.timeBoot(ctx, len(starts))
	phases := map[string]float64{"written": written.Sub(began).Seconds(), "first-boot": s.firstBoot.Seconds()}
	return sample{Value: runs.Sub(began).Seconds(), Phases: phases}, errors.Join(err, s.awaitRestart(ctx, s.all, n))
}

// realProlog gives the stand-in's prolog the processor time of OpenNebula's driver for Ceph after `keepone opennebula setup`.
const realProlog = "LAB_PROLOG = 100ms"

func (s *estate) useRealProlog(ctx context.Context) error {
	for _, n := range s.Lab.Nodes() {
		if _, err := s.oned(ctx, "one.host.update", n.Index-1, realProlog, 1); err != nil {
			return err
		}
	}
	return nil
}

// begin makes the cloud with one virtual machine.
func (l guestLoss) begin(ctx context.Context, c *cluster) (err error) {
	if c.estate, err = addEstate(ctx, c, true, "kvm"); err != nil {
		return err
	}
	s := c.estate
	if err := errors.Join(s.useRealProlog(ctx), s.AddGuestDisk(ctx, 0)); err != nil {
		return err
	}
	if _, err := s.deploy(ctx, "0", ""); err != nil {
		return err
	}
	runs, written, err := s.timeBoot(ctx, 0)
	s.all, s.firstBoot = []int{0}, written.Sub(runs)
	return err
}

// timeBoot returns when the first virtual machine had more starts than before, and when it had written after that.
func (s *estate) timeBoot(ctx context.Context, before int) (runs, written time.Time, err error) {
	const often = 20 * time.Millisecond
	for began := time.Now(); err == nil && written.IsZero(); err = pass(ctx, often) {
		starts, _ := s.GuestStarts(0) // there is no file before its first start
		switch lives := s.GuestLives(0); {
		case runs.IsZero() && len(starts) > before:
			runs = time.Now()
		case !runs.IsZero() && len(lives) > s.endedLives[0] && lives[len(lives)-1].Wrote > 0:
			written = time.Now()
		case time.Since(began) > defaultGuestsAfter+bootLimit:
			return runs, written, fmt.Errorf("the virtual machine was started on %v, and has booted as %+v", starts, lives)
		}
	}
	return runs, written, err
}

// arrange moves the front-end and the leadership to the node of the virtual machine, or away from it, and returns that node.
func (l guestLoss) arrange(ctx context.Context, s *estate) (*lab.Node, error) {
	if err := s.awaitBack(ctx, s.Node(1)); err != nil {
		return nil, err
	}
	if err := s.awaitAddressesKnown(ctx); err != nil {
		return nil, err
	}
	starts, err := s.GuestStarts(0)
	if err != nil {
		return nil, err
	}
	n := s.named(starts[len(starts)-1])
	// The leadership leaves a node that gets the front-end, so each move of the front-end to the leader chooses another one.
	const maxMoves = 8
	for range maxMoves {
		now, err := s.status(ctx, n)
		if err != nil {
			return nil, err
		}
		holder, leader := s.named(now.Services[0].Holder), s.named(now.Leader)
		to := leader
		switch {
		case (holder == n) == l.ofHolder && (leader == n) == l.ofLeader:
			return n, nil
		case l.ofHolder:
			to = n
		case holder == n:
			to = s.anyUp(n, leader)
		}
		if _, err := s.keepone(ctx, n, "switchover", service, "--to", to.Name, "--yes"); err != nil {
			return nil, err
		}
		if err := s.recover(ctx); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("%s does not have the wanted roles after %d moves of the front-end", n.Name, maxMoves)
}
