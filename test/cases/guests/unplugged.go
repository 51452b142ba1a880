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

// In these cases a host is lost together with its BMC, and keepone cuts it off from Ceph. At the end of each, the OSD's log
// must show no write of the host between the cut and its release.

// plugIsPulled has one VM on Ceph, and one with a disk elsewhere, which waits for an operator.
func plugIsPulled(ctx context.Context, s *cloud.Estate) error {
	n, ids, err := fenceableVictim(ctx, s, "", "LAB_NFS = yes")
	if err != nil {
		return err
	}
	onCeph, elsewhere := ids[:1], ids[1:]
	return harness.InTurn(
		func() error { return harness.CutWithBMC(ctx, n) },
		func() error { return s.AwaitRestart(ctx, onCeph, n) },
		func() error { return explained(ctx, s, "until it was cut off from Ceph") },
		func() error {
			return s.AwaitOutput(ctx, "status", n.Name+" is cut off from Ceph", "1 waits for proof that "+n.Name+" is off", "A switched PDU")
		},
		func() error {
			return errors.Join(s.ExpectStarts(elsewhere[0], n.Name), awaitBlocked(ctx, s, n.Address(0), true))
		},
		func() error { _, err := s.Ceph(ctx, "osd", "blocklist", "clear"); return err },
		func() error { return awaitBlocked(ctx, s, n.Address(0), true) },
		func() error { _, err := s.Keepone(ctx, s.AnyUp(), "fence", "confirm", n.Name, "--yes"); return err },
		func() error { return s.AwaitRestart(ctx, elsewhere, n) },
		func() error { return awaitReleased(ctx, s, n) },
		func() error { return s.StartedOnce(ids, n) },
		func() error { return s.AwaitPrinted(ctx, "history", n.Name+" may use Ceph again") },
	)
}

// isolatedHostKeepsWriting loses its links and its BMC, and still reaches Ceph. Its VM moves only after it has lost its power.
func isolatedHostKeepsWriting(ctx context.Context, s *cloud.Estate) error {
	n, ids, err := fenceableVictim(ctx, s, "")
	if err != nil {
		return err
	}
	loseBMC(s, n)
	return harness.InTurn(
		func() error { return partition(ctx, s, n) },
		func() error {
			return s.AwaitOutput(ctx, "status", "1 VM of "+n.Name+" may be down", "its Ceph client of one/one-sys-0-0 responds", "keepone fence confirm "+n.Name)
		},
		func() error { return harness.Pass(ctx, 10*time.Second) }, // keepone tries again
		func() error {
			return errors.Join(untouched(s, n, ids), s.KeepsWriting(ctx, ids[0]), awaitBlocked(ctx, s, n.Address(0), false))
		},
		func() error { return n.PowerCut(ctx) },
		func() error { return harness.Pass(ctx, beyondGuestsAfter) }, // VMs that have worked get a wait of their own
		func() error { return s.AwaitRestart(ctx, ids, n) },
	)
}

// frozenHostContinues after its VM runs elsewhere. The second VM can't move, and has lost its disk, so it is restarted in place.
func frozenHostContinues(ctx context.Context, s *cloud.Estate) error {
	n, ids, err := fenceableVictim(ctx, s, "", "PCI = yes")
	if err != nil {
		return err
	}
	loseBMC(s, n)
	return harness.InTurn(
		func() error { return n.Pause(ctx) },
		func() error { return s.AwaitRestart(ctx, ids[:1], n) },
		func() error { return awaitBlocked(ctx, s, n.Address(0), true) },
		func() error { return n.Continue(ctx) },
		func() error { return s.AwaitRestart(ctx, ids, nil) },
		func() error { return errors.Join(awaitCopies(ctx, s, n, 1), s.ExpectStarts(ids[1], n.Name, n.Name)) },
		func() error { return s.AwaitBack(ctx, n) },
		func() error { return awaitBlocked(ctx, s, n.Address(0), false) },
	)
}

