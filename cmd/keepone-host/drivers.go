package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"

	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/driver"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/hooks"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/procs"
)

var (
	errOtherCommand  = errors.New("not a command for drivers")
	errDriversFailed = errors.New("drivers can't start") // they were printed
)

// runForDrivers carries out a command about oned and its drivers. Only "drivers" is for people:
// a driver's script runs "start-driver PID PROGRAM ARGUMENTS", and that starts "watch-driver" with
// the same arguments. A script of the transfer driver runs "lcm-state VM", and that of the hook driver "hold-hooks PID".
func runForDrivers(ctx context.Context, records driver.Records, args []string, in *os.File, out io.Writer) error {
	if len(args) == 1 && args[0] == "drivers" {
		return printFailed(ctx, records, out)
	}
	if len(args) == 2 && args[0] == "lcm-state" {
		return printLCMState(ctx, args[1], out)
	}
	if len(args) == 1 && commandsOfUnits[args[0]] != nil {
		return commandsOfUnits[args[0]](ctx, out)
	}
	holdsHooks := len(args) == 2 && args[0] == "hold-hooks"
	namesDriver := len(args) > 2 && (args[0] == "start-driver" || args[0] == "watch-driver")
	if !holdsHooks && !namesDriver {
		return errOtherCommand
	}
	pid, err := strconv.Atoi(args[1])
	if err != nil || pid <= 0 {
		return fmt.Errorf("%w: %q is not a process ID", errUsage, args[1])
	}
	if holdsHooks {
		server := func() int { return procs.Read().HookServer() }
		return hooks.Hold{Driver: pid, Input: in, Server: server, Limits: hooks.DefaultLimits}.Await(ctx)
	}
	d := driver.Driver{Name: driver.Name(args[2:]), PID: pid, Input: in, Records: records, Start: driver.OnedStart, Limits: driver.DefaultLimits}
	if args[0] == "watch-driver" {
		return d.Watch(ctx)
	}
	err = d.Answer(ctx, out, func() error {
		// The watcher outlives this process. It does not get the driver's standard output: oned
		// notices the end of a driver when that is closed.
		watcher := exec.Command("/proc/self/exe", append([]string{"watch-driver"}, args[1:]...)...) //nolint:noctx
		watcher.Args[0], watcher.Stdin = "keepone-host", in
		return watcher.Start()
	})
	if err != nil {
		return err
	}
	return d.AwaitTurn(ctx)
}

func printLCMState(ctx context.Context, id string, out io.Writer) error {
	vm, err := strconv.Atoi(id)
	if err != nil {
		return fmt.Errorf("%w: %q is not the ID of a VM", errUsage, id)
	}
	session, err := driver.LocalSession(os.Getenv)
	if err != nil {
		return err
	}
	state, err := driver.LCMState(ctx, driver.LocalOned, session, vm)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, state)
	return err
}

func printFailed(ctx context.Context, records driver.Records, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, driver.SettleLimit)
	defer cancel()
	failed, err := records.Failed(ctx)
	for _, text := range failed {
		fmt.Fprintln(out, text)
	}
	if len(failed) > 0 {
		return errDriversFailed
	}
	return err
}
