package vmlab

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

const (
	ssdSize = "512M" // size of the second disk, for a cache
	// readyBound limits a boot without KVM, while two other machines are busy.
	readyBound = 8 * time.Minute
	// sshBound limits the connection to a guest, in seconds. The caller limits the program.
	sshBound = "20"
)

// saved is the name of the saved state in a guest's disks.
const saved = "formed"

// machine is a guest: a qemu process behind the node's links.
type machine struct {
	node        *lab.Node
	image       image
	accelArgs   []string
	isEmulated  bool
	memoryMB    int
	dir         string
	restoreNext atomic.Bool // the next start restores the saved state
	restored    atomic.Bool // this start has restored it, so the console will not report that the guest is ready
	hasBooted   atomic.Bool // the guest has been ready before

	unwatch func() // ends watch and waits for it

	how    lab.Trunk
	cables *cabling // nil without a bond, or while the guest is off
}

// newMachine makes the guest of a node.
func newMachine(n *lab.Node) (lab.Backend, error) {
	p, err := readPrepared(os.Getenv(lab.MachinesEnv))
	if err != nil {
		return nil, err
	}
	m := &machine{
		node: n, image: p.Image, accelArgs: p.accelArgs(), isEmulated: p.Accel != kvm, memoryMB: p.Memory.VMMB,
		dir: filepath.Join(n.State, "vm"), unwatch: func() {},
	}
	if err := os.MkdirAll(m.dir, 0o700); err != nil {
		return nil, fmt.Errorf("make folder: %w", err)
	}
	for _, argv := range [][]string{{"-F", "raw", "-b", m.image.Disk, m.path("disk")}, {m.path("ssd"), ssdSize}} {
		cmd := exec.Command("qemu-img", append([]string{"create", "-q", "-f", "qcow2"}, argv...)...)
		if out, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("make disk: %w: %s", err, out)
		}
	}
	return m, nil
}

func (m *machine) path(name string) string { return filepath.Join(m.dir, name) }

// argv returns qemu's command line. The disks need no sync to the machine's disk, because only the
// guest loses its power.
func (m *machine) argv() []string {
	n := m.node
	line := "console=ttyS0 root=/dev/vda rw quiet net.ifnames=0 mitigations=off random.trust_cpu=on systemd.show_status=0 " +
		"selinux=0 nowatchdog panic=0 systemd.unified_cgroup_hierarchy=1 " +
		fmt.Sprintf("lab.name=%s lab.link1=%s/24", n.Name, n.Address(1))
	// With random addresses the emulator would translate the shared libraries again for each process.
	line += " norandmaps"
	if m.isEmulated {
		// While a Go program is busy, its runtime wakes a monitor thread after as little as 20 µs. The emulator needs
		// longer than that for a context switch. Without high-resolution timers, the thread sleeps until the next tick.
		line += " highres=off"
		// This hardening costs time for each page and system call, and programs can't observe it.
		line += " init_on_alloc=0 hardened_usercopy=off randomize_kstack_offset=off"
	}
	if !n.HasBond() { // otherwise the guest has its own configuration of link 0
		line += fmt.Sprintf(" lab.link0=%s/24", n.Address(0))
	}
	argv := []string{
		"qemu-system-x86_64", "-name", n.Name, "-nodefaults", "-no-user-config", "-machine", "pc", "-m", fmt.Sprint(m.memoryMB), "-smp", "1", "-display", "none",
		"-serial", "file:" + m.path("console"), "-qmp", "unix:" + m.path("qmp") + ",server=on,wait=off",
		"-qmp", "unix:" + m.path("events") + ",server=on,wait=off",
		"-kernel", m.image.Kernel, "-initrd", m.image.Initrd, "-append", line,
		"-drive", "if=none,id=disk,format=qcow2,cache=unsafe,discard=unmap,file=" + m.path("disk"),
		"-device", "virtio-blk-pci,drive=disk", "-device", "virtio-rng-pci",
		"-drive", "if=none,id=ssd,format=qcow2,cache=unsafe,discard=unmap,file=" + m.path("ssd"),
		"-device", "virtio-blk-pci,drive=ssd",
		"-device", "i6300esb", "-action", "watchdog=reset",
		// It tells a restored guest to take new random numbers. Otherwise its next Ceph client
		// could have a known id.
		"-device", "vmgenid,guid=auto",
		"-chardev", fmt.Sprintf("socket,id=bmc,host=127.0.0.1,port=%d,reconnect=1", n.BMC().SystemPort()),
		"-device", "ipmi-bmc-extern,id=bmc0,chardev=bmc", "-device", "isa-ipmi-kcs,bmc=bmc0",
	}
	if m.restored.Load() {
		argv = append(argv, "-loadvm", saved, "-S")
	}
	if n.HasBond() { // the guest's names are eth0 and eth2
		argv = slices.Concat(argv, m.cableArgs(0), m.linkArgs(1), m.cableArgs(1))
	} else {
		argv = slices.Concat(argv, m.linkArgs(0), m.linkArgs(1))
	}
	return append(argv, m.accelArgs...)
}

