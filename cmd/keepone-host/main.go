// Command keepone-host is keepone's program in the container of an OpenNebula front-end. OpenNebula's
// host hook runs it to have hosts fenced, and each of OpenNebula's drivers runs it when it starts. keeponed has it
// copy the UEFI variables, TPMs and kernels of VMs. On a standalone KVM host it watches for a storage fence, and for VMs that crash.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"text/tabwriter"

	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/driver"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostsocket"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmfiles/store"
)

const usage = `Usage: keepone-host fence [HOST]   fence a host, and wait until it is proven off
       keepone-host state HOST     is the host fenced now?
       keepone-host list           show the hosts that keepone can fence
       keepone-host drivers        show OpenNebula's drivers that can't start
       keepone-host watch-ceph     on a KVM host: disconnect its VMs on Ceph while it is isolated, destroy them
                                   if Ceph refuses the host, and report crashes
       keepone-host version

Without HOST, fence reads from standard input what OpenNebula passes to fence_host.sh.
HOST is the host's name in OpenNebula. Exit codes: 0 fenced, 1 not fenced, 2 wrong usage.
drivers waits until each driver has loaded. Its exit code is 3 if one can't start.`

const maxInput = 16 << 20 // XML of one host

var (
	errUsage     = errors.New("wrong usage")
	errNotFenced = errors.New("not fenced") // the response was printed
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	err := runForDrivers(ctx, driver.Dir, os.Args[1:], os.Stdin, os.Stdout)
	if errors.Is(err, errOtherCommand) {
		err = run(ctx, lxcspec.HostSocketDir, os.Args[1:], os.Stdin, os.Stdout)
	}
	switch {
	case err == nil:
		return
	case errors.Is(err, errDriversFailed):
		os.Exit(driver.ExitFailed)
	case errors.Is(err, errUsage):
		fmt.Fprintf(os.Stderr, "%v\n\n%s\n", err, usage)
		os.Exit(2)
	case !errors.Is(err, errNotFenced):
		fmt.Fprintln(os.Stderr, "keepone-host:", err)
	}
	os.Exit(1)
}

// run carries out one command. The hook's log gets what it prints.
func run(ctx context.Context, dir string, args []string, in io.Reader, out io.Writer) error {
	if len(args) == 1 && args[0] == "version" {
		fmt.Fprintln(out, version.Version, version.Commit)
		return nil
	}
	if len(args) == 1 && args[0] == "watch-ceph" {
		var watching sync.WaitGroup
		crashes := &crashPublisher{log: &libvirt.CrashLog{}, list: libvirt.CrashList, mark: crashedMark}
		watching.Go(func() { crashes.run(ctx, out) })
		watching.Go(func() { crashes.log.FollowGuests(ctx) })
		watching.Go(func() { watchPorts(ctx, out) })
		watchCeph(ctx, libvirt.Host{Run: libvirt.Here}, out)
		watching.Wait()
		return nil
	}
	if len(args) > 0 && args[0] == "vm-files" {
		copies, err := store.FromEnvironment()
		if err != nil {
			return err
		}
		return runForVMFiles(ctx, copies, store.OverSSH, args[1:], in, out)
	}
	request, err := parse(args, in)
	if err != nil {
		return err
	}
	answer, err := hostsocket.Ask(ctx, dir, request, func(text string) { fmt.Fprintln(out, text) })
	if err != nil && request.Action == hostsocket.Fence {
		return fmt.Errorf("%s is not fenced: %w", request.Host, err)
	}
	if err != nil {
		return err
	}
	if answer.Text != "" {
		fmt.Fprintln(out, answer.Text)
	}
	if request.Action == hostsocket.List && answer.OK {
		return printHosts(out, answer.Hosts)
	}
	if !answer.OK {
		return errNotFenced
	}
	return nil
}

func parse(args []string, in io.Reader) (hostsocket.Request, error) {
	var request hostsocket.Request
	if len(args) == 0 {
		return request, fmt.Errorf("%w: no command", errUsage)
	}
	request.Action = hostsocket.Action(args[0])
	args = args[1:]
	switch {
	case request.Action == hostsocket.List && len(args) == 0:
		return request, nil
	case request.Action == hostsocket.Fence && len(args) == 0:
		input, err := io.ReadAll(io.LimitReader(in, maxInput))
		if err == nil {
			request.Host, err = hostsocket.HostName(input)
		}
		if err != nil {
			return request, fmt.Errorf("%w: read host from standard input: %w", errUsage, err)
		}
		return request, nil
	case (request.Action == hostsocket.Fence || request.Action == hostsocket.State) && len(args) == 1:
		host, err := hostsocket.HostName([]byte(args[0]))
		if err != nil {
			return request, fmt.Errorf("%w: %q is not a host name", errUsage, args[0])
		}
		request.Host = host
		return request, nil
	}
	return request, fmt.Errorf("%w: unknown command or argument", errUsage)
}

func printHosts(out io.Writer, hosts []hostsocket.Host) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NAME\tIN OPENNEBULA\tSTATE\tREASON")
	for _, host := range hosts {
		name := host.HostName
		if name == "" {
			name = host.Name
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", host.Name, name, host.State, host.Text)
	}
	return table.Flush()
}
