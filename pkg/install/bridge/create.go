package bridge

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/network/hostnet"
)

// DefaultName is the name of a bridge that keepone creates.
const DefaultName = "br0"

// Create shows the plan for a bridge, and creates it after a confirmation. Without a port it uses
// the interface with the default route.
func Create(ctx context.Context, c *console.Console, name, port string) error {
	host, err := hostnet.Read()
	if err != nil {
		return err
	}
	plan, err := planOn(ctx, host, name, port)
	if err != nil {
		return fmt.Errorf("%w: %w", console.ErrRefused, err)
	}
	printPlan(c, plan)
	if err := c.Confirm(ctx, fmt.Sprintf("The bridge %s will be created on %s.", plan.Bridge, plan.Port)); err != nil {
		return err
	}
	return runInUnit(ctx, c, plan)
}

// planOn plans a bridge on the interface port, or on the one with the default route.
func planOn(ctx context.Context, host hostnet.Host, name, port string) (Plan, error) {
	on := host.Uplink()
	if port != "" {
		on = host.Named(port)
	}
	switch {
	case on == nil && port != "":
		return Plan{}, fmt.Errorf("there is no interface %s", port)
	case on == nil:
		return Plan{}, errors.New("no network card, bond or VLAN of this machine has an address and is free for a bridge")
	}
	return Make(ctx, host, name, *on)
}

func printPlan(c *console.Console, plan Plan) {
	fmt.Fprint(c.Err, "\n"+plan.Diff()+"\n")
	c.Notice("The addresses of %s move to the new bridge %s with %s. The network of this machine is interrupted for a few seconds. "+
		"If an address or a route is missing after that, or no other machine responds, the change is undone.", plan.Port, plan.Bridge, plan.Tool)
}

// LocalChange is the change of this machine's network, while it is made and afterwards.
func LocalChange() Change {
	return Change{Dir: filepath.Join(config.DefaultNode().DataDir, "bridge")}
}

// runInUnit makes the change in a systemd unit, which continues if this process dies with its SSH session. systemd
// runs the second command if the first one dies.
func runInUnit(ctx context.Context, c *console.Console, plan Plan) error {
	change := LocalChange()
	if err := change.Save(plan); err != nil {
		return err
	}
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*Limit)
	defer cancel()
	_, err = program.Run(ctx, "systemd-run", "--unit=keepone-bridge", "--description=Create the bridge "+plan.Bridge, "--wait", "--collect", "--quiet",
		// A DHCP client that ifup starts must keep running.
		"--property=KillMode=process", "--property=RuntimeMaxSec="+fmt.Sprint(int((2*Limit).Seconds())),
		"--property=TimeoutStopSec="+fmt.Sprint(int(Limit.Seconds())),
		"--property=ExecStopPost="+binary+" bridge revert", binary, "bridge", "apply")
	if reason := change.Failure(); reason != "" {
		return errors.New(reason)
	}
	if err != nil {
		return fmt.Errorf("%w. See `journalctl -u keepone-bridge`", err)
	}
	c.Notice("%s is a bridge on %s.", plan.Bridge, plan.Port)
	return nil
}
