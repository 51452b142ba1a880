package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// bootBound limits the creation of a node's namespaces and mounts, which takes about 50 ms on
	// an idle machine.
	bootBound = 10 * time.Second
	// cutBound limits how long the kernel takes to kill all processes of a node.
	cutBound = 10 * time.Second
)

// Node is one machine of the lab. It has an init in namespaces of its own, a cgroup with all its
// processes, two links, and a state folder that survives a power cut.
type Node struct {
	Name  string // n1, n2, ...
	Index int    // from 1
	State string // has the node's persistent folders

	lab     *Lab
	backend Backend    // nil: namespaces
	mu      sync.Mutex // held during a change of power
	current *nodeBoot
	on      atomic.Bool // what the BMC reports; set before the boot has finished
	bootMu  sync.Mutex
	execs   atomic.Int64

	bootEnds []BootEnd // under bootMu

	offOrders atomic.Int64
	// readings of power by its BMC's clients
	powerReads atomic.Int64
}

// nodeBoot is one boot of a node.
type nodeBoot struct {
	cmd   *exec.Cmd
	ended chan struct{}
}

func newNode(l *Lab, index int) *Node {
	name := fmt.Sprintf("n%d", index)
	return &Node{Name: name, Index: index, State: filepath.Join(l.Work, "nodes", name), lab: l}
}

// nodeConfig is what a node's init reads from its standard input.
type nodeConfig struct {
	Name   string            `json:"name"`
	Index  int               `json:"index"`
	State  string            `json:"state"`
	Root   string            `json:"root"`
	BinDir string            `json:"bin_dir"`
	Own    string            `json:"own"` // mounted at BinDir; "": the machine's folder
	Hosts  map[string]string `json:"hosts"`
}

// persistent lists the folders of a node that survive a power cut.
var persistent = []string{
	"/etc/keepone", "/var/lib/keepone", "/var/log", "/var/lib/lxc", "/etc/ceph", "/var/lib/ceph",
	"/etc/corosync", "/var/lib/corosync", "/var/lib/pacemaker", kvmHostState,
}

// Path returns the lab's path of a file in one of the node's persistent folders. It works while the
// node is off.
func (n *Node) Path(inside string) string {
	return filepath.Join(n.State, "state", inside)
}

// SharedFolder is the same folder on every node, such as a mounted NFS share.
const SharedFolder = "/srv/shared"

// Shared returns the lab's path of a file in SharedFolder.
func (l *Lab) Shared(inside string) string { return filepath.Join(l.Work, "nodes", "shared", inside) }

// LivePath returns the lab's path of any file of a running node, such as /run/keepone/instance.
func (n *Node) LivePath(inside string) (string, error) {
	pid := n.InitPID()
	if pid == 0 {
		return "", fmt.Errorf("find %s: %s is off", inside, n.Name)
	}
	if n.backend != nil {
		return "", fmt.Errorf("find %s: the files of %s are in a virtual machine", inside, n.Name)
	}
	return fmt.Sprintf("/proc/%d/root%s", pid, inside), nil
}

// Address returns the node's address on a link.
func (n *Node) Address(link int) string { return LinkAddress(n.Index, link) }

// IsUp returns true while the node is powered, as its BMC would report it.
func (n *Node) IsUp() bool { return n.on.Load() }

// InitPID returns the pid of the node's init in the lab's namespace, and 0 if the node is off.
func (n *Node) InitPID() int {
	n.bootMu.Lock()
	defer n.bootMu.Unlock()
	if n.current == nil {
		return 0
	}
	return n.current.cmd.Process.Pid
}

func (n *Node) setCurrent(boot *nodeBoot) {
	n.bootMu.Lock()
	defer n.bootMu.Unlock()
	n.current = boot
}

func (n *Node) group() string { return filepath.Join(n.lab.ns.cgroup, n.Name) }

