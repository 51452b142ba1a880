package sim

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
)

// This file is what happens when a VM is shut down: by libvirt, or by OpenNebula's driver.

const (
	// slowShutdown is what a guest with a database needs.
	slowShutdown = 20 * time.Second
	// noticeDelay is how long a monitoring agent needs to report a VM as missing: it must miss the VM in four probes.
	noticeDelay = 20 * time.Second
	// driverPatience is SHUTDOWN_TIMEOUT. After that OpenNebula's driver powers the VM off.
	driverPatience = 180 * time.Second
)

// vmHabits is how a guest behaves at its shutdown.
type vmHabits struct {
	isSlow, ignoresACPI bool
	hasTPM              bool
}

// habitsOf gives a third of the VMs of a seed a slow guest. In every fifth seed one guest ignores ACPI.
func habitsOf(shape Shape, vm int) vmHabits {
	if shape.Seed == 0 {
		return vmHabits{}
	}
	return vmHabits{isSlow: vm%3 == 1, ignoresACPI: vm == 2 && shape.Seed%5 == 0}
}

// pressButton sends the ACPI request to a process. Its guest continues whatever happens to the sender.
func (c *cloud) pressButton(g *simVM, p *vmCopy) {
	if p.isAsked {
		return
	}
	p.isAsked = true
	if g.ignoresACPI {
		return
	}
	takes := slowOperation
	if g.isSlow {
		takes = slowShutdown
	}
	c.w.at(takes, func() {
		// A migration takes the request with it.
		if at := slices.IndexFunc(g.copies, func(p *vmCopy) bool { return p.isAsked && p.runs() }); at >= 0 {
			c.exit(g, g.copies[at].n, "shuts down")
		}
	})
}

// exit ends the VM's process on a machine, whose monitoring agent reports that later.
func (c *cloud) exit(g *simVM, n *node, how string) {
	c.w.note(eventVM, "%s %s on %s", g.Name(), how, n.name)
	c.checkExit(g, g.copyOn(n))
	c.endCopy(g, n)
	c.hosts[n.id].vmsDue = min(c.hosts[n.id].vmsDue, c.w.now+noticeDelay)
}

// powerOff is the driver for `onevm poweroff`. It keeps its thread until the guest has stopped.
func (c *cloud) powerOff(g *simVM, hard bool) {
	h, turn := c.hostOf(g), g.Turn
	request := func(n *node) bool {
		p := g.copyOn(n)
		if p != nil && g.Turn != turn && g.LCM != onedtest.LCMShutdownPoweroff {
			c.w.checks.breaks("a shutdown by OpenNebula's driver hits %s after its next start", g.Name())
		}
		switch {
		case p == nil:
		case hard:
			c.exit(g, n, "is powered off")
		default:
			p.tpmIsSaved = true
			c.pressButton(g, p)
		}
		return true
	}
	c.drive(g, h, driverStart, request, func(ok bool) {
		if !ok {
			c.db.HasShutDown(&g.VM, false)
			return
		}
		s := &session{g: g, front: c.front(), opens: c.w.now}
		h.sessions = append(h.sessions, s)
		c.awaitExit(g, h, s, c.w.now+driverPatience, turn)
	})
}

func (c *cloud) awaitExit(g *simVM, h *cloudHost, s *session, until time.Duration, turn int) {
	isCurrent := c.front() == s.front && g.Turn == turn && !s.killed
	if isCurrent && g.runsOn(h.n) && c.w.now < until {
		c.w.at(loginRetry, func() { c.awaitExit(g, h, s, until, turn) })
		return
	}
	h.endSession(s)
	switch {
	case isCurrent && g.runsOn(h.n):
		c.exit(g, h.n, "is powered off")
		c.db.HasShutDown(&g.VM, true)
	case isCurrent:
		c.db.HasShutDown(&g.VM, h.n.power)
	case g.Turn == turn:
		c.driverLost(g)
	}
}

// hypervisor implements libvirt.Exec for a node.
func (n *node) hypervisor(ctx context.Context, argv ...string) ([]byte, error) {
	if n.w.cloud == nil {
		return nil, exec.ErrNotFound
	}
	code, output := n.w.cloud.runVirsh(ctx, n, strings.Join(argv, " "))
	if code != 0 {
		return nil, errors.New(output)
	}
	return []byte(output), nil
}

// stopDomains returns the output of the script with which package libvirt stops VMs.
func (c *cloud) stopDomains(ctx context.Context, n *node, script string) string {
	_, err := c.askLibvirt(ctx, n)
	var b strings.Builder
	words := strings.Fields(strings.ReplaceAll(script, ";", " "))
	for _, g := range c.vms {
		name, p := fmt.Sprint("one-", g.ID), g.copyOn(n)
		if !slices.Contains(words, name) {
			continue
		}
		outcome := "accepted"
		switch {
		case err != nil, p == nil:
			outcome = "failed"
		case g.hasTPM:
			outcome = "tpm"
		case slices.Contains(words, "destroy"):
			c.exit(g, n, "is powered off")
		case g.LCM == onedtest.LCMMigrate && c.hostOf(g).n != n && c.hasDriver(g):
			outcome = "failed cannot acquire state change lock"
		default:
			c.pressButton(g, p)
		}
		fmt.Fprintln(&b, name, outcome)
	}
	return b.String()
}

// giveTPM gives a VM a TPM.
func (g *simVM) giveTPM() {
	g.hasTPM = true
	g.TPM = "tpm-crb"
}
