package guests

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

func hostOfVMsDies(ctx context.Context, s *cloud.Estate) error {
	n, ids, err := s.Victim(ctx, "")
	if err != nil {
		return err
	}
	return harness.InTurn(
		func() error {
			return s.AwaitOutput(ctx, "what-if --lose "+n.Name, "1 VM of "+n.Name+" would run again on n")
		},
		func() error { return s.AwaitPrinted(ctx, "ceph setup", "profile rbd-read-only pool=one") },
		func() error { return n.PowerCut(ctx) },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		func() error { return s.AwaitOutput(ctx, "status", "1 VM of "+n.Name+" runs again on n") },
		func() error {
			return explained(ctx, s, "until the host was considered lost", "until the last virtual machine ran")
		},
		func() error { return cutOffForYears(ctx, s, n) },
		func() error { return expectHost(ctx, s, n, cloud.HostDisabled) },
		func() error { return s.AwaitBack(ctx, n) },
		func() error { return s.StartedOnce(ids, n) },
	)
}

// explained checks `keepone explain` of the last event about virtual machines.
func explained(ctx context.Context, s *cloud.Estate, texts ...string) error {
	e, err := s.LastEvent(ctx, s.AnyUp(), "guests")
	if err != nil {
		return err
	}
	return s.AwaitOutput(ctx, fmt.Sprint("explain ", e.ID), texts...)
}

// cutOffForYears checks that keepone has put a client of the node on the blocklist. qemu itself would add one for an
// hour, after it has waited for its lock.
func cutOffForYears(ctx context.Context, s *cloud.Estate, n *lab.Node) error {
	list, err := s.Ceph(ctx, "osd", "blocklist", "ls")
	for line := range strings.Lines(list) {
		if _, until, _ := strings.Cut(line, " "); strings.HasPrefix(line, n.Address(0)+":") && until > strconv.Itoa(time.Now().Year()+2) {
			return nil
		}
	}
	return errors.Join(err, fmt.Errorf("the blocklist of Ceph has no lasting entry for %s: %s", n.Name, list))
}

func expectHost(ctx context.Context, s *cloud.Estate, n *lab.Node, state int) error {
	states, err := s.HostStates(ctx)
	if err == nil && states[n.Index-1] != state {
		err = fmt.Errorf("OpenNebula has %s in state %d, expected %d", n.Name, states[n.Index-1], state)
	}
	return err
}

// untouched checks that a node was not powered off, and that its virtual machines were started once.
func untouched(s *cloud.Estate, n *lab.Node, ids []int) error {
	for _, id := range ids {
		if starts, err := s.VMStarts(id); err != nil || len(starts) != 1 {
			return errors.Join(err, fmt.Errorf("virtual machine %d was started on %v", id, starts))
		}
	}
	if n.BMC().OffOrders() > 0 || !n.IsUp() {
		return fmt.Errorf("%s was powered off", n.Name)
	}
	return nil
}

// withShortWait is for the cases that are about what follows guests_after. The cases day/* have the default.
func withShortWait(c *harness.Cluster) {
	c.Document += "\n[service.opennebula]\nguests_after = \"15s\"\n"
}

// beyondGuestsAfter is longer than the wait of withShortWait, and than a fence takes after that.
const beyondGuestsAfter = 24 * time.Second

func hostOfVMsHangs(ctx context.Context, s *cloud.Estate) error {
	nodes, err := s.Bystanders(ctx)
	if err != nil {
		return err
	}
	n := nodes[0]
	var ids []int
	return harness.InTurn(
		func() error { s.Away = nodes[:1]; return n.Pause(ctx) }, // without virtual machines it stays on
		func() error { return harness.Pass(ctx, beyondGuestsAfter) },
		func() error { return errors.Join(untouched(s, n, nil), n.Continue(ctx)) },
		func() error { return s.AwaitBack(ctx, n) },
		func() (err error) { ids, err = s.Create(ctx, n, ""); return err },
		func() error { s.Away = nodes[:1]; s.ExpectLoss(ids); return n.Pause(ctx) },
		func() error { return harness.Pass(ctx, beyondGuestsAfter/2) },
		func() error { return untouched(s, n, ids) },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		func() error { return s.StartedOnce(ids, n) },
	)
}