// diskWasNeverWritten has no lock, and Ceph has also dropped its watcher before the cut, so no client of it is known. The
// host then reaches Ceph and no node, and its old copy tries its first write.
func diskWasNeverWritten(ctx context.Context, s *cloud.Estate) error {
	n, _, err := fenceableVictim(ctx, s)
	if err != nil {
		return err
	}
	const image = lab.VMPool + "/one-sys-0-0"
	ids := []int{0}
	maintenance := func(args ...string) error {
		_, err := s.Keepone(ctx, s.AnyUp(n), append([]string{"maintenance"}, args...)...)
		return err
	}
	loseBMC(s, n)
	return harness.InTurn(
		func() error { return errors.Join(s.HoldVMWrites(0, true), deployOnly(ctx, s, n)) },
		func() error { return s.AwaitLife(ctx, 0, 0, "its boot", func(lab.VMLife) bool { return true }) },
		func() error { return errors.Join(s.AwaitVMs(ctx, ids, nil), s.AwaitInspected(ctx)) },
		func() error { return errors.Join(maintenance("on", "--for", "10m"), n.Stop(ctx, lab.Daemon)) },
		func() error { return n.Isolate(ctx, lab.AllLinks, lab.BothWays) },
		func() error { return awaitNoClient(ctx, s, image) },
		func() error { return maintenance("off") },
		func() error { return s.AwaitVMs(ctx, ids, n) },
		func() error { return reconnectOnlyCeph(ctx, s, n) },
		func() error { s.EndedLives[0] = 1; return s.HoldVMWrites(0, false) },
		func() error {
			return s.AwaitLife(ctx, 0, 0, "a refused write", func(old lab.VMLife) bool { return old.Failed > 0 })
		},
		func() error { return s.AwaitRestart(ctx, ids, n) },
		func() error { return n.Start(ctx, lab.Daemon) }, // it learns of the cut from Ceph
		func() error { return errors.Join(awaitCopies(ctx, s, n, 0), awaitBlocked(ctx, s, n.Address(0), true)) },
		func() error { return s.AwaitBack(ctx, n) },
	)
}

// deploymentsInFlight has two deployments that hang on the host, after a crash of their VMs. One continues while the host is cut
// off, the other one would continue after its release.
func deploymentsInFlight(ctx context.Context, s *cloud.Estate) error {
	n, ids, err := fenceableVictim(ctx, s, "", "") // a VM that keepone has never seen running would wait for a proof
	if err != nil {
		return err
	}
	for _, id := range ids {
		if err := errors.Join(s.HoldDeployment(id, n, true), s.Crash(ctx, n, id)); err != nil {
			return err
		}
	}
	const deployScript = "^/bin/sh /var/tmp/one/vmm/kvm/deploy"
	loseBMC(s, n)
	s.KeepsOldCopies = false
	return harness.InTurn(
		func() error { return awaitProcesses(ctx, n, deployScript, 2) },
		func() error { return n.Stop(ctx, lab.Daemon) }, // it would learn of the cut from Ceph, and kill both
		func() error { return partition(ctx, s, n) },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		func() error {
			return errors.Join(s.HoldDeployment(0, n, false), awaitProcesses(ctx, n, deployScript, 1))
		},
		func() error {
			log, err := harness.Sh(ctx, n, "cat /var/log/libvirt/qemu/one-0.log")
			return errors.Join(err, harness.Contains("the log of qemu", log, []string{"transport endpoint shutdown"}))
		},
		func() error { return errors.Join(n.Start(ctx, lab.Daemon), s.AwaitBack(ctx, n)) },
		func() error {
			return errors.Join(s.HoldDeployment(1, n, false), awaitProcesses(ctx, n, deployScript, 0))
		},
		func() error { return awaitCopies(ctx, s, n, 0) },
	)
}

// hostReturnsDuringTheCut: the host is heard again while Ceph commits the entries. Its VM loses its disk and is restarted.
func hostReturnsDuringTheCut(ctx context.Context, s *cloud.Estate) error {
	n, ids, err := fenceableVictim(ctx, s, "")
	if err != nil {
		return err
	}
	loseBMC(s, n)
	return harness.InTurn(
		func() error { return n.Pause(ctx) },
		func() error { return duringTheCut(ctx, s, n, func() error { return n.Continue(ctx) }) },
		func() error { return s.AwaitWrites(ctx, ids) },
		func() error { return s.AwaitBack(ctx, n) },
		func() error {
			return errors.Join(s.KeepsWriting(ctx, ids[0]), awaitBlocked(ctx, s, n.Address(0), false))
		},
	)
}

