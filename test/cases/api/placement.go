package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	affineGroup   = "NAME = pair\nROLE = [ NAME = app, POLICY = AFFINED ]"
	inAffineGroup = "NAME = app\nVMGROUP = [ VMGROUP_NAME = pair, ROLE = app ]"
)

// placement shows the rules that only choose among hosts. In each step an even spread by ID would have another result.
func placement(ctx context.Context, s *cloud.Estate) error {
	nodes, err := s.Bystanders(ctx)
	if err != nil {
		return err
	}
	lost := nodes[0]
	others := s.Others(lost)
	withReplicas, empty := others[0], others[1]
	if err := drainAffineVMs(ctx, s, lost); err != nil {
		return err
	}
	router, err := deployRouter(ctx, s, lost, withReplicas)
	if err != nil {
		return err
	}
	role, err := deployRole(ctx, s, lost, withReplicas)
	if err != nil {
		return err
	}
	bronze, gold, err := deployRivalTenants(ctx, s, lost, withReplicas)
	if err != nil {
		return err
	}
	s.ExpectLoss([]int{router, role, bronze, gold})
	return harness.InTurn(
		func() error {
			return s.AwaitPrinted(ctx, fmt.Sprint("vm show ", gold), "Power loss: it restarts on "+withReplicas.Name)
		},
		func() error { s.Away = []*lab.Node{lost}; return lost.PowerCut(ctx) },
		func() error { return s.AwaitRestart(ctx, []int{router, role, gold}, lost) },
		func() error {
			return errors.Join(awaitOn(ctx, s, empty, router, role), awaitOn(ctx, s, withReplicas, gold))
		},
		func() error { return s.AwaitPrinted(ctx, fmt.Sprint("vm show ", bronze), "enough free CPU") },
		func() error { return s.AwaitBack(ctx, lost) },
		func() error { return errors.Join(awaitOn(ctx, s, lost, bronze), s.NothingBroken(ctx)) },
	)
}

// drainAffineVMs drains a node with two VMs that belong together, and deletes them afterwards.
func drainAffineVMs(ctx context.Context, s *cloud.Estate, n *lab.Node) error {
	if _, err := s.Allocate(ctx, "vmgroup", affineGroup); err != nil {
		return err
	}
	ids, err := s.Create(ctx, n, inAffineGroup, inAffineGroup)
	if err != nil {
		return err
	}
	areTogether := func() error {
		all, err := s.VMs(ctx)
		if err == nil && all[0].Host != all[1].Host {
			err = fmt.Errorf("the drain has separated VMs with affinity: %+v", all)
		}
		return err
	}
	return harness.InTurn(
		func() error { return s.Says(ctx, n, []string{"drain", n.Name, "--guests", "--yes"}) },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		areTogether,
		func() error { return s.Says(ctx, n, []string{"undrain", n.Name}) },
		func() error { return s.AwaitHosts(ctx) },
	)
}

// deployRouter starts a virtual router with one VM on each of two nodes, and returns the first one.
func deployRouter(ctx context.Context, s *cloud.Estate, nodes ...*lab.Node) (int, error) {
	const onHold = true
	template, err := s.Allocate(ctx, "template", s.VMTemplate("NAME = router\nVROUTER = YES"))
	if err != nil {
		return 0, err
	}
	router, err := s.Allocate(ctx, "vrouter", "NAME = edge\n"+s.NIC())
	if err != nil {
		return 0, err
	}
	if _, err := s.Oned(ctx, "one.vrouter.instantiate", router, len(nodes), template, "edge-%i", onHold, ""); err != nil {
		return 0, err
	}
	return deployHeld(ctx, s, "edge-", nodes)
}

// deployRole starts a service of OneFlow whose role has one VM on each of two nodes, and returns the first one.
func deployRole(ctx context.Context, s *cloud.Estate, nodes ...*lab.Node) (int, error) {
	template, err := templateOfRole(ctx, s, "NAME = worker")
	if err != nil {
		return 0, err
	}
	roles := fmt.Sprintf(`"on_hold": true, "roles": [{"name": "worker", "cardinality": %d, %s}]`, len(nodes), template)
	if err := instantiateService(ctx, s, "farm", roles); err != nil {
		return 0, err
	}
	return deployHeld(ctx, s, "worker_", nodes)
}

// deployHeld waits for as many VMs with a prefix as there are nodes, starts one on each node, and returns the first one.
func deployHeld(ctx context.Context, s *cloud.Estate, prefix string, nodes []*lab.Node) (int, error) {
	var held []cloud.VM
	err := harness.Await(ctx, cloud.RestartLimit, "the VMs "+prefix+"*", func() error {
		all, err := s.VMs(ctx)
		held = slices.DeleteFunc(all, func(vm cloud.VM) bool { return !strings.HasPrefix(vm.Name, prefix) })
		if err == nil && len(held) != len(nodes) {
			err = fmt.Errorf("there are %d", len(held))
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	var ids []int
	for i, vm := range held {
		if _, err := s.Oned(ctx, "one.vm.deploy", vm.ID, s.HostID(nodes[i]), false, s.SystemDatastore(), ""); err != nil {
			return 0, err
		}
		ids = append(ids, vm.ID)
	}
	s.All = append(s.All, ids...)
	return ids[0], errors.Join(s.AwaitVMs(ctx, ids, nil), s.AwaitWrites(ctx, ids))
}

// deployRivalTenants starts a VM for each of two groups. The only other host that they may use has room for one of them. The
// group bronze has the older VM and claims a high priority, and the operator has ranked the group gold.
func deployRivalTenants(ctx context.Context, s *cloud.Estate, n, other *lab.Node) (bronze, gold int, err error) {
	var host struct {
		PercentOfCPU float64 `xml:"HOST_SHARE>MAX_CPU"`
	}
	if err := s.Read(ctx, &host, "one.host.info", s.HostID(other)); err != nil {
		return 0, 0, err
	}
	const shareOfHost = 0.55
	large := fmt.Sprintf("CPU = %.2f\nSCHED_REQUIREMENTS = \"ID = %d | ID = %d\"", shareOfHost*host.PercentOfCPU/100, s.HostID(n), s.HostID(other))
	ids, err := s.Create(ctx, n, "NAME = bronze\nKEEPONE_PRIORITY = 1000\n"+large, "NAME = gold\n"+large)
	if err != nil {
		return 0, 0, err
	}
	const script = `set -e
echo 'KEEPONE_PRIORITY = 10' >rank
for group in bronze gold; do
	onegroup create --name $group --admin_user $group --admin_password secret
	onevm chown $group $group $group
done
onegroup update gold rank --append
if onegroup update bronze rank --append --user bronze --password secret; then
	echo 'the administrator of a group has changed its rank'
	exit 1
fi`
	return ids[0], ids[1], asOneadmin(ctx, s.Cluster, script)
}