// PowerOn boots the node and returns when its init is ready. It does nothing if the node is on.
func (n *Node) PowerOn(ctx context.Context) error {
	if n.backend != nil {
		return n.powerOnBackend(ctx)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.InitPID() != 0 {
		return nil
	}
	n.on.Store(true)
	began := time.Now()
	if err := n.boot(ctx); err != nil {
		return errors.Join(fmt.Errorf("power on %s: %w", n.Name, err), n.cut())
	}
	n.lab.Logf("%s: on, ready after %v", n.Name, time.Since(began).Round(time.Millisecond))
	if n.lab.ceph != nil {
		return n.lab.ceph.nodeBooted(ctx, n)
	}
	return nil
}

func (n *Node) boot(ctx context.Context) error {
	for _, dir := range persistent {
		if err := os.MkdirAll(n.Path(dir), 0o755); err != nil {
			return fmt.Errorf("make state folder: %w", err)
		}
	}
	root := filepath.Join(n.State, "root")
	if err := errors.Join(os.MkdirAll(root, 0o755), os.MkdirAll(n.lab.Shared(""), 0o755), os.MkdirAll(n.installed(""), 0o755)); err != nil {
		return fmt.Errorf("make root folder: %w", err)
	}
	stdin, ready, err := n.startInit()
	if err != nil {
		return err
	}
	defer ready.Close()
	// While the init runs itself again, its pid may lead nowhere for a moment.
	if err := n.await(ctx, ready, "b"); err != nil {
		stdin.Close()
		return err
	}
	if err := n.lab.net.attach(n.Index, n.InitPID()); err != nil {
		stdin.Close()
		return err
	}
	own, err := n.ownPrograms()
	if err != nil {
		stdin.Close()
		return err
	}
	hosts := map[string]string{}
	for _, other := range n.lab.nodes {
		hosts[other.Name] = other.Address(0)
	}
	c := nodeConfig{Name: n.Name, Index: n.Index, State: n.State, Root: root, BinDir: n.lab.BinDir, Own: own, Hosts: hosts}
	if err := errors.Join(json.NewEncoder(stdin).Encode(c), stdin.Close()); err != nil {
		return fmt.Errorf("send node config: %w", err)
	}
	return n.await(ctx, ready, "ready")
}

// startInit starts the node's init in its cgroup. The init waits for its config.
func (n *Node) startInit() (io.WriteCloser, *os.File, error) {
	group, err := openChildGroup(n.lab.ns.cgroup, n.Name)
	if err != nil {
		return nil, nil, err
	}
	defer group.Close()
	console, err := os.OpenFile(filepath.Join(n.State, "console.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, nil, fmt.Errorf("open console: %w", err)
	}
	defer console.Close()
	ready, readyWrite, err := os.Pipe()
	if err != nil {
		return nil, nil, fmt.Errorf("make pipe: %w", err)
	}
	defer readyWrite.Close()
	cmd := exec.Command(n.lab.ns.exe, "node-init")
	cmd.Stdout, cmd.Stderr = console, console
	cmd.ExtraFiles = []*os.File{readyWrite}
	cmd.Env = nodeEnv(n.lab.BinDir)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
		Setsid:      true,
		UseCgroupFD: true, CgroupFD: int(group.Fd()),
	}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		ready.Close()
		return nil, nil, fmt.Errorf("make pipe: %w", err)
	}
	if err := cmd.Start(); err != nil {
		ready.Close()
		return nil, nil, fmt.Errorf("start node init: %w", err)
	}
	boot := &nodeBoot{cmd: cmd, ended: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // a node's init always ends by a kill
		close(boot.ended)
	}()
	n.setCurrent(boot)
	return stdin, ready, nil
}

// await reads the next message of the init.
func (n *Node) await(ctx context.Context, ready *os.File, want string) error {
	deadline := time.Now().Add(bootBound)
	if d, ok := ctx.Deadline(); ok && d.Before(deadline) {
		deadline = d
	}
	if err := ready.SetReadDeadline(deadline); err != nil {
		return fmt.Errorf("set boot deadline: %w", err)
	}
	text := make([]byte, len(want))
	if _, err := io.ReadFull(ready, text); err != nil || string(text) != want {
		console, _ := os.ReadFile(filepath.Join(n.State, "console.log"))
		tail := console[max(0, len(console)-500):]
		return fmt.Errorf("boot: init is not ready: %w: %s", errors.Join(err, ctx.Err()), tail)
	}
	return nil
}

