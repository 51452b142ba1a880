package storm

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// machineFaults need a node with its own kernel, disk, watchdog or systemd.
var machineFaults = []*faultKind{
	{name: "busy", says: "all processors of %s are busy", shortest: 10 * second, longest: 25 * second, beside: true, needs: commandAccess | sshAccess, strike: keepBusy},
	{name: "disk-hangs", says: "the root disk of %s hangs", shortest: 30 * second, beside: true, blocks: commandAccess, strike: hangDisk},
	{name: "panic", says: "the kernel of %s panics", shortest: 20 * second, longest: 25 * second, resets: hangs, blocks: commandAccess, strike: onMachine(machines.PanicKernel)},
	{name: "reboot", says: "an operator reboots %s", shortest: 5 * second, longest: 20 * second, resets: rebootsNow, blocks: commandAccess, strike: onMachine(rebootNode)},
	// systemd's limit is 10 s, the watchdog's 15 s.
	{name: "guard-stopped", says: "the guard of %s stands still", shortest: 2 * second, longest: 14 * second, beside: true, needs: commandAccess | sshAccess, strike: onMachine(stopProgram(lab.Guard))},
	{name: "guard-hangs", says: "the guard of %s hangs for good", shortest: 20 * second, longest: 25 * second, resets: hangs, strike: onMachine(machines.StopGuard)},
	{name: "daemon-stopped", says: "keeponed of %s stands still", shortest: 5 * second, longest: 40 * second, beside: true, needs: commandAccess | sshAccess, strike: onMachine(stopProgram(lab.Daemon))},
	{name: "pool-full", says: "Ceph's pool is full (the service is on %s)", shortest: 15 * second, longest: 30 * second, strike: fillPool},
}

// busyUnit keeps a node's processors busy, with systemd's usual weight.
const busyUnit = "storm-busy"

// keepBusy runs four busy processes for each processor until the fault is repaired.
func keepBusy(ctx context.Context, _ *storm, n *lab.Node) error {
	_, err := harness.Sh(ctx, n, "systemd-run --quiet --collect --unit="+busyUnit+
		" sh -c 'for i in $(seq $((4 * $(nproc)))); do while :; do :; done & done; wait'")
	return err
}

func hangDisk(ctx context.Context, s *storm, n *lab.Node) error {
	s.diskHangs[n] = true
	return n.HangDisk(ctx, true)
}

func onMachine(do func(context.Context, *lab.Node) error) func(context.Context, *storm, *lab.Node) error {
	return func(ctx context.Context, _ *storm, n *lab.Node) error { return do(ctx, n) }
}

func rebootNode(ctx context.Context, n *lab.Node) error {
	_, err := harness.Sh(ctx, n, "systemctl reboot --no-block")
	return err
}

// stopProgram sends SIGSTOP. systemd kills and restarts the program after its WatchdogSec.
func stopProgram(p lab.Program) func(context.Context, *lab.Node) error {
	return func(ctx context.Context, n *lab.Node) error {
		_, err := harness.Sh(ctx, n, "systemctl kill -s STOP --kill-who=main "+string(p))
		return err
	}
}

func fillPool(ctx context.Context, s *storm, _ *lab.Node) error {
	s.full = true
	return s.SetFull(ctx, true)
}

// repairMachines repairs what machineFaults do, once for each boot of a node.
func (s *storm) repairMachines(ctx context.Context) error {
	if s.full {
		if err := s.SetFull(ctx, false); err != nil {
			return err
		}
		s.full = false
	}
	for _, n := range s.Nodes() {
		if !s.diskHangs[n] {
			continue
		}
		if n.IsUp() { // the next qemu starts without a limit
			if err := n.HangDisk(ctx, false); err != nil {
				return err
			}
		}
		delete(s.diskHangs, n)
	}
	return nil
}

// repairPrograms ends what keeps a node busy, and starts guard and daemon if they don't run. It does
// so once for each fault and boot, because each command is expensive on an emulated machine.
func (s *storm) repairPrograms(ctx context.Context, n *lab.Node) error {
	boots := len(n.BootEnds()) + 1
	if s.repaired[n.Index] == boots {
		return nil
	}
	_, err := harness.Sh(ctx, n, "systemctl stop "+busyUnit+" 2>/dev/null; systemctl service-watchdogs yes"+
		"; systemctl kill -s CONT --kill-who=main keepone-guard keeponed; systemctl start --no-block keepone-guard keeponed")
	if err == nil {
		s.repaired[n.Index] = boots
	}
	return err
}

// machineRemains counts the mounts and kernel mappings of a service on a virtual machine, and
// whether processes of it run.
func machineRemains(ctx context.Context, n *lab.Node, holds bool) ([]string, error) {
	out, err := harness.Sh(ctx, n, "grep -c ' "+machines.KernelVolume+" ' /proc/mounts; ls /sys/bus/rbd/devices 2>/dev/null | wc -l; cat $("+machines.GroupsOfOne+") </dev/null | head -1 | wc -l")
	if err != nil {
		return nil, err
	}
	want := 0
	if holds {
		want = 1
	}
	var left []string
	counts := strings.Fields(out)
	for i, what := range []string{"mounts of the volume", "kernel mappings", "groups with processes"} {
		if len(counts) != 3 {
			return nil, fmt.Errorf("count what is left on %s: %q", n.Name, out)
		}
		if counts[i] != strconv.Itoa(want) {
			left = append(left, fmt.Sprintf("%s has %s %s, expected %d", n.Name, counts[i], what, want))
		}
	}
	return left, nil
}
