package cloud

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

var Disturbances = append(slices.Clip(NetworkDisturbances), Disturbance{"reboot", nodeReboots})

// NetworkDisturbances leave every machine running. The first one comes before the others, after which keepone is more patient.
var NetworkDisturbances = []Disturbance{
	{"management-lost", managementIsLost},
	{"switch-away", switchIsAway},
	{"late-port", portOpensLate},
}

// DaySite is a cluster of keepone or of the stock stack.
type DaySite interface {
	Nodes() []*lab.Node
	// ShutDown stops the cluster manager and the VMs of a node, as its init does before a reboot.
	ShutDown(context.Context, *lab.Node) error
}

const (
	switchRebootTime = 45 * time.Second
	// longSilence is longer than keepone waits for one silent machine, and than a fence takes after that.
	longSilence = DefaultGuestsAfter + 20*time.Second
	// Aftermath gives a late reaction the time to happen.
	Aftermath = 15 * time.Second
)

// BlockPorts blocks the ports of a node and of its BMC for some time.
func BlockPorts(ctx context.Context, n *lab.Node, d time.Duration) error {
	n.BMC().StopAnswering()
	return errors.Join(n.Isolate(ctx, lab.AllLinks, lab.BothWays), passOn(ctx, n, d), n.Heal(ctx), n.BMC().Heal(ctx))
}

// passOn waits until a node's clock has advanced by d.
func passOn(ctx context.Context, n *lab.Node, d time.Duration) error {
	slowdown, _ := n.Clock()
	return harness.Pass(ctx, d*time.Duration(slowdown))
}

func switchIsAway(ctx context.Context, s DaySite, _ *lab.Node) error {
	return harness.Each(s.Nodes(), func(n *lab.Node) error { return BlockPorts(ctx, n, switchRebootTime) })
}

// portOpensLate: the switch is away for ten seconds, and one of its ports stays blocked.
func portOpensLate(ctx context.Context, s DaySite, victim *lab.Node) error {
	return harness.Each(s.Nodes(), func(n *lab.Node) error {
		away := 10 * time.Second
		if n == victim {
			away += longSilence
		}
		return BlockPorts(ctx, n, away)
	})
}

// managementIsLost leaves a node only Ceph's traffic and its BMC.
func managementIsLost(ctx context.Context, _ DaySite, victim *lab.Node) error {
	for _, traffic := range []lab.Traffic{lab.HostTraffic, lab.CorosyncTraffic, lab.RaftTraffic, lab.HeartbeatTraffic} {
		if err := victim.BlockTraffic(ctx, traffic); err != nil {
			return err
		}
	}
	return errors.Join(passOn(ctx, victim, longSilence), victim.Heal(ctx))
}

// nodeReboots without a drain. While its firmware runs, it is silent and its BMC reports "on".
func nodeReboots(ctx context.Context, s DaySite, victim *lab.Node) error {
	return harness.InTurn(
		func() error { return s.ShutDown(ctx, victim) },
		func() error { return errors.Join(victim.Isolate(ctx, lab.AllLinks, lab.BothWays), victim.Pause(ctx)) },
		func() error { return harness.Pass(ctx, longSilence) },
		func() error { return errors.Join(victim.PowerCut(ctx), victim.Heal(ctx), victim.PowerOn(ctx)) },
	)
}

// Harm counts what a disturbance has cost.
type Harm struct{ Nodes, FrontEnds, VMs int }

func (h Harm) String() string {
	return fmt.Sprintf("nodes-powered-off=%d front-ends-killed=%d vms-killed=%d", h.Nodes, h.FrontEnds, h.VMs)
}

// HarmOf counts the nodes that are powered off or reset during a disturbance, and whether the front-end loses its process.
func HarmOf(ctx context.Context, nodes []*lab.Node, holder *lab.Node, disturb func() error) (Harm, error) {
	const frontEnd = "^/usr/bin/(" + lab.FrontendProgram + "|oned -f)$"
	before := identifyProcess(ctx, holder, frontEnd)
	if before == "" {
		return Harm{}, fmt.Errorf("%s has no process of the front-end", holder.Name)
	}
	for _, n := range nodes {
		n.BMC().ForgetOffOrders()
	}
	err := disturb()
	var h Harm
	for _, n := range nodes {
		h.Nodes += min(1, n.BMC().OffOrders())
	}
	if identifyProcess(ctx, holder, frontEnd) != before {
		h.FrontEnds++
	}
	return h, err
}

// identifyProcess returns the PID and the start time of a node's oldest process whose command line matches, or "" if there is none.
func identifyProcess(ctx context.Context, n *lab.Node, pattern string) string {
	out, err := n.Exec(ctx, "sh", "-c", `pid=$(pgrep --oldest --full "$0") && cut -d' ' -f1,22 /proc/$pid/stat`, pattern)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(out)
}

// Disturbance is an event of an ordinary day, in which no machine fails. It works with any cluster manager, and is over when
// it returns. The victim does not run the front-end.
type Disturbance struct {
	Name string
	Run  func(ctx context.Context, s DaySite, victim *lab.Node) error
}

func (d Disturbance) ExpectNoHarm(ctx context.Context, s *Estate) error {
	h, err := s.Endure(ctx, d)
	if h != (Harm{}) {
		_, _ = s.Keepone(ctx, s.AnyUp(), "history", "--all") // for the log
		return errors.Join(fmt.Errorf("%w: no machine has failed: %s", lab.ErrBroken, h), err)
	}
	blocklist, errList := s.Ceph(ctx, "osd", "blocklist", "ls")
	if strings.Contains(blocklist, ":0/0 ") {
		return fmt.Errorf("%w: a host is cut off from Ceph: %s", lab.ErrBroken, blocklist)
	}
	return errors.Join(err, errList)
}