// linkArgs returns qemu's arguments for a link with a single cable.
func (m *machine) linkArgs(link int) []string {
	return []string{
		"-netdev", fmt.Sprintf("tap,id=l%d,ifname=%s,script=no,downscript=no", link, lab.PortName(m.node.Index, link)),
		"-device", fmt.Sprintf("virtio-net-pci,netdev=l%d,mac=52:54:00:77:%02x:%02x,romfile=", link, link, m.node.Index),
	}
}

// Start is part of lab.Backend.
func (m *machine) Start(context.Context) (*exec.Cmd, error) {
	m.PoweredOff()
	m.restored.Store(m.restoreNext.Swap(false))
	if err := os.WriteFile(m.path("console"), nil, 0o600); err != nil {
		return nil, fmt.Errorf("empty console: %w", err)
	}
	log, err := os.Create(m.path("qemu.log"))
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	defer log.Close()
	if err := m.startCables(); err != nil {
		return nil, err
	}
	argv := m.argv()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), clockEnv(m.node.Clock())...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start qemu: %w", err)
	}
	m.watch()
	return cmd, nil
}

// Ready is part of lab.Backend. It waits until systemd reports on the console that the guest is
// ready. After the first boot it also waits for a login, which may time out on a busy computer. Later boots are part
// of a case, in which the guest may be cut off or power itself off.
func (m *machine) Ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyBound)
	defer cancel()
	if slowdown, _ := m.node.Clock(); slowdown > 1 {
		defer relaxTimers(m.node.InitPID())
	}
	if m.restored.Load() {
		m.hasBooted.Store(true)
		return m.awaitShell(ctx)
	}
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		text, _ := os.ReadFile(m.path("console"))
		if bytes.Contains(text, []byte("LAB-READY")) {
			if m.hasBooted.Swap(true) {
				return nil
			}
			return m.awaitShell(ctx)
		}
		if bytes.Contains(text, []byte("LAB-FAILED")) {
			return fmt.Errorf("boot guest: %s", text[max(0, len(text)-500):])
		}
		select {
		case <-ctx.Done():
			log, _ := os.ReadFile(m.path("qemu.log"))
			return fmt.Errorf("boot guest: %w; console: %s; qemu: %s", ctx.Err(), text[max(0, len(text)-500):], log)
		case <-tick.C:
		}
	}
}

// awaitShell waits until the guest runs a program. On a busy computer it may not even respond to
// the first ARP requests.
func (m *machine) awaitShell(ctx context.Context) error {
	for {
		out, err := m.Command(ctx, []string{"true"}).CombinedOutput()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("log in to guest: %w: %s", err, out)
		case <-time.After(time.Second):
		}
	}
}

// Freeze is part of lab.Backend.
func (m *machine) Freeze(ctx context.Context, still bool) error {
	command := "cont"
	if still {
		command = "stop"
	}
	_, err := monitor(ctx, m.path("qmp"), command, nil)
	return err
}

// Save is part of lab.Saver.
func (m *machine) Save(ctx context.Context) error {
	// Saving is a command of the monitor for humans. It prints nothing on success.
	answer, err := monitor(ctx, m.path("qmp"), "human-monitor-command", map[string]any{"command-line": "savevm " + saved})
	if err == nil && answer != `""` {
		err = fmt.Errorf("save guest: qemu reports %s", answer)
	}
	return err
}

// Load is part of lab.Saver.
func (m *machine) Load() { m.restoreNext.Store(true) }

// HangDisk is part of lab.DiskHanger. qemu accepts one more request. Later ones wait, because the
// limit is one byte a second.
func (m *machine) HangDisk(ctx context.Context, hangs bool) error {
	limits := map[string]any{"device": "disk", "bps": 0, "bps_rd": 0, "bps_wr": 0, "iops": 0, "iops_rd": 0, "iops_wr": 0}
	if hangs {
		limits["bps"] = 1
	}
	_, err := monitor(ctx, m.path("qmp"), "block_set_io_throttle", limits)
	return err
}

// PoweredOff is part of lab.Backend.
func (m *machine) PoweredOff() {
	_ = os.Remove(m.path("ssh"))
	m.unwatch()
	m.stopCables()
}

// sshArgs returns the ssh command for the guest's second link. All programs share one connection,
// because a new one takes a second without KVM.
func (m *machine) sshArgs() []string {
	return []string{
		"ssh", "-i", m.image.Key, "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "-o", "LogLevel=ERROR",
		"-o", "ConnectTimeout=" + sshBound, "-o", "BatchMode=yes", "-o", "ServerAliveInterval=5", "-o", "ServerAliveCountMax=3",
		"-o", "ControlMaster=auto", "-o", "ControlPath=" + m.path("ssh"), "-o", "ControlPersist=600", "root@" + m.node.Address(1),
	}
}

// Command is part of lab.Backend.
func (m *machine) Command(ctx context.Context, argv []string) *exec.Cmd {
	words := make([]string, 0, len(argv))
	for _, word := range argv {
		words = append(words, "'"+strings.ReplaceAll(word, "'", `'\''`)+"'")
	}
	line := append(m.sshArgs(), "--", strings.Join(words, " "))
	return exec.CommandContext(ctx, line[0], line[1:]...)
}
