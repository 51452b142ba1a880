package guests

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// beyondCrashRestart is longer than keepone needs to restart a VM that has crashed.
const beyondCrashRestart = 12 * time.Second

// vmsCrash ends four VMs in four ways, of which one is a crash. That VM then crashes until it reaches its limit.
func vmsCrash(ctx context.Context, s *cloud.Estate) error {
	n := s.Node(1)
	ids, err := s.Create(ctx, n, "NAME = killed", "NAME = halted", "NAME = destroyed", "NAME = off")
	if err != nil {
		return err
	}
	killed, halted, destroyed, off := ids[0], ids[1], ids[2], ids[3]
	crash := func() error { return errors.Join(s.Crash(ctx, n, killed), s.AwaitRestart(ctx, ids[:1], nil)) }
	startedTimes := func(count int) error { return s.ExpectStarts(killed, slices.Repeat([]string{n.Name}, count)...) }
	return harness.InTurn(
		func() error {
			_, err := lab.VMRun(ctx, halted, "(sleep 1; reboot -f) >/dev/null 2>&1 </dev/null &")
			return err
		}, // libvirt ends it
		func() error { _, err := n.Exec(ctx, "virsh", "destroy", fmt.Sprint("one-", destroyed)); return err },
		func() error { _, err := s.Oned(ctx, "one.vm.action", "poweroff-hard", off); return err },
		crash,
		func() error {
			return s.AwaitOutput(ctx, "history", "VM killed crashed on n1, and keepone has restarted it")
		},
		func() error { return cutOffForYears(ctx, s, n) },
		crash, crash, crash, crash,
		func() error { return s.Crash(ctx, n, killed) },
		func() error {
			return s.AwaitOutput(ctx, "status", "1 VM is down after a crash: killed", "limit of 5 restarts", "/var/log/libvirt/qemu/one-0.log")
		},
		func() error { _, err := s.Keepone(ctx, n, "switchover", harness.Service, "--yes"); return err }, // the next holder knows the limit
		func() error { return errors.Join(harness.Pass(ctx, beyondCrashRestart), startedTimes(6)) },
		func() error { _, err := s.Oned(ctx, "one.vm.action", "resume", killed); return err },
		func() error { return errors.Join(s.AwaitRestart(ctx, ids[:1], nil), startedTimes(7)) },
		func() error { return awaitCopies(ctx, s, n, 1) },
		func() error { return untouched(s, n, ids[1:]) },
	)
}

func vmCrashesOnStandaloneHost(ctx context.Context, s *cloud.Estate) error {
	n := s.Lab.Nodes()[len(s.Nodes())]
	ids, err := s.Create(ctx, n, "NAME = killed", "NAME = destroyed")
	if err := errors.Join(err, s.AddGuard(ctx, n)); err != nil {
		return err
	}
	watching, stop := context.WithCancel(ctx)
	defer stop()
	if _, err := n.Launch(watching, "/usr/local/lib/keepone/keepone-host", "watch-ceph"); err != nil {
		return err
	}
	return harness.InTurn(
		func() error { _, err := n.Exec(ctx, "virsh", "destroy", fmt.Sprint("one-", ids[1])); return err },
		func() error { return s.Crash(ctx, n, ids[0]) },
		func() error { return s.AwaitRestart(ctx, ids[:1], nil) },
		func() error {
			return s.AwaitOutput(ctx, "history", "VM killed crashed on kvm, and keepone has restarted it")
		},
		func() error { return errors.Join(s.ExpectStarts(ids[0], n.Name, n.Name), untouched(s, n, ids[1:])) },
	)
}
