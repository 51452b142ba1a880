package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// driverThreads is how many actions a driver for virtual machines runs at once with the default oned.conf.
const driverThreads = 15

// action is an order in the queue of a driver.
type action struct {
	host    *host
	running bool
	begin   chan struct{} // is closed when it is the action's turn
}

// drive sends an order about a guest to a host when the driver has time for it. An order that waits is carried out
// later even if the guest has moved on: oned does not withdraw it.
func (c *cloud) drive(host int, order string) error {
	c.mu.Lock()
	a := &action{host: c.hosts[host], begin: make(chan struct{})}
	c.queue = append(c.queue, a)
	c.beginActions()
	c.mu.Unlock()

	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.queue = slices.DeleteFunc(c.queue, func(other *action) bool { return other == a })
		c.beginActions()
	}()
	select {
	case <-c.ctx.Done():
		return c.ctx.Err()
	case <-a.begin:
	}
	_, err := c.ask(c.ctx, a.host.Name, order)
	return err
}

// beginActions starts the waiting actions for which their driver has room. The driver qemu runs only one action at a
// time on a host, because unlike kvm it lacks the option -p. It needs c.mu.
func (c *cloud) beginActions() {
	threads := map[string]int{}
	busyHosts := map[*host]bool{}
	for _, a := range c.queue {
		if a.running {
			threads[a.host.Driver]++
			busyHosts[a.host] = true
		}
	}
	for _, a := range c.queue {
		hostIsTaken := a.host.Driver == "qemu" && busyHosts[a.host]
		if a.running || hostIsTaken || threads[a.host.Driver] >= driverThreads {
			continue
		}
		a.running = true
		threads[a.host.Driver]++
		busyHosts[a.host] = true
		close(a.begin)
	}
}

// errLoginEnded means that a signal has ended the ssh process of an action.
var errLoginEnded = errors.New("ssh was ended by a signal")

// reachHost sends an order to a host. An action runs in a process with the name ssh and the host as an argument,
// because keepone finds and ends the logins of a driver by their command line.
func reachHost(ctx context.Context, host, order string) ([]int, error) {
	if !isAction(order) {
		return askHost(ctx, host, order)
	}
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("log in to %s: %w", host, err)
	}
	ssh := exec.CommandContext(ctx, self)
	ssh.Args = []string{"ssh", host, order}
	if words := strings.Fields(order); words[0] == "move" {
		ssh.Args = []string{"/var/lib/one/remotes/tm/ceph/mv", host, words[2], words[1], "100"}
	}
	out, err := ssh.CombinedOutput()
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil, nil
	case errors.As(err, &exit) && !exit.Exited():
		return nil, errLoginEnded
	}
	return nil, fmt.Errorf("ssh %s: %w: %s", host, err, strings.TrimSpace(string(out)))
}

// runAsSSH is `ssh HOST ORDER`. While the host is off it keeps connecting until orderLimit, as TCP does when a router
// is in between. So a deployment goes on if the host returns in time.
func runAsSSH(ctx context.Context, args []string) error {
	if len(args) != 2 {
		return errors.New("usage: ssh HOST ORDER")
	}
	ctx, cancel := context.WithTimeout(ctx, orderLimit)
	defer cancel()
	if err := readSSHConfig(ctx, sshConfig); err != nil {
		return err
	}
	for {
		_, err := askHost(ctx, args[0], args[1])
		var failure *net.OpError
		isUnreachable := errors.As(err, &failure) && failure.Op == "dial" && errors.Is(err, syscall.EHOSTUNREACH)
		if !isUnreachable {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// runAsMove is `mv SOURCE TARGET VM DATASTORE`. Like the script of OpenNebula, it waits for a target that hangs without a timeout.
func runAsMove(ctx context.Context, args []string) error {
	if len(args) != 4 {
		return errors.New("usage: mv SOURCE TARGET VM DATASTORE")
	}
	source, target, id := args[0], args[1], args[2]
	for {
		_, err := askHost(ctx, target, "mkdir "+id)
		if !errors.Is(err, net.ErrClosed) { // askHost closes the connection at its deadline
			return runAsSSH(ctx, []string{source, "move " + id + " " + target})
		}
	}
}
