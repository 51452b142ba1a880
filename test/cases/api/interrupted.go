package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	// foundWithin runs from OpenNebula's first response, and finishedWithin from the power cut.
	foundWithin    = 30 * time.Second
	finishedWithin = 2 * time.Minute
)

// interruption has one VM for each kind of operation. They run on two hosts, and the third node is the holder.
type interruption struct {
	*cloud.Estate
	holder *lab.Node
	hosts  []*lab.Node
	vms    map[string]int
	job    int
	rounds int
}

// interruptedOperations cuts the holder's power while an operation of each kind is about to make its change on a host. The
// scripts there finish their work in the first round, and die in the second one.
func interruptedOperations(ctx context.Context, s *cloud.Estate) (err error) {
	in := interruption{Estate: s, vms: map[string]int{}}
	if in.holder, _, err = s.Holder(ctx, s.AnyUp()); err != nil {
		return err
	}
	in.hosts = s.Others(in.holder)
	names := []string{"starts", "stops", "migrates", "moves", "gets-disk", "gets-nic", "snapshot", "backup", "next-backup"}
	var templates []string
	for _, name := range names {
		templates = append(templates, "NAME = "+name)
	}
	ids, err := s.Create(ctx, in.hosts[0], templates...)
	if err != nil {
		return err
	}
	for i, name := range names {
		in.vms[name] = ids[i]
	}
	if in.job, err = s.AddBackupJob(ctx, in.hosts[1], []int{in.vms["backup"], in.vms["next-backup"]}); err != nil {
		return err
	}
	return harness.InTurn(
		func() error { return in.awaitLateReports(ctx, 15*time.Second) },
		func() error { return in.round(ctx, s.ContinueOperations) },
		func() error { return s.AwaitBack(ctx, in.holder) },
		func() error {
			return s.Says(ctx, in.holder, []string{"switchover", harness.Service, "--to", in.holder.Name, "--yes"})
		},
		func() error { return in.round(ctx, s.AbortOperations) },
	)
}

// awaitLateReports lets the reports about a VM's last operation arrive. OpenNebula 6 takes a late one for the result of the VM's next
// start: that of the driver after a deployment, and that of the monitoring agent after a power-off. Its API does not show them.
func (in *interruption) awaitLateReports(ctx context.Context, delay time.Duration) error {
	isOld, err := isBeforeVersion7(ctx, in.Estate)
	if !isOld || err != nil {
		return err
	}
	return harness.Pass(ctx, delay)
}

func (in *interruption) round(ctx context.Context, release func() error) error {
	in.rounds++
	var cut time.Time
	return harness.InTurn(
		func() error { return in.prepare(ctx) },
		in.HoldOperations,
		func() error { return in.begin(ctx) },
		func() error { cut = time.Now(); return in.holder.PowerCut(ctx) },
		func() error { return in.awaitFound(ctx) },
		release,
		func() error { return in.awaitFinished(ctx, cut) },
		func() error { return errors.Join(in.NothingBroken(ctx), in.expectDevices(ctx)) },
	)
}

// prepare powers off the VM that is to start, and starts the one that is to stop.
func (in *interruption) prepare(ctx context.Context) error {
	_ = in.Act(ctx, in.vms["stops"], "resume") // it may be running
	awaitOff := func() error {
		return in.AwaitState(ctx, in.vms["starts"], "off", func(g cloud.VM) bool { return g.State == cloud.VMPoweroff })
	}
	return harness.InTurn(
		func() error { return in.Act(ctx, in.vms["starts"], "poweroff-hard") },
		awaitOff,
		func() error { return in.awaitLateReports(ctx, 30*time.Second) },
		awaitOff,
		func() error { return in.AwaitVMs(ctx, []int{in.vms["stops"]}, nil) },
	)
}

