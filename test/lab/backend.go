package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Backend is what a node consists of if it is not a set of namespaces: a virtual machine. The lab
// controls the node's power, links and BMC.
type Backend interface {
	// Start powers the node on and returns its process. The power is off when that process ends.
	Start(ctx context.Context) (*exec.Cmd, error)
	// Ready waits until programs can run on the node.
	Ready(ctx context.Context) error
	// Freeze stops the node's processor, or lets it continue.
	Freeze(ctx context.Context, still bool) error
	// Command returns a command that runs a program on the node. It is not started yet.
	Command(ctx context.Context, argv []string) *exec.Cmd
	// PoweredOff is called after the power is off.
	PoweredOff()
}

// Machines makes virtual machines as nodes.
type Machines struct {
	// Prepare runs on the machine itself before a lab starts. Its result is passed to each lab in
	// the environment variable MachinesEnv. An error that wraps ErrUnsupported explains why virtual
	// machines can't run here.
	Prepare func(ctx context.Context, host *Host) (string, error)
	// New makes a node's backend, powered off.
	New func(n *Node) (Backend, error)
	// Describe names the way in which they run, such as "kvm".
	Describe func(prepared string) string
}

// MachinesEnv is the environment variable with the result of Machines.Prepare.
const MachinesEnv = "KEEPONE_LAB_MACHINES"

var machines Machines

// HandleMachines sets the implementation of virtual machines. Call it from an init function.
func HandleMachines(m Machines) { machines = m }

// PortName returns the lab's end of a node's link. For a virtual machine it is a tap device.
func PortName(node, link int) string { return portName(node, link) }

// tap makes the tap devices for the node's links.
func (w *network) tap(node int) error {
	for link := range links {
		bridge, err := netlink.LinkByName(fmt.Sprintf("br%d", link))
		if err != nil {
			return fmt.Errorf("find bridge: %w", err)
		}
		name := portName(node, link)
		tap := &netlink.Tuntap{
			LinkAttrs: netlink.LinkAttrs{Name: name, MasterIndex: bridge.Attrs().Index},
			Mode:      netlink.TUNTAP_MODE_TAP, Flags: unix.IFF_NO_PI | unix.IFF_TAP,
		}
		// LinkAdd opens the device briefly. A child that is forked meanwhile would keep it busy until its exec.
		syscall.ForkLock.RLock()
		err = netlink.LinkAdd(tap)
		syscall.ForkLock.RUnlock()
		if err != nil {
			return fmt.Errorf("make tap %s: %w", name, err)
		}
		// A tap device that a program has left persists, and LinkAdd ignores the bridge.
		if err := netlink.LinkSetMaster(tap, bridge); err != nil {
			return fmt.Errorf("plug tap %s in: %w", name, err)
		}
		if err := linkUp(name); err != nil {
			return err
		}
	}
	return nil
}

// bootBackend needs n.mu. It returns when the backend's process runs. Ready waits for the boot.
func (n *Node) bootBackend(ctx context.Context) error {
	if err := n.lab.net.tap(n.Index); err != nil {
		return err
	}
	cmd, err := n.backend.Start(ctx)
	if err != nil {
		return err
	}
	boot := &nodeBoot{cmd: cmd, ended: make(chan struct{})}
	n.setCurrent(boot)
	go func() {
		_ = cmd.Wait() // ends when the guest powers itself off, or by a kill
		n.bootMu.Lock()
		if n.current == boot {
			n.on.Store(false)
		}
		n.bootMu.Unlock()
		close(boot.ended)
	}()
	return nil
}

// cutBackend needs n.mu.
func (n *Node) cutBackend() error {
	err := n.lab.net.unplug(n.Index)
	n.bootMu.Lock()
	boot := n.current
	n.bootMu.Unlock()
	if boot != nil {
		_ = boot.cmd.Process.Kill()
		select {
		case <-boot.ended:
		case <-time.After(cutBound):
			return errors.Join(err, errors.New("its process has not ended"))
		}
	}
	n.setCurrent(nil)
	n.on.Store(false)
	n.backend.PoweredOff()
	return errors.Join(err, n.lab.net.remove(n.Index))
}

