package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// runsWithWait is the number of runs of a case that waits for guests_after. That constant is most of its figure.
const runsWithWait = 3

// These measure how long a real virtual machine is down. Ceph has its default timing.
func init() {
	wait := cloud.DefaultGuestsAfter.Seconds()
	for _, b := range []benchCase{
		{name: "guests", mark: mark{Median: 2.3, Max: 4.6}, run: vmLoss{bad: harness.PowerCut}.measure},
		{name: "guests-leader", mark: mark{Median: 3.5, Max: 7}, run: vmLoss{bad: harness.PowerCut, ofLeader: true}.measure, note: "the lost host is also keepone's leader"},
		{name: "guests-holder", mark: mark{Median: 10, Max: 20}, run: vmLoss{bad: harness.PowerCut, ofHolder: true}.measure, note: "from the first answer of the next front-end"},
		{name: "guests-crash", mark: mark{Median: 10, Max: 10}, run: measureCrash, note: "its qemu is killed on a healthy host"},
		{name: "guests-hang", runs: runsWithWait, mark: mark{Median: wait + 15, Max: wait + 25}, run: vmLoss{bad: harness.Hang}.measure},
		{name: "guests-unplugged", runs: runsWithWait, mark: mark{Median: wait + 4, Max: wait + 4}, run: vmLoss{bad: harness.CutWithBMC}.measure, note: "host and BMC die together"},
		{
			name: "guests-unplugged-converged", runs: runsWithWait, mark: mark{Median: wait + 10, Max: wait + 10}, run: vmLoss{bad: harness.CutWithBMC}.measure,
			opts: lab.Options{CephSpread: true, CephTiming: lab.CephDefaults}, note: "the host also runs a monitor and an OSD",
		},
	} {
		b.unit, b.nodes, b.prepare = "s", 3, lab.PrepareVMs
		b.opts.DefaultPaxos = !b.opts.CephSpread
		b.views = []view{{name: b.name + "-written", phase: "written"}, {name: b.name + "-first-boot", phase: "first-boot"}}
		benches = append(benches, b)
	}
}

// vmLoss is the loss of the node of a real virtual machine.
type vmLoss struct {
	bad      func(context.Context, *lab.Node) error
	ofHolder bool // the node runs the front-end too
	ofLeader bool // the node is the leader
}

// measure returns the time until the process of the virtual machine runs on another node. The phase written ends
// with its first write there. first-boot is how long it needed from its process to its first write when it was new.
func (l vmLoss) measure(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	s, err := harness.Once(c, func() (*cloud.Estate, error) { return l.begin(ctx, c) })
	if err != nil {
		return harness.Sample{}, err
	}
	n, err := l.arrange(ctx, s)
	if err != nil {
		return harness.Sample{}, err
	}
	starts, err := s.VMStarts(0)
	if err != nil {
		return harness.Sample{}, err
	}
	s.ExpectLoss(s.All)
	began := time.Now()
	if l.ofHolder {
		began, err = harness.DoAndAwait(ctx, c.Address, harness.TakeoverBound, n, l.bad)
	} else {
		err = l.bad(ctx, n)
	}
	if err != nil {
		return harness.Sample{}, err
	}
	runs, written, err := s.TimeBoot(ctx, 0, len(starts))
	phases := map[string]float64{"written": written.Sub(began).Seconds(), "first-boot": s.FirstBoot.Seconds()}
	return harness.Sample{Value: runs.Sub(began).Seconds(), Phases: phases}, errors.Join(err, s.AwaitRestart(ctx, s.All, n))
}

// measureCrash returns the time until a killed VM has a process again. Each run has a new VM, because of the limit of restarts.
func measureCrash(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	s, err := harness.Once(c, func() (*cloud.Estate, error) { return cloud.AddEstate(ctx, c, true, "kvm") })
	if err != nil {
		return harness.Sample{}, err
	}
	id, n := len(s.All), s.Node(1+len(s.All)%len(s.Nodes()))
	if err := s.AddVMDisk(ctx, id); err != nil {
		return harness.Sample{}, err
	}
	if _, err := s.Deploy(ctx, strconv.Itoa(n.Index-1), ""); err != nil {
		return harness.Sample{}, err
	}
	s.All = append(s.All, id)
	created, wrote, err := s.TimeBoot(ctx, id, 0)
	if err := errors.Join(err, s.AwaitVMs(ctx, []int{id}, nil), harness.Pass(ctx, rand.N(2*time.Second))); err != nil { // keepone polls every 2 s
		return harness.Sample{}, err
	}
	began := time.Now()
	if err := s.Crash(ctx, n, id); err != nil {
		return harness.Sample{}, err
	}
	runs, written, err := s.TimeBoot(ctx, id, 1)
	phases := map[string]float64{"written": written.Sub(began).Seconds(), "first-boot": wrote.Sub(created).Seconds()}
	if err := errors.Join(err, s.AwaitRestart(ctx, []int{id}, nil)); err != nil {
		return harness.Sample{}, err
	}
	_, err = s.Oned(ctx, "one.vm.action", "terminate-hard", id)
	return harness.Sample{Value: runs.Sub(began).Seconds(), Phases: phases}, err
}

// realProlog gives the stand-in's prolog the processor time of OpenNebula's driver for Ceph after `keepone opennebula setup`.
const realProlog = "LAB_PROLOG = 100ms"

func useRealProlog(ctx context.Context, s *cloud.Estate) error {
	for _, n := range s.Lab.Nodes() {
		if _, err := s.Oned(ctx, "one.host.update", n.Index-1, realProlog, 1); err != nil {
			return err
		}
	}
	return nil
}

// begin makes the cloud with one virtual machine.
func (l vmLoss) begin(ctx context.Context, c *harness.Cluster) (*cloud.Estate, error) {
	s, err := cloud.AddEstate(ctx, c, true, "kvm")
	if err != nil {
		return nil, err
	}
	if err := errors.Join(useRealProlog(ctx, s), s.AddVMDisk(ctx, 0)); err != nil {
		return nil, err
	}
	if _, err := s.Deploy(ctx, "0", ""); err != nil {
		return nil, err
	}
	runs, written, err := s.TimeBoot(ctx, 0, 0)
	s.All, s.FirstBoot = []int{0}, written.Sub(runs)
	return s, err
}

// arrange moves the front-end and the leadership to the node of the virtual machine, or away from it, and returns that node.
func (l vmLoss) arrange(ctx context.Context, s *cloud.Estate) (*lab.Node, error) {
	if err := s.AwaitBack(ctx, s.Node(1)); err != nil {
		return nil, err
	}
	if err := s.AwaitAddressesKnown(ctx); err != nil {
		return nil, err
	}
	starts, err := s.VMStarts(0)
	if err != nil {
		return nil, err
	}
	n := s.Named(starts[len(starts)-1])
	// The leadership leaves a node that gets the front-end, so each move of the front-end to the leader chooses another one.
	const maxMoves = 8
	for range maxMoves {
		now, err := s.Status(ctx, n)
		if err != nil {
			return nil, err
		}
		holder, leader := s.Named(now.Services[0].Holder), s.Named(now.Leader)
		to := leader
		switch {
		case (holder == n) == l.ofHolder && (leader == n) == l.ofLeader:
			return n, nil
		case l.ofHolder:
			to = n
		case holder == n:
			to = s.AnyUp(n, leader)
		}
		if _, err := s.Keepone(ctx, n, "switchover", harness.Service, "--to", to.Name, "--yes"); err != nil {
			return nil, err
		}
		if err := s.Recover(ctx); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("%s does not have the wanted roles after %d moves of the front-end", n.Name, maxMoves)
}