// begin starts the operations, and waits until each one is held on its host.
func (in *interruption) begin(ctx context.Context) error {
	onFirst, err := in.VMsOn(ctx, in.hosts[0])
	if err != nil {
		return err
	}
	migrate := func(name string, isLive bool) error {
		if slices.Contains(onFirst, in.vms[name]) {
			return in.Migrate(ctx, in.vms[name], in.hosts[1], isLive)
		}
		return in.Migrate(ctx, in.vms[name], in.hosts[0], isLive)
	}
	deployed, err := in.Deploy(ctx, strconv.Itoa(in.HostID(in.hosts[1])), fmt.Sprint("NAME = deployed-", in.rounds))
	in.All = append(in.All, deployed)
	_, notRun := in.Oned(ctx, "one.backupjob.backup", in.job)
	err = errors.Join(err, notRun,
		in.Act(ctx, in.vms["starts"], "resume"), in.Act(ctx, in.vms["stops"], "poweroff"),
		migrate("migrates", true), migrate("moves", false),
		in.AttachDisk(ctx, in.vms["gets-disk"]), in.AttachNIC(ctx, in.vms["gets-nic"]), in.SnapshotDisk(ctx, in.vms["snapshot"]),
	)
	operations := 9
	if in.HasRealFrontend() { // the stand-in has no OneFlow
		operations++
		err = errors.Join(err, in.deployService(ctx))
	}
	if err != nil {
		return err
	}
	return harness.Await(ctx, cloud.BootLimit, "every operation on its host", func() error {
		vms, err := in.VMs(ctx)
		busy, held := slices.DeleteFunc(vms, isIdle), in.HeldOperations()
		if err == nil && min(len(held), len(busy)) < operations {
			err = fmt.Errorf("expected %d, but these are held: %q, and these VMs are busy: %+v", operations, held, busy)
		}
		return errors.Join(err, harness.Pass(ctx, time.Second/2))
	})
}

// isIdle reports whether no driver has an operation for the VM.
func isIdle(g cloud.VM) bool { return g.State != cloud.VMActive || g.Runs() }

// awaitFound waits until keepone lists each VM that has an operation.
func (in *interruption) awaitFound(ctx context.Context) error {
	responded, err := lab.AwaitAnswer(ctx, in.Address, harness.Session, time.Minute)
	if err != nil {
		return err
	}
	vms, err := in.VMs(ctx)
	if err != nil {
		return err
	}
	err = harness.Await(ctx, foundWithin, "a finding for each operation", func() error {
		out, _ := in.Keepone(ctx, in.AnyUp(), "opennebula", "reconcile", harness.Service) // with a finding the exit code is 1
		for _, g := range vms {
			if !isIdle(g) && !strings.Contains(out, "VM "+g.Name+" ") {
				return fmt.Errorf("%+v has none", g)
			}
		}
		return nil
	})
	in.Printf("round %d: each operation is found %.1f s after OpenNebula's first response", in.rounds, time.Since(responded).Seconds())
	return err
}

// awaitFinished waits until every VM is usable, the job has backed up its VMs, and the services run.
func (in *interruption) awaitFinished(ctx context.Context, cut time.Time) error {
	err := harness.Await(ctx, finishedWithin-time.Since(cut), "the end of every operation", func() error {
		var pool struct {
			Waiting   []int `xml:"BACKUPJOB>OUTDATED_VMS>ID"`
			BackingUp []int `xml:"BACKUPJOB>BACKING_UP_VMS>ID"`
			Failed    []int `xml:"BACKUPJOB>ERROR_VMS>ID"`
		}
		vms, err := in.VMs(ctx)
		if err := errors.Join(err, in.Read(ctx, &pool, "one.backupjobpool.info", -2, -1, -1), harness.Pass(ctx, time.Second)); err != nil {
			return err
		}
		stuck := slices.DeleteFunc(vms, cloud.VM.IsUsable)
		if len(stuck)+len(pool.Waiting)+len(pool.BackingUp)+len(pool.Failed) > 0 {
			return fmt.Errorf("the job has %+v, and these VMs are not usable: %+v", pool, stuck)
		}
		return in.expectServicesRun(ctx)
	})
	if err == nil {
		in.Printf("round %d: everything is usable %.1f s after the power cut", in.rounds, time.Since(cut).Seconds())
	}
	for _, command := range []string{"opennebula reconcile " + harness.Service, "history --all", "status --all"} {
		_, _ = in.Keepone(ctx, in.AnyUp(), strings.Fields(command)...) // for the log
	}
	return err
}

// expectDevices checks that OpenNebula lists exactly the devices that were plugged into the VMs.
func (in *interruption) expectDevices(ctx context.Context) error {
	for _, id := range []int{in.vms["gets-disk"], in.vms["gets-nic"]} {
		var vm struct {
			Disks []string `xml:"TEMPLATE>DISK>TARGET"`
			NICs  []string `xml:"TEMPLATE>NIC>MAC"`
		}
		domain, err := in.hosts[0].Exec(ctx, "virsh", "--connect", "qemu:///system", "dumpxml", fmt.Sprint("one-", id))
		if err := errors.Join(err, in.Read(ctx, &vm, "one.vm.info", id)); err != nil {
			return err
		}
		if len(vm.Disks) != strings.Count(domain, "device='disk'") || len(vm.NICs) != strings.Count(domain, "<mac address") {
			return fmt.Errorf("OpenNebula lists %+v for virtual machine %d, but libvirt has:\n%s", vm, id, domain)
		}
	}
	return nil
}