// managementNetworkLost leaves a node its connection to Ceph, so that its virtual machine keeps writing. First only OpenNebula
// loses it. The node is powered off only after it has lost Ceph too.
func managementNetworkLost(ctx context.Context, s *cloud.Estate) error {
	n, ids, err := s.Victim(ctx, "")
	if err != nil {
		return err
	}
	return harness.InTurn(
		func() error { return s.FailMonitoring(ctx, n) },
		func() error { return untouched(s, n, ids) },
		func() error { s.Away = []*lab.Node{n}; return partition(ctx, s, n) },
		func() error { return s.AwaitOutput(ctx, "status", "its VMs work") },
		func() error { return errors.Join(untouched(s, n, ids), s.KeepsWriting(ctx, ids[0])) },
		func() error { return n.Isolate(ctx, lab.AllLinks, lab.BothWays) },
		func() error { return harness.Pass(ctx, beyondGuestsAfter/2) },
		func() error { return untouched(s, n, ids) },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		func() error {
			if n.IsUp() {
				return fmt.Errorf("%s is on", n.Name)
			}
			return s.StartedOnce(ids, n)
		},
	)
}

// partition cuts a node off from the others, and not from Ceph.
func partition(ctx context.Context, s *cloud.Estate, n *lab.Node) error {
	for _, other := range s.Others(n) {
		if err := n.Partition(ctx, other); err != nil {
			return err
		}
	}
	return nil
}

func holderOfVMsDies(ctx context.Context, s *cloud.Estate) error {
	n, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return err
	}
	ids, err := s.Create(ctx, n, "")
	s.ExpectLoss(ids)
	return harness.InTurn(
		func() error { return err },
		func() error { return n.PowerCut(ctx) },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		func() error { return s.AwaitBack(ctx, n) },
		func() error { return s.StartedOnce(ids, n) },
	)
}

// awaitMoving waits until OpenNebula has given one of the virtual machines another host.
func awaitMoving(ctx context.Context, s *cloud.Estate, n *lab.Node, ids []int) error {
	return harness.Await(ctx, cloud.RestartLimit, "the first move", func() error {
		left, err := s.VMsOn(ctx, n)
		if len(left) == len(ids) {
			return errors.New("all are still there")
		}
		return err
	})
}

// lostBetween cuts the power of a second node while OpenNebula moves a virtual machine, which takes it 3 s.
func lostBetween(second func(harness.Status) string) func(context.Context, *cloud.Estate) error {
	return func(ctx context.Context, s *cloud.Estate) error {
		n, ids, err := s.Victim(ctx, "COPY = 3s")
		if err != nil {
			return err
		}
		now, err := s.Status(ctx, n)
		return harness.InTurn(
			func() error { return err },
			func() error { return n.PowerCut(ctx) },
			func() error { return awaitMoving(ctx, s, n, ids) },
			func() error { return s.Named(second(now)).PowerCut(ctx) },
			func() error { return s.AwaitRestart(ctx, ids, s.Named(second(now))) },
			func() error { return s.AwaitBack(ctx, n) },
			func() error { return s.NothingBroken(ctx) },
		)
	}
}

// hostReturnsBetween switches the host on while one virtual machine moves, and another one waits for it.
func hostReturnsBetween(ctx context.Context, s *cloud.Estate) error {
	n, ids, err := s.Victim(ctx, "COPY = 8s", "PCI = yes")
	return harness.InTurn(
		func() error { return err },
		func() error { return n.PowerCut(ctx) },
		func() error { return awaitMoving(ctx, s, n, ids) },
		func() error { return s.AwaitBack(ctx, n) },
		func() error { return s.AwaitRestart(ctx, ids, nil) },
		func() error { return errors.Join(s.StartedOnce(ids[:1], n), s.ExpectStarts(ids[1], n.Name, n.Name)) },
	)
}