// nodeEnv returns the environment of a node's processes.
func nodeEnv(binDir string) []string {
	return []string{"PATH=" + binDir + ":/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LANG=C.UTF-8"}
}

// PowerCut cuts the node's power. Its links go down first, so that it answers nothing more. Then
// all processes are killed at once, and /run is lost. The state folder remains, as a disk does. It
// does nothing if the node is off.
func (n *Node) PowerCut(context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.InitPID() == 0 {
		n.on.Store(false)
		return nil
	}
	if n.alive() {
		n.BootEnded(PowerCut)
	}
	began := time.Now()
	err := n.cut()
	n.lab.Logf("%s: power cut, all processes ended after %v", n.Name, time.Since(began).Round(time.Millisecond))
	if err != nil {
		return fmt.Errorf("cut power of %s: %w", n.Name, err)
	}
	return nil
}

// cut needs n.mu. It freezes the processes first, because they must not see errors of aborted FUSE
// connections: nothing runs on a machine without power. It aborts the connections before the kill,
// because a FUSE server could otherwise wait for itself.
func (n *Node) cut() error {
	if n.backend != nil {
		return n.cutBackend()
	}
	err := n.lab.net.unplug(n.Index)
	if n.InitPID() == 0 {
		n.on.Store(false)
		return err
	}
	group := n.group()
	_ = os.WriteFile(filepath.Join(group, "cgroup.freeze"), []byte("1"), 0)
	connections := fuseConnections(groupProcesses(group))
	for minor := range connections {
		_ = os.WriteFile(filepath.Join(fuseControl, fmt.Sprint(minor), "abort"), []byte("1"), 0)
	}
	err = errors.Join(err, removeGroup(group, cutBound))
	select {
	case <-n.current.ended:
		n.setCurrent(nil)
		n.on.Store(false)
	case <-time.After(cutBound):
		return errors.Join(err, errors.New("the init has not ended"))
	}
	return errors.Join(err, n.lab.net.remove(n.Index), detachLoops(connections))
}

// Reset cuts the power and boots the node at once.
func (n *Node) Reset(ctx context.Context) error {
	return errors.Join(n.PowerCut(ctx), n.PowerOn(ctx))
}

// Pause freezes all processes of the node, including its containers. Links and power stay on. It
// returns when no process runs. A process in an uninterruptible wait, for example for a frozen FUSE
// server, counts as stopped.
func (n *Node) Pause(ctx context.Context) error {
	n.lab.Logf("%s: pause", n.Name)
	return n.freeze(ctx, "1", "frozen 1")
}

// Continue ends Pause.
func (n *Node) Continue(ctx context.Context) error {
	n.lab.Logf("%s: continue", n.Name)
	return n.freeze(ctx, "0", "frozen 0")
}

func (n *Node) isPaused() bool {
	text, err := os.ReadFile(filepath.Join(n.group(), "cgroup.freeze"))
	return err == nil && strings.TrimSpace(string(text)) == "1"
}

func (n *Node) freeze(ctx context.Context, value, want string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.backend != nil {
		return n.backend.Freeze(ctx, value == "1")
	}
	group := n.group()
	if err := os.WriteFile(filepath.Join(group, "cgroup.freeze"), []byte(value), 0); err != nil {
		return fmt.Errorf("freeze %s: %w", n.Name, err)
	}
	return poll(ctx, 5*time.Second, n.Name+" "+want, func() bool {
		text, err := os.ReadFile(filepath.Join(group, "cgroup.events"))
		return err == nil && (strings.Contains(string(text), want) || (value == "1" && noneRunning(groupProcesses(group))))
	})
}
