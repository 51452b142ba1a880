//go:build cgo

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/driver/lxc"
	"github.com/keepone-ha/keepone/pkg/network/netif"
	"github.com/keepone-ha/keepone/pkg/node/activate"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/node/sshgate"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostsocket"
)

// helperActivate executes one Plan. It reports a failure to the caller as a line, and not as an error of the process.
func helperActivate(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	in := bufio.NewReader(stdin)
	var plan helper.Plan
	if err := helper.ReadOrder(in, &plan); err != nil {
		return err
	}
	_ = activate.Run(ctx, plan, activate.Parts{
		Records:   activate.RunDir(plan.Run),
		Lease:     guardLease{plan.Run},
		Mapper:    activate.Spawner{Binary: helper.Self},
		Disk:      activate.KernelDisk{},
		Container: &containers{},
		Caller:    activate.NewStream(in, stdout),
	})
	return nil
}

type containers struct{ readAhead *activate.ReadAhead }

func (c *containers) Start(ctx context.Context, plan helper.Plan) (init release.Process, haltSignal int, err error) {
	// The last container's link may still exist: the kernel removes a dead network namespace later.
	if err := netif.Remove(plan.Container.Link); err != nil {
		return init, 0, err
	}
	if mark := plan.Container.SSHGate; mark != "" {
		if err := sshgate.Close(filepath.Join(plan.Volume.Mount, "rootfs"), mark); err != nil {
			return init, 0, fmt.Errorf("keep OpenNebula from logging in to its hosts after a rollback or restore: %w", err)
		}
	}
	c.readAhead, err = activate.StartReadAhead(helper.Self, plan)
	if err != nil {
		fmt.Fprintln(os.Stderr, "the container's files are not read ahead:", err)
	}
	hosts := release.HostsDir(plan.Run, plan.Service)
	_ = hostsocket.MakeDir(hosts) // without it the container starts too, but can't request fences
	profile, err := lxc.InstallProfile(plan.Volume.Mount)
	if err != nil {
		fmt.Fprintln(os.Stderr, "the prepared AppArmor profile can't be used, so LXC compiles it:", err)
	}
	started, err := lxc.Start(ctx, lxc.Options{
		Dir: plan.Volume.Mount, RunDir: plan.Volume.RunDir,
		Network: plan.Container.Network, Link: plan.Container.Link, Cgroup: plan.Cgroup,
		Console: release.ConsoleLog(plan.Run, plan.Service), HostSocket: hosts, Shares: plan.Container.Shares,
		Profile: profile,
	})
	if err == nil {
		init, err = activate.InitOf(started.InitPID)
	}
	if err != nil {
		c.readAhead.Cancel(ctx)
		return init, started.HaltSignal, err
	}
	c.readAhead.Follow(init.PID)
	return init, started.HaltSignal, nil
}

func (c *containers) Kill(ctx context.Context, init release.Process) error {
	err := activate.KillInit(ctx, init)
	c.readAhead.Cancel(ctx) // its open files would keep the volume mounted
	return err
}
