package cloud

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// dayEstate implements DaySite for keepone.
type dayEstate struct {
	*Estate
	vms map[*lab.Node]dayVM // that have to survive
}

type dayVM struct {
	id      int
	process string
}

// DayRecovery is how long Ceph and the front-end may need to respond again.
const DayRecovery = 3 * time.Minute

// VMProcess identifies the qemu of a VM on a node. It returns "" if there is none.
func VMProcess(ctx context.Context, n *lab.Node, id int) string {
	return identifyProcess(ctx, n, fmt.Sprintf("^[^ ]*qemu.* guest=one-%d,", id))
}

// Endure runs a disturbance while a client writes to the front-end, and returns its harm. Lost records are an error, and so
// is a VM that survives and does not write any more.
func (s *Estate) Endure(ctx context.Context, d Disturbance) (Harm, error) {
	site, err := s.withVMOnEachNode(ctx)
	if err != nil {
		return Harm{}, err
	}
	bystanders, err := s.Bystanders(ctx)
	if err != nil {
		return Harm{}, err
	}
	holder, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return Harm{}, err
	}
	client := s.PatientClient(ctx, s.Address)
	defer client.Stop()
	acknowledged := func() error {
		_, err := client.AwaitAck(ctx, time.Now(), DayRecovery)
		return err
	}
	began := time.Now()
	h, err := HarmOf(ctx, s.Nodes(), holder, func() error {
		return harness.InTurn(
			acknowledged,
			func() error { return d.Run(ctx, site, bystanders[0]) },
			acknowledged,
			func() error { return harness.Pass(ctx, Aftermath) },
			func() error { return errors.Join(s.AwaitOnline(ctx, DayRecovery), s.AwaitRunning(ctx, DayRecovery)) },
		)
	})
	client.Stop()
	for n, vm := range site.vms {
		if VMProcess(ctx, n, vm.id) != vm.process {
			h.VMs++
			continue
		}
		err = errors.Join(err, s.KeepsWriting(ctx, vm.id))
	}
	s.Printf("%s: %s, longest pause of the front-end %.0f s", d.Name, h, client.GapAround(began).Length().Seconds())
	verdict, errVerify := client.Verify(ctx)
	return h, errors.Join(err, errVerify, harness.NothingLost(verdict), s.NothingBroken(ctx))
}

// OnlyOnAShare is the template of a VM whose only disk is a file on the shared datastore.
const OnlyOnAShare = "LAB_NFS = yes\nLAB_DISKS = 0\n"

// MountSharedDatastore gives the nodes the folder with the disk files of VMs under OpenNebula's path.
func MountSharedDatastore(ctx context.Context, nodes []*lab.Node) error {
	const mount = "mkdir -p %[1]s/guests/%[2]d /var/lib/one/datastores/%[2]d && mount --bind %[1]s/guests/%[2]d /var/lib/one/datastores/%[2]d"
	return harness.Each(nodes, func(n *lab.Node) error {
		_, err := harness.Sh(ctx, n, fmt.Sprintf(mount, lab.SharedFolder, standInDatastore))
		return err
	})
}

// WithVMsOnAShare returns a case that first gives each node a VM without a disk on Ceph. Its disk is a file that all nodes see.
func WithVMsOnAShare(run func(context.Context, *Estate) error) func(context.Context, *Estate) error {
	return func(ctx context.Context, s *Estate) error {
		if err := MountSharedDatastore(ctx, s.Nodes()); err != nil {
			return err
		}
		for _, n := range s.Nodes() {
			if _, err := s.Create(ctx, n, OnlyOnAShare); err != nil {
				return err
			}
		}
		return run(ctx, s)
	}
}

// withVMOnEachNode starts a VM on each node that has none, and waits until keepone could fence every node.
func (s *Estate) withVMOnEachNode(ctx context.Context) (dayEstate, error) {
	site := dayEstate{s, map[*lab.Node]dayVM{}}
	find := func(n *lab.Node) bool {
		for _, id := range s.All {
			if process := VMProcess(ctx, n, id); process != "" {
				site.vms[n] = dayVM{id, process}
				return true
			}
		}
		return false
	}
	for _, n := range s.Nodes() {
		if find(n) {
			continue
		}
		if _, err := s.Create(ctx, n, ""); err != nil || !find(n) {
			return site, errors.Join(fmt.Errorf("%s runs no VM", n.Name), err)
		}
	}
	return site, errors.Join(s.AwaitAddressesKnown(ctx), s.AwaitSettled(ctx), s.AwaitCephAtRest(ctx))
}

// ShutDown stops the programs in the order of their units. The guest takes a while, and sshd has stopped by then.
func (s dayEstate) ShutDown(ctx context.Context, n *lab.Node) error {
	const vmShutdownTime = 30 * time.Second
	vm := s.vms[n]
	return harness.InTurn(
		func() error { return n.StopPacemaker(ctx) },
		func() error { _, err := s.Keepone(ctx, n, "service", "stop", "--shutdown", "--yes"); return err },
		func() error { return errors.Join(n.Stop(ctx, lab.Daemon), n.BlockTraffic(ctx, lab.HostTraffic)) },
		func() error { return harness.Pass(ctx, vmShutdownTime) },
		func() error { return s.KeepsWriting(ctx, vm.id) },
		func() error {
			if VMProcess(ctx, n, vm.id) == vm.process {
				delete(s.vms, n)
			}
			_, err := n.Exec(ctx, "virsh", "--connect", "qemu:///system", "destroy", fmt.Sprint("one-", vm.id)) // it ignores ACPI
			return err
		},
		func() error { return n.Stop(ctx, lab.Guard) },
	)
}
