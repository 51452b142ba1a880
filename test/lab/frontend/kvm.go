package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// hostPort is where a KVM host takes orders, in place of SSH and libvirt.
	hostPort = "2635"
	// listLimit bounds the response to an order without a guest, after which monitoring tries again.
	listLimit = time.Second
	// orderLimit bounds every other order.
	orderLimit = 30 * time.Second
	// vmFolder is shared by all nodes and survives them. It has a file for each guest.
	vmFolder = "/srv/shared/guests"

	// Locks of an open file, which the syscall package does not name.
	getLock = 36
	setLock = 37
)

// Orders without an argument. The others are those of act.
const (
	orderList = "list"
	// The monitoring agent of a host runs from orderStartAgent until orderStopAgent, or until the host stops.
	orderStartAgent = "start-agent"
	orderStopAgent  = "stop-agent"
	orderReport     = "report" // like orderList, but only a running agent responds
)

// isAction reports whether an order starts or stops a guest.
func isAction(order string) bool { return strings.Contains(order, " ") }

// askHost sends an order to a KVM host, and returns the guests that run there.
func askHost(ctx context.Context, name, order string) ([]int, error) {
	limit := orderLimit
	if !isAction(order) {
		limit = listLimit
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(name, hostPort))
	if err != nil {
		return nil, fmt.Errorf("reach %s: %w", name, err)
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	defer conn.Close()
	if _, err := fmt.Fprintln(conn, order); err != nil {
		return nil, fmt.Errorf("ask %s: %w", name, err)
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return nil, fmt.Errorf("ask %s: %w", name, err)
	}
	words := strings.Fields(line)
	if len(words) == 0 || words[0] != "ok" {
		return nil, fmt.Errorf("%s on %s: %s", order, name, strings.TrimSpace(line))
	}
	var running []int
	for _, word := range words[1:] {
		id, err := strconv.Atoi(word)
		if err != nil {
			return nil, fmt.Errorf("ask %s: %w", name, err)
		}
		running = append(running, id)
	}
	return running, nil
}

// serveHost is "keepone-frontend kvm": it takes a front-end's orders on a node. Guests continue when
// it ends, and it finds them again.
func serveHost(ctx context.Context) error {
	start, err := newHypervisor(ctx)
	if err != nil {
		return err
	}
	host := &kvmHost{start: start}
	listener, err := net.Listen("tcp", ":"+hostPort)
	if err != nil {
		return fmt.Errorf("listen for orders: %w", err)
	}
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	for {
		conn, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("accept: %w", err)
		}
		go func() {
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(orderLimit))
			input := bufio.NewReader(io.LimitReader(conn, maxScript))
			switch line, err := input.ReadString('\n'); {
			case err != nil:
			case line == orderShell+"\n":
				serveShell(input, conn)
			default:
				fmt.Fprintln(conn, host.obey(strings.Fields(line)))
			}
		}()
	}
}

// newHypervisor returns what starts a guest on this node: libvirt if the lab has a kernel for guests, and otherwise
// a process that stands for one.
func newHypervisor(ctx context.Context) (start func(id string, options []string) error, err error) {
	if hasRealVMs() {
		return startDomain, errors.Join(installDeployScript(), startLibvirt(ctx))
	}
	if hasRealTrials() {
		if err := startLibvirt(ctx); err != nil {
			return nil, err
		}
	}
	if err := installVirsh(); err != nil {
		return nil, fmt.Errorf("install virsh: %w", err)
	}
	return startVM, nil
}

// kvmHost is the node on which this program takes orders.
type kvmHost struct {
	start     func(id string, options []string) error
	agentRuns atomic.Bool
}

// obey carries out an order and returns the answer.
func (h *kvmHost) obey(words []string) string {
	switch strings.Join(words, " ") {
	case orderStartAgent:
		h.agentRuns.Store(true)
	case orderStopAgent:
		h.agentRuns.Store(false)
	case orderReport:
		if !h.agentRuns.Load() {
			return "error no monitoring agent runs"
		}
	}
	running := vmsHere()
	if len(words) >= 2 {
		if err := h.act(words[0], words[1], words[2:]); err != nil {
			return "error " + strings.ReplaceAll(err.Error(), "\n", " ")
		}
		running = vmsHere()
	}
	answer := "ok"
	for id := range running {
		answer += " " + strconv.Itoa(id)
	}
	return answer
}

