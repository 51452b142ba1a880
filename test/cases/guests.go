package cases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// In these cases keepone restarts the virtual machines of lost hosts. Those with many virtual machines have
// processes that stand for them: a real one takes an emulated processor for 8 s to boot.
func init() {
	for name, c := range map[string]guestCase{
		"dies":           {nodes: 3, real: true, run: hostOfGuestsDies},
		"hangs":          {nodes: 3, real: true, edits: []edit{withShortWait}, run: hostOfGuestsHangs},
		"network":        {nodes: 3, real: true, edits: []edit{withShortWait}, run: managementNetworkLost},
		"holder":         {nodes: 3, real: true, run: holderOfGuestsDies},
		"holder-between": {nodes: 5, real: true, run: lostBetween(func(s status) string { return s.Services[0].Holder })},
		"leader-between": {nodes: 5, real: true, run: lostBetween(func(s status) string { return s.Leader })},
		"returns":        {nodes: 3, real: true, run: hostReturnsBetween},
		"two-hosts":      {nodes: 5, real: true, run: twoHostsDie},
		"guard":          {nodes: 4, real: true, edits: []edit{withShortWait}, run: hostWithGuard, guard: true},
		"hundred":        {nodes: 3, edits: []edit{withFourStartsPerHost}, run: hundredGuests},
		"placement":      {nodes: 3, run: placementOfGuests},
		"states":         {nodes: 3, run: guestsInEachState},
	} {
		lab.Register(c.labCase("guests/" + name))
	}
}

type guestCase struct {
	nodes int
	real  bool // see estate
	guard bool // the last node is a host without keeponed
	edits []edit
	run   func(context.Context, *estate) error
}

func (g guestCase) labCase(name string) lab.Case {
	c := lab.Case{Name: name, Nodes: g.nodes, Limit: 2 * caseLimit, Needs: needs, Run: func(ctx context.Context, t *lab.T) error {
		edits := slices.Clone(g.edits)
		if g.guard {
			edits = slices.Insert(edits, 0, withKVMHost) // first, because it writes a new document
		}
		c, err := form(ctx, t.Lab, edits...)
		if err != nil {
			return err
		}
		s, err := addEstate(ctx, c, g.real, "kvm")
		if err == nil {
			err = g.run(ctx, s)
		}
		if err != nil && s != nil {
			s.Logf("log of the front-end:\n%s", s.log(ctx))
		}
		return err
	}}
	if g.real {
		c.Takes = time.Minute
		c.Prepare = func(ctx context.Context, host *lab.Host, work string) error {
			if err := lab.PrepareGuests(ctx, work); err != nil || !g.guard {
				return err
			}
			return getSSHServer(ctx, host, work)
		}
	}
	return c
}

// victim starts virtual machines on a node that neither holds the front-end nor leads, and expects their end.
func (s *estate) victim(ctx context.Context, templates ...string) (*lab.Node, []int, error) {
	nodes, err := s.bystanders(ctx)
	if err != nil {
		return nil, nil, err
	}
	ids, err := s.create(ctx, nodes[0], templates...)
	s.expectLoss(ids)
	return nodes[0], ids, err
}

