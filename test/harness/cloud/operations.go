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

// This file contains what users do with their VMs. Each function returns when OpenNebula has accepted the call.

// VMPoweroff is the state of a VM that is off, and stays on its host.
const VMPoweroff = 8

// Runs reports whether the VM runs, and has no operation.
func (g VM) Runs() bool { return g.State == VMActive && g.LCM == VMRunning }

// IsUsable reports whether the VM's owner can begin an operation.
func (g VM) IsUsable() bool { return g.Runs() || g.State == VMPoweroff }

func (o *Cloud) call(ctx context.Context, method string, args ...any) error {
	_, err := o.Oned(ctx, method, args...)
	return err
}

// Act sends an action such as "poweroff".
func (o *Cloud) Act(ctx context.Context, id int, action string) error {
	return o.call(ctx, "one.vm.action", action, id)
}

// Migrate moves a VM within its datastore.
func (o *Cloud) Migrate(ctx context.Context, id int, to *lab.Node, isLive bool) error {
	const enforce, sameDatastore, bySaving = false, -1, 0
	return o.call(ctx, "one.vm.migrate", id, o.HostID(to), isLive, enforce, sameDatastore, bySaving)
}

// AttachDisk adds an empty disk.
func (o *Cloud) AttachDisk(ctx context.Context, id int) error {
	return o.call(ctx, "one.vm.attach", id, "DISK = [ TYPE = fs, SIZE = 1, FORMAT = raw, DEV_PREFIX = vd ]")
}

// AttachNIC adds a network interface.
func (o *Cloud) AttachNIC(ctx context.Context, id int) error {
	return o.call(ctx, "one.vm.attachnic", id, o.NIC())
}

// SnapshotDisk takes a snapshot of the first disk.
func (o *Cloud) SnapshotDisk(ctx context.Context, id int) error {
	return o.call(ctx, "one.vm.disksnapshotcreate", id, 0, "lab")
}

// AddBackupJob creates a job that copies some VMs to a node. The stand-in needs no datastore for that.
func (o *Cloud) AddBackupJob(ctx context.Context, to *lab.Node, vms []int) (id int, err error) {
	datastore := 0
	if o.HasRealFrontend() {
		const defaultCluster = 0
		datastore, err = o.Allocate(ctx, "datastore",
			"NAME = lab-backups\nTYPE = BACKUP_DS\nDS_MAD = rsync\nTM_MAD = -\nRSYNC_USER = oneadmin\nRSYNC_HOST = "+to.Name, defaultCluster)
		if err != nil {
			return 0, err
		}
	}
	list := strings.ReplaceAll(strings.Trim(fmt.Sprint(vms), "[]"), " ", ",")
	return o.Allocate(ctx, "backupjob", fmt.Sprintf("NAME = nightly\nBACKUP_VMS = %q\nDATASTORE_ID = %d\nKEEP_LAST = 2", list, datastore))
}

// AwaitState waits until a VM meets a condition.
func (o *Cloud) AwaitState(ctx context.Context, id int, what string, meets func(VM) bool) error {
	return harness.Await(ctx, BootLimit, fmt.Sprintf("virtual machine %d %s", id, what), func() error {
		all, err := o.VMs(ctx)
		at := slices.IndexFunc(all, func(g VM) bool { return g.ID == id })
		if at < 0 {
			return errors.Join(err, errors.New("OpenNebula does not list it"))
		}
		if !meets(all[at]) {
			return fmt.Errorf("it is %+v", all[at])
		}
		return nil
	})
}

// AwaitRunsOn waits until a VM runs on a node, and OpenNebula lists it so. Right after it has accepted a migration, OpenNebula lists
// the VM as running on the target.
func (o *Cloud) AwaitRunsOn(ctx context.Context, id int, n *lab.Node) error {
	err := harness.Await(ctx, BootLimit, fmt.Sprintf("a process of virtual machine %d on %s", id, n.Name), func() error {
		starts, err := o.VMStarts(id)
		if err == nil && starts[len(starts)-1] != n.Name {
			err = fmt.Errorf("it was started on %v", starts)
		}
		return err
	})
	if err != nil {
		return err
	}
	return o.AwaitState(ctx, id, "running on "+n.Name, func(g VM) bool { return g.Runs() && g.Host == n.Name })
}

// AwaitUsableOrNamed waits until the status names each VM that is not usable, and returns those.
func (s *Estate) AwaitUsableOrNamed(ctx context.Context, bound time.Duration) (named []VM, err error) {
	err = harness.Await(ctx, bound, "every VM usable, or named in the status", func() error {
		all, err := s.VMs(ctx)
		named = slices.DeleteFunc(all, VM.IsUsable)
		if err != nil || len(named) == 0 {
			return err
		}
		out, _ := s.AnyUp(s.Away...).Exec(ctx, s.Program(), "status", "--all") // with a problem the exit code is 1
		words := strings.Fields(strings.NewReplacer(",", " ", ":", " ", ".", " ").Replace(out))
		for _, g := range named {
			if !slices.Contains(words, g.Name) {
				return errors.Join(fmt.Errorf("%+v is not in:\n%s", g, out), harness.Pass(ctx, time.Second))
			}
		}
		return nil
	})
	return named, err
}