// powerOnBackend is PowerOn of a node with a backend. The power can be cut while it boots.
func (n *Node) powerOnBackend(ctx context.Context) error {
	n.mu.Lock()
	if n.on.Load() && n.alive() {
		n.mu.Unlock()
		return nil
	}
	began := time.Now()
	err := n.cutBackend() // a node that powered itself off leaves its devices
	if err == nil {
		n.on.Store(true)
		if err = n.bootBackend(ctx); err != nil {
			err = errors.Join(err, n.cutBackend())
		}
	}
	n.mu.Unlock()
	if err == nil {
		err = n.backend.Ready(ctx)
	}
	if err != nil {
		return fmt.Errorf("power on %s: %w", n.Name, err)
	}
	n.lab.Logf("%s: on, ready after %v", n.Name, time.Since(began).Round(time.Millisecond))
	return nil
}

// alive returns false if the node is off, also if it powered itself off.
func (n *Node) alive() bool {
	n.bootMu.Lock()
	defer n.bootMu.Unlock()
	if n.current == nil {
		return false
	}
	select {
	case <-n.current.ended:
		return false
	default:
		return true
	}
}

// AwaitReady waits until programs can run on a node that is booting, for example after its BMC
// switched it on.
func (n *Node) AwaitReady(ctx context.Context) error {
	if n.backend == nil {
		return nil
	}
	return n.backend.Ready(ctx)
}

// makeBackends gives the nodes their backends if they are virtual machines.
func (l *Lab) makeBackends() error {
	if !l.opts.Machines {
		return nil
	}
	if err := l.isolateSharedMemory(); err != nil {
		return err
	}
	for _, n := range l.nodes {
		var err error
		if n.backend, err = machines.New(n); err != nil {
			return fmt.Errorf("make %s: %w", n.Name, err)
		}
	}
	return nil
}

// execBackend runs a program on a virtual machine. When ctx ends, it closes the connection.
func (n *Node) execBackend(ctx context.Context, input io.Reader, argv []string) (string, error) {
	if n.InitPID() == 0 {
		return "", fmt.Errorf("run %s on %s: the node is off", argv[0], n.Name)
	}
	cmd := n.backend.Command(ctx, argv)
	cmd.Stdin = input
	out, err := output(ctx, cmd)
	if err != nil {
		err = fmt.Errorf("%s: %s: %w", n.Name, argv[0], err)
	}
	return out, err
}

// PrepareMachines makes the image of the virtual machines. An error that wraps ErrUnsupported
// explains why they can't run here.
func (h *Host) PrepareMachines(ctx context.Context) error {
	if machines.Prepare == nil {
		return fmt.Errorf("%w: this program does not support virtual machines", ErrUsage)
	}
	prepared, err := machines.Prepare(ctx, h)
	if err != nil {
		return err
	}
	return os.Setenv(MachinesEnv, prepared)
}

// Emulated describes virtual machines whose processor is emulated.
const Emulated = "tcg"

// DescribeMachines returns how virtual machines run here: "kvm", Emulated, or "none".
func DescribeMachines() string { return machines.Describe(os.Getenv(MachinesEnv)) }

func init() {
	Handle(Command{Name: "machines", Help: "machines [-n 3]: run a lab of virtual machines until Ctrl-C", OnHost: runUpMachines})
}

// runUpMachines is runUp with virtual machines.
func runUpMachines(ctx context.Context, host *Host, args []string) error {
	if err := host.PrepareMachines(ctx); err != nil {
		return err
	}
	return host.RunInNamespaces(ctx, Invocation{Command: "up", Args: append([]string{"-machines"}, args...), Work: host.Work, Keep: host.Keep})
}
