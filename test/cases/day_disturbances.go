package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// disturbance is an event of an ordinary day, in which no machine fails. It works with any cluster manager, and is over when
// it returns. The victim does not run the front-end.
type disturbance struct {
	name string
	run  func(ctx context.Context, s daySite, victim *lab.Node) error
}

var disturbances = []disturbance{
	{"switch-away", switchIsAway},
	{"late-port", portOpensLate},
	{"management-lost", managementIsLost},
	{"reboot", nodeReboots},
}

// daySite is a cluster of keepone or of the stock stack.
type daySite interface {
	Nodes() []*lab.Node
	// shutDown stops the cluster manager and the VMs of a node, as its init does before a reboot.
	shutDown(context.Context, *lab.Node) error
}

const (
	switchRebootTime = 45 * time.Second
	// longSilence is longer than keepone waits for one silent machine, and than a fence takes after that.
	longSilence = defaultGuestsAfter + 20*time.Second
	// aftermath gives a late reaction the time to happen.
	aftermath = 15 * time.Second
)

// blockPorts blocks the ports of a node and of its BMC for some time.
func blockPorts(ctx context.Context, n *lab.Node, d time.Duration) error {
	n.BMC().StopAnswering()
	return errors.Join(n.Isolate(ctx, lab.AllLinks, lab.BothWays), pass(ctx, d), n.Heal(ctx), n.BMC().Heal(ctx))
}

func switchIsAway(ctx context.Context, s daySite, _ *lab.Node) error {
	return each(s.Nodes(), func(n *lab.Node) error { return blockPorts(ctx, n, switchRebootTime) })
}

// portOpensLate: the switch is away for ten seconds, and one of its ports stays blocked.
func portOpensLate(ctx context.Context, s daySite, victim *lab.Node) error {
	return each(s.Nodes(), func(n *lab.Node) error {
		away := 10 * time.Second
		if n == victim {
			away += longSilence
		}
		return blockPorts(ctx, n, away)
	})
}

// managementIsLost leaves a node only Ceph's traffic and its BMC.
func managementIsLost(ctx context.Context, _ daySite, victim *lab.Node) error {
	for _, traffic := range []lab.Traffic{lab.HostTraffic, lab.CorosyncTraffic, lab.RaftTraffic, lab.HeartbeatTraffic} {
		if err := victim.BlockTraffic(ctx, traffic); err != nil {
			return err
		}
	}
	return errors.Join(pass(ctx, longSilence), victim.Heal(ctx))
}

// nodeReboots without a drain. While its firmware runs, it is silent and its BMC reports "on".
func nodeReboots(ctx context.Context, s daySite, victim *lab.Node) error {
	return steps(
		func() error { return s.shutDown(ctx, victim) },
		func() error { return errors.Join(victim.Isolate(ctx, lab.AllLinks, lab.BothWays), victim.Pause(ctx)) },
		func() error { return pass(ctx, longSilence) },
		func() error { return errors.Join(victim.PowerCut(ctx), victim.Heal(ctx), victim.PowerOn(ctx)) },
	)
}

// harm counts what a disturbance has cost.
type harm struct{ nodes, frontEnds, vms int }

func (h harm) String() string {
	return fmt.Sprintf("nodes-powered-off=%d front-ends-killed=%d vms-killed=%d", h.nodes, h.frontEnds, h.vms)
}

// harmOf counts the nodes that are powered off or reset during a disturbance, and whether the front-end loses its process.
func harmOf(ctx context.Context, nodes []*lab.Node, holder *lab.Node, disturb func() error) (harm, error) {
	const frontEnd = "^/usr/bin/" + lab.FrontendProgram + "$"
	before := identifyProcess(ctx, holder, frontEnd)
	if before == "" {
		return harm{}, fmt.Errorf("%s has no process of the front-end", holder.Name)
	}
	for _, n := range nodes {
		n.BMC().ForgetOffOrders()
	}
	err := disturb()
	var h harm
	for _, n := range nodes {
		h.nodes += min(1, n.BMC().OffOrders())
	}
	if identifyProcess(ctx, holder, frontEnd) != before {
		h.frontEnds++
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