func twoHostsDie(ctx context.Context, s *cloud.Estate) error {
	nodes, err := s.Bystanders(ctx)
	if err != nil {
		return err
	}
	for _, n := range nodes[:2] {
		if _, err := s.Create(ctx, n, ""); err != nil {
			return err
		}
	}
	s.ExpectLoss(s.All)
	return harness.InTurn(
		func() error { return errors.Join(nodes[0].PowerCut(ctx), nodes[1].PowerCut(ctx)) },
		func() error {
			return errors.Join(s.AwaitVMs(ctx, s.All, nodes[0]), s.AwaitRestart(ctx, s.All, nodes[1]))
		},
		func() error {
			return errors.Join(s.StartedOnce(s.All[:1], nodes[0]), s.StartedOnce(s.All[1:], nodes[1]))
		},
	)
}

// finalizationRenewsGuard removes the guard's program from a host. The finalization names the host while it can't log in there,
// and otherwise installs the program again.
func finalizationRenewsGuard(ctx context.Context, s *cloud.Estate, host *lab.Node) error {
	finalize := func(port int, want string) error {
		config := fmt.Sprintf("StrictHostKeyChecking accept-new\nHostName %s\nPort %d\n", host.Address(0), port)
		if _, err := s.Node(1).ExecInput(ctx, config, "sh", "-c", "cat >/root/.ssh/config"); err != nil {
			return err
		}
		return s.Says(ctx, s.Node(1), []string{"upgrade", "finalize", "--yes"}, "Renewing keepone's programs in "+harness.Service, want)
	}
	if _, err := host.Exec(ctx, "rm", "/usr/local/lib/keepone/keepone-guard"); err != nil {
		return err
	}
	const closedPort, sshPort = 23, 22
	return errors.Join(finalize(closedPort, "Not all hosts have the new programs: root@"), finalize(sshPort, "Done: "+cloud.KvmHost+" runs keepone-guard"))
}

// hostWithGuard: neither OpenNebula's monitoring nor the end of the guard alone gets the host powered off.
func hostWithGuard(ctx context.Context, s *cloud.Estate) error {
	n := s.Lab.Nodes()[len(s.Nodes())]
	ids, err := s.Create(ctx, n, "")
	return harness.InTurn(
		func() error { return err },
		func() error { return s.AddGuard(ctx, n, func() error { return finalizationRenewsGuard(ctx, s, n) }) },
		func() error { return s.AwaitOutput(ctx, "status", "Hosts with keepone-guard: 1 of 1 send heartbeats") },
		func() error { return n.Stop(ctx, lab.HostGuard) },
		func() error { return s.AwaitOutput(ctx, "status", "it has announced a shutdown") },
		func() error { return n.Start(ctx, lab.HostGuard) },
		func() error { return s.AwaitOutput(ctx, "status", "Hosts with keepone-guard: 1 of 1 send heartbeats") },
		func() error { return n.Halt(ctx, lab.HostGuard) },
		func() error { return s.AwaitOutput(ctx, "status", "the front-end can log in there") },
		func() error { return n.Start(ctx, lab.HostGuard) },
		func() error { return s.AwaitOutput(ctx, "status", "Hosts with keepone-guard: 1 of 1 send heartbeats") },
		func() error { return harness.Pass(ctx, 6*time.Second) }, // keepone repeats a refusal for 5 s
		func() error { return s.FailMonitoring(ctx, n) },
		func() error { return untouched(s, n, ids) },
		func() error { s.ExpectLoss(ids); return n.PowerCut(ctx) },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		// keepone enables the host only when its logins work again.
		func() error { return errors.Join(n.PowerOn(ctx), n.Start(ctx, lab.Hypervisor), s.AwaitBack(ctx, n)) },
		func() error { return s.StartedOnce(ids, n) },
	)
}