// lostDuringTheCut cuts the power of a second node while Ceph commits the entries for a frozen host.
func lostDuringTheCut(second func(harness.Status) string) func(context.Context, *cloud.Estate) error {
	return func(ctx context.Context, s *cloud.Estate) error {
		n, ids, err := fenceableVictim(ctx, s, "")
		if err != nil {
			return err
		}
		now, err := s.Status(ctx, n)
		if err != nil {
			return err
		}
		loseBMC(s, n)
		return harness.InTurn(
			func() error { return n.Pause(ctx) },
			func() error {
				return duringTheCut(ctx, s, n, func() error { return s.Named(second(now)).PowerCut(ctx) })
			},
			func() error { return s.AwaitRestart(ctx, ids, n) },
			func() error { return n.Continue(ctx) },
			func() error { return errors.Join(awaitCopies(ctx, s, n, 0), s.AwaitBack(ctx, n)) },
			func() error { return s.StartedOnce(ids, n) },
		)
	}
}

// permissionIsMissing: keepone does not cut off a host that it could not release. It continues once it has the permission.
func permissionIsMissing(ctx context.Context, s *cloud.Estate) error {
	n, ids, err := fenceableVictim(ctx, s, "")
	if err != nil {
		return err
	}
	const (
		osdCaps = "profile rbd pool=rbd, profile rbd-read-only pool=" + lab.VMPool
		cause   = "client.keepone is not permitted to remove entries from Ceph's blocklist"
	)
	return harness.InTurn(
		func() error { return s.AwaitOutput(ctx, "doctor", "is cut off from Ceph, and its VMs start elsewhere") },
		func() error { return s.SetCaps(ctx, lab.CephUser, "mon", "profile rbd", "osd", osdCaps) },
		func() error { return s.AwaitPrinted(ctx, "doctor", cause) },
		func() error { return harness.CutWithBMC(ctx, n) },
		func() error {
			return s.AwaitOutput(ctx, "status", cause, "keepone fence confirm "+n.Name, "keepone ceph setup")
		},
		func() error {
			return errors.Join(s.ExpectStarts(ids[0], n.Name), awaitBlocked(ctx, s, n.Address(0), false))
		},
		func() error {
			return s.SetCaps(ctx, lab.CephUser, "mon", `profile rbd, allow command "osd blocklist" with blocklistop=rm`, "osd", osdCaps)
		},
		func() error { return s.AwaitRestart(ctx, ids, n) },
	)
}

// storageAddress is an address of a host that is on none of its links, and that OpenNebula does not know.
func storageAddress(n *lab.Node) string { return lab.LinkAddress(150+n.Index, 0) }

// useStorageAddress has a host reach Ceph from its storageAddress.
func useStorageAddress(ctx context.Context, n *lab.Node) error {
	_, err := harness.Sh(ctx, n, fmt.Sprintf(`device=$(ip -o route get %[1]s | sed 's/.* dev \([^ ]*\).*/\1/') &&
		ip address add %[2]s/32 dev $device && ip route add %[1]s dev $device src %[2]s`, lab.LabAddress, storageAddress(n)))
	return err
}