// steps runs functions until one fails.
func steps(all ...func() error) error {
	for _, step := range all {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func hostOfGuestsDies(ctx context.Context, s *estate) error {
	n, ids, err := s.victim(ctx, "")
	if err != nil {
		return err
	}
	return steps(
		func() error {
			return s.awaitOutput(ctx, "what-if --lose "+n.Name, "1 VM of "+n.Name+" would run again on n")
		},
		func() error { return s.awaitPrinted(ctx, "ceph setup", "profile rbd-read-only pool=one") },
		func() error { return n.PowerCut(ctx) },
		func() error { return s.awaitRestart(ctx, ids, n) },
		func() error { return s.awaitOutput(ctx, "status", "1 VM of "+n.Name+" runs again on n") },
		func() error {
			return s.explained(ctx, "until the host was considered lost", "until the last virtual machine ran")
		},
		func() error { return s.cutOffForYears(ctx, n) },
		func() error { return s.expectHost(ctx, n, hostDisabled) },
		func() error { return s.awaitBack(ctx, n) },
		func() error { return s.startedOnce(ids, n) },
	)
}

// explained checks `keepone explain` of the last event about virtual machines.
func (s *estate) explained(ctx context.Context, texts ...string) error {
	e, err := s.lastEvent(ctx, s.anyUp(), "guests")
	if err != nil {
		return err
	}
	return s.awaitOutput(ctx, fmt.Sprint("explain ", e.ID), texts...)
}

// cutOffForYears checks that keepone has put a client of the node on the blocklist. qemu itself would add one for an
// hour, after it has waited for its lock.
func (s *estate) cutOffForYears(ctx context.Context, n *lab.Node) error {
	list, err := s.Ceph(ctx, "osd", "blocklist", "ls")
	for line := range strings.Lines(list) {
		if _, until, _ := strings.Cut(line, " "); strings.HasPrefix(line, n.Address(0)+":") && until > strconv.Itoa(time.Now().Year()+2) {
			return nil
		}
	}
	return errors.Join(err, fmt.Errorf("the blocklist of Ceph has no lasting entry for %s: %s", n.Name, list))
}

func (s *estate) expectHost(ctx context.Context, n *lab.Node, state int) error {
	states, err := s.hostStates(ctx)
	if err == nil && states[n.Index-1] != state {
		err = fmt.Errorf("OpenNebula has %s in state %d, expected %d", n.Name, states[n.Index-1], state)
	}
	return err
}

// untouched checks that a node was not powered off, and that its virtual machines were started once.
func (s *estate) untouched(n *lab.Node, ids []int) error {
	for _, id := range ids {
		if starts, err := s.GuestStarts(id); err != nil || len(starts) != 1 {
			return errors.Join(err, fmt.Errorf("virtual machine %d was started on %v", id, starts))
		}
	}
	if n.BMC().OffOrders() > 0 || !n.IsUp() {
		return fmt.Errorf("%s was powered off", n.Name)
	}
	return nil
}

// withShortWait is for the cases that are about what follows guests_after. The cases day/* have the default.
func withShortWait(c *cluster) { c.document += "\n[service.opennebula]\nguests_after = \"15s\"\n" }

// beyondGuestsAfter is longer than the wait of withShortWait, and than a fence takes after that.
const beyondGuestsAfter = 24 * time.Second

func hostOfGuestsHangs(ctx context.Context, s *estate) error {
	nodes, err := s.bystanders(ctx)
	if err != nil {
		return err
	}
	n := nodes[0]
	var ids []int
	return steps(
		func() error { s.away = nodes[:1]; return n.Pause(ctx) }, // without virtual machines it stays on
		func() error { return pass(ctx, beyondGuestsAfter) },
		func() error { return errors.Join(s.untouched(n, nil), n.Continue(ctx)) },
		func() error { return s.awaitBack(ctx, n) },
		func() (err error) { ids, err = s.create(ctx, n, ""); return err },
		func() error { s.away = nodes[:1]; s.expectLoss(ids); return n.Pause(ctx) },
		func() error { return pass(ctx, beyondGuestsAfter/2) },
		func() error { return s.untouched(n, ids) },
		func() error { return s.awaitRestart(ctx, ids, n) },
		func() error { return s.startedOnce(ids, n) },
	)
}

// managementNetworkLost leaves a node its connection to Ceph, so that its virtual machine keeps writing. First only OpenNebula
// loses it. The node is powered off only after it has lost Ceph too.
func managementNetworkLost(ctx context.Context, s *estate) error {
	n, ids, err := s.victim(ctx, "")
	if err != nil {
		return err
	}
	return steps(
		func() error { return s.failMonitoring(ctx, n) },
		func() error { return s.untouched(n, ids) },
		func() error { s.away = []*lab.Node{n}; return s.partition(ctx, n) },
		func() error { return s.awaitOutput(ctx, "status", "its VMs work") },
		func() error { return errors.Join(s.untouched(n, ids), s.keepsWriting(ctx, ids[0])) },
		func() error { return n.Isolate(ctx, lab.AllLinks, lab.BothWays) },
		func() error { return pass(ctx, beyondGuestsAfter/2) },
		func() error { return s.untouched(n, ids) },
		func() error { return s.awaitRestart(ctx, ids, n) },
		func() error {
			if n.IsUp() {
				return fmt.Errorf("%s is on", n.Name)
			}
			return s.startedOnce(ids, n)
		},
	)
}

// partition cuts a node off from the others, and not from Ceph.
func (s *estate) partition(ctx context.Context, n *lab.Node) error {
	for _, other := range s.others(n) {
		if err := n.Partition(ctx, other); err != nil {
			return err
		}
	}
	return nil
}

func holderOfGuestsDies(ctx context.Context, s *estate) error {
	n, _, err := s.holder(ctx, s.anyUp())
	if err != nil {
		return err
	}
	ids, err := s.create(ctx, n, "")
	s.expectLoss(ids)
	return steps(
		func() error { return err },
		func() error { return n.PowerCut(ctx) },
		func() error { return s.awaitRestart(ctx, ids, n) },
		func() error { return s.awaitBack(ctx, n) },
		func() error { return s.startedOnce(ids, n) },
	)
}

// awaitMoving waits until OpenNebula has given one of the virtual machines another host.
func (s *estate) awaitMoving(ctx context.Context, n *lab.Node, ids []int) error {
	return await(ctx, restartLimit, "the first move", func() error {
		left, err := s.guestsOn(ctx, n)
		if len(left) == len(ids) {
			return errors.New("all are still there")
		}
		return err
	})
}

// lostBetween cuts the power of a second node while OpenNebula moves a virtual machine, which takes it 3 s.
func lostBetween(second func(status) string) func(context.Context, *estate) error {
	return func(ctx context.Context, s *estate) error {
		n, ids, err := s.victim(ctx, "COPY = 3s")
		if err != nil {
			return err
		}
		now, err := s.status(ctx, n)
		return steps(
			func() error { return err },
			func() error { return n.PowerCut(ctx) },
			func() error { return s.awaitMoving(ctx, n, ids) },
			func() error { return s.named(second(now)).PowerCut(ctx) },
			func() error { return s.awaitRestart(ctx, ids, s.named(second(now))) },
			func() error { return s.awaitBack(ctx, n) },
			func() error { return s.nothingBroken(ctx) },
		)
	}
}

// hostReturnsBetween switches the host on while one virtual machine moves, and another one waits for it.
func hostReturnsBetween(ctx context.Context, s *estate) error {
	n, ids, err := s.victim(ctx, "COPY = 8s", "PCI = yes")
	return steps(
		func() error { return err },
		func() error { return n.PowerCut(ctx) },
		func() error { return s.awaitMoving(ctx, n, ids) },
		func() error { return s.awaitBack(ctx, n) },
		func() error { return s.awaitRestart(ctx, ids, nil) },
		func() error { return errors.Join(s.startedOnce(ids[:1], n), s.expectStarts(ids[1], n.Name, n.Name)) },
	)
}

func (s *estate) expectStarts(id int, want ...string) error {
	if starts, err := s.GuestStarts(id); err != nil || !slices.Equal(starts, want) {
		return errors.Join(err, fmt.Errorf("virtual machine %d was started on %v, expected %v", id, starts, want))
	}
	return nil
}

func twoHostsDie(ctx context.Context, s *estate) error {
	nodes, err := s.bystanders(ctx)
	if err != nil {
		return err
	}
	for _, n := range nodes[:2] {
		if _, err := s.create(ctx, n, ""); err != nil {
			return err
		}
	}
	s.expectLoss(s.all)
	return steps(
		func() error { return errors.Join(nodes[0].PowerCut(ctx), nodes[1].PowerCut(ctx)) },
		func() error {
			return errors.Join(s.awaitGuests(ctx, s.all, nodes[0]), s.awaitRestart(ctx, s.all, nodes[1]))
		},
		func() error {
			return errors.Join(s.startedOnce(s.all[:1], nodes[0]), s.startedOnce(s.all[1:], nodes[1]))
		},
	)
}

// hostWithGuard: neither OpenNebula's monitoring nor the end of the guard alone gets the host powered off.
func hostWithGuard(ctx context.Context, s *estate) error {
	n := s.Lab.Nodes()[len(s.Nodes())]
	ids, err := s.create(ctx, n, "")
	return steps(
		func() error { return err },
		func() error { return s.addGuard(ctx, n) },
		func() error { return s.awaitOutput(ctx, "status", "Hosts with keepone-guard: 1 of 1 send heartbeats") },
		func() error { return n.Stop(ctx, lab.HostGuard) },
		func() error { return s.awaitOutput(ctx, "status", "it has announced a shutdown") },
		func() error { return n.Start(ctx, lab.HostGuard) },
		func() error { return s.awaitOutput(ctx, "status", "Hosts with keepone-guard: 1 of 1 send heartbeats") },
		func() error { return n.Halt(ctx, lab.HostGuard) },
		func() error { return s.awaitOutput(ctx, "status", "the front-end can log in there") },
		func() error { return n.Start(ctx, lab.HostGuard) },
		func() error { return s.awaitOutput(ctx, "status", "Hosts with keepone-guard: 1 of 1 send heartbeats") },
		func() error { return pause(ctx, 6*time.Second) }, // keepone repeats a refusal for 5 s
		func() error { return s.failMonitoring(ctx, n) },
		func() error { return s.untouched(n, ids) },
		func() error { s.expectLoss(ids); return n.PowerCut(ctx) },
		func() error { return s.awaitRestart(ctx, ids, n) },
		func() error { return s.awaitBack(ctx, n) },
		func() error { return s.startedOnce(ids, n) },
	)
}