// act carries out an order about a guest.
func (h *kvmHost) act(verb, id string, args []string) error {
	number, err := strconv.Atoi(id)
	if err != nil {
		return err
	}
	if verb == "mkdir" {
		return os.MkdirAll(vmDirectory(id), 0o755)
	}
	if err := awaitRelease(verb, id); err != nil {
		return err
	}
	switch pid, runs := vmsHere()[number]; {
	case verb == "start" && runs:
		return errors.New("the domain is active already")
	case verb == "start":
		return errors.Join(os.MkdirAll(vmDirectory(id), 0o755), h.start(id, args))
	case verb == "prolog":
		return copyKernel(id)
	case verb == "read", verb == "stop" && !runs:
		return nil
	case verb == "move" && len(args) == 1:
		return moveDirectory(id, args[0])
	case !runs:
		return errors.New("the domain does not exist")
	case verb == "stop":
		return stop(id, pid)
	case verb == "attach" && len(args) == 1:
		return attachDevice(id, args[0])
	case verb == "migrate" && len(args) > 0:
		return h.migrate(id, pid, args[0], args[1:])
	}
	return fmt.Errorf("unknown order %q", verb)
}

func stop(id string, pid int) error {
	_ = os.Remove(devicesFile(id)) // most guests have none
	if hasRealVMs() {
		return runVirsh("destroy", "one-"+id)
	}
	return stopVM(id, pid)
}

// vmsHere returns the processes of the guests on this node.
func vmsHere() map[int]int {
	found := map[int]int{}
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range lines {
		text, _ := os.ReadFile(path) // empty if it has ended
		words := strings.Split(string(text), "\x00")
		if len(words) > 2 && strings.HasPrefix(words[2], qemuName) {
			words[2], _, _ = strings.Cut(strings.TrimPrefix(words[2], qemuName), ",")
		} else if len(words) < 3 || words[1] != "guest" || filepath.Base(words[0]) != "keepone-frontend" {
			continue
		}
		id, errID := strconv.Atoi(words[2])
		pid, errPID := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		if errID == nil && errPID == nil {
			found[id] = pid
		}
	}
	return found
}

// statusFolder is where libvirt keeps a file for each domain that runs.
const statusFolder = "/run/libvirt/qemu"

// startVM starts the process of a guest, and returns when it has its file.
func startVM(id string, options []string) error {
	if slices.ContainsFunc(options, func(option string) bool { return strings.HasPrefix(option, "LAB_DOMAIN=") }) {
		b, err := prepareBoot(id, options)
		if err := errors.Join(err, writeDeployment(id, b.replacement)); err != nil {
			return err
		}
	}
	cmd := exec.Command(os.Args[0], "guest", id)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	ready, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	_, err = bufio.NewReader(ready).ReadString('\n')
	status := filepath.Join(statusFolder, "one-"+id+".xml")
	err = errors.Join(err, os.MkdirAll(statusFolder, 0o755), os.WriteFile(status, nil, 0o600))
	go func() {
		_ = cmd.Wait() // a guest ends by a kill
		if number, _ := strconv.Atoi(id); vmsHere()[number] == 0 {
			_ = os.Remove(status)
		}
	}()
	return err
}

// stopVM kills the guest and waits until its file is free.
func stopVM(id string, pid int) error {
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		return err
	}
	disk, err := os.OpenFile(filepath.Join(vmFolder, id), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer disk.Close()
	for range 100 {
		lock := syscall.Flock_t{Type: syscall.F_WRLCK}
		if err := syscall.FcntlFlock(disk.Fd(), getLock, &lock); err != nil || lock.Type == syscall.F_UNLCK {
			return err
		}
		time.Sleep(5 * time.Millisecond)
	}
	return errors.New("the guest is killed and does not end")
}

// runVM is "keepone-frontend guest ID": a virtual machine. It adds the node's name to the guest's
// file, and keeps the file locked while it runs. A second copy adds the word "twice".
func runVM(ctx context.Context, folder, id string, ready io.Writer) error {
	node, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("run guest: %w", err)
	}
	disk, err := os.OpenFile(filepath.Join(folder, id), os.O_CREATE|os.O_APPEND|os.O_RDWR, 0o644)
	if err != nil {
		return fmt.Errorf("run guest: %w", err)
	}
	defer disk.Close()
	life := node
	if err := syscall.FcntlFlock(disk.Fd(), setLock, &syscall.Flock_t{Type: syscall.F_WRLCK}); err != nil {
		life += " twice"
	}
	if _, err := fmt.Fprintln(disk, life); err != nil {
		return fmt.Errorf("run guest: %w", err)
	}
	fmt.Fprintln(ready, "ready")
	<-ctx.Done()
	return nil
}