// standaloneHostIsIsolated twice. First it learns of the cut from Ceph's refusal, then from the front-end's login.
func standaloneHostIsIsolated(ctx context.Context, s *cloud.Estate) error {
	n := s.Lab.Nodes()[len(s.Nodes())]
	isolateWithVM := func() error {
		ids, err := s.Create(ctx, n, "")
		s.ExpectLoss(ids)
		loseBMC(s, n)
		return harness.InTurn(
			func() error { return errors.Join(err, s.AwaitAddressesKnown(ctx)) },
			func() error { return n.Isolate(ctx, lab.AllLinks, lab.BothWays) },
			func() error { return s.AwaitRestart(ctx, ids, n) },
			func() error { return awaitCopies(ctx, s, n, 1) },
		)
	}
	watchUntilDestroyed := func() error {
		watching, stop := context.WithCancel(ctx)
		defer stop()
		watch, err := n.Launch(watching, "/usr/local/lib/keepone/keepone-host", "watch-ceph")
		if err != nil {
			return err
		}
		err = errors.Join(reconnectOnlyCeph(ctx, s, n), awaitCopies(ctx, s, n, 0))
		stop()
		_, _ = watch.Wait(cloud.RestartLimit) // it was killed
		return errors.Join(err, harness.Contains("watch-ceph", watch.Output(), []string{"destroying VM 0"}))
	}
	return harness.InTurn(
		func() error { return useStorageAddress(ctx, n) },
		func() error { return s.AddGuard(ctx, n) },
		isolateWithVM,
		watchUntilDestroyed,
		func() error { return awaitBlocked(ctx, s, storageAddress(n), true) },
		func() error { return errors.Join(n.Heal(ctx), s.AwaitBack(ctx, n)) },
		isolateWithVM,
		func() error { return errors.Join(n.Heal(ctx), awaitCopies(ctx, s, n, 0)) },
		func() error { return errors.Join(s.AwaitBack(ctx, n), awaitBlocked(ctx, s, storageAddress(n), false)) },
	)
}

// convergedHolderIsUnplugged loses the front-end, a VM, a monitor and an OSD. The node then stays on the blocklist for a
// while, to show what that does to its daemons and to keepone's own client.
func convergedHolderIsUnplugged(ctx context.Context, s *cloud.Estate) error {
	n, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return err
	}
	ids, err := s.Create(ctx, n, "")
	s.ExpectLoss(ids)
	setMonCaps := func(caps string) error {
		return s.SetCaps(ctx, lab.CephUser, "mon", caps, "osd", "profile rbd pool=rbd, profile rbd-read-only pool="+lab.VMPool)
	}
	return harness.InTurn(
		func() error { return errors.Join(err, s.AwaitAddressesKnown(ctx)) },
		func() error { return harness.CutWithBMC(ctx, n) },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		func() error { return errors.Join(setMonCaps("profile rbd"), n.BMC().Heal(ctx), n.PowerOn(ctx)) },
		func() error { return s.AwaitMonitors(ctx, 3) },
		func() error { return awaitOSDServes(ctx, s, n.Index-1) },
		func() error { return s.KeepsWriting(ctx, ids[0]) },
		func() error {
			return s.AwaitOutput(ctx, "status", "keepone can't release it", "is not permitted to remove entries")
		},
		func() error {
			return errors.Join(awaitBlocked(ctx, s, n.Address(0), true), expectHost(ctx, s, n, cloud.HostDisabled))
		},
		func() error { return setMonCaps(`profile rbd, allow command "osd blocklist" with blocklistop=rm`) },
		func() error { return awaitReleased(ctx, s, n) },
		func() error {
			_, err := s.Keepone(ctx, n, "switchover", harness.Service, "--to", n.Name, "--yes")
			return err
		},
	)
}

// awaitOSDServes waits until an OSD is the primary of a placement group again, and has completed a write there.
func awaitOSDServes(ctx context.Context, s *cloud.Estate, osd int) error {
	attempt := 0
	return harness.Await(ctx, cloud.BootLimit, fmt.Sprintf("a write through osd.%d", osd), func() error {
		attempt++
		image := "probe" + strconv.Itoa(attempt)
		placed, err := s.Ceph(ctx, "osd", "map", lab.VMPool, "rbd_id."+image)
		if err != nil || !strings.HasSuffix(strings.TrimSpace(placed), fmt.Sprintf("p%d)", osd)) {
			return errors.Join(err, errors.New(placed))
		}
		_, err = s.RBD(ctx, "create", lab.VMPool+"/"+image, "--size", "1M")
		return err
	})
}

// checkingWrites adds to a case the check that no VM has written while its host was cut off.
func checkingWrites(run func(context.Context, *cloud.Estate) error) func(context.Context, *cloud.Estate) error {
	return func(ctx context.Context, s *cloud.Estate) error {
		if err := run(ctx, s); err != nil {
			return err
		}
		return errors.Join(noWriteWhileCutOff(ctx, s), s.NothingBroken(ctx))
	}
}
