package sim

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/node/sshgate"
)

// This file is the SSH gate in the front-end's volume. While it is closed, each login of a driver fails. Those of the
// monitoring and of keepone pass.

func (c *cloud) isGateClosed() bool { return c.w.ceph.images[0].gate != "" }

// driversReach reports whether OpenNebula's drivers can log in to a machine.
func (c *cloud) driversReach(n *node) bool { return c.reaches(n) && !c.isGateClosed() }

// closeGate is sshgate.Close. Only the volume of a front-end with VMs contains OpenNebula.
func (c *cloud) closeGate(img *image, mark string) {
	if c != nil && mark != "" && img == c.w.ceph.images[0] {
		img.gate = mark
	}
}

func isOpenCommand(argv []string) bool { return slices.Contains(argv, sshgate.File) }

// openGate runs sshgate.OpenCommand in the container on a node, and returns its exit code.
func (c *cloud) openGate(on *node, mark string) int {
	img := c.w.ceph.images[0]
	switch {
	case img.gate == "":
	case c.front().n != on:
		return 1 // that container has lost the volume
	case img.gate != mark:
		return sshgate.ExitOtherMark
	default:
		c.w.say("the SSH gate is open")
		img.gate = ""
	}
	return 0
}

// refuseLogin fails an operation at the closed gate. turn is that of the VM when the operation began.
func (c *cloud) refuseLogin(g *simVM, turn int, job driverJob) {
	front := c.front()
	c.w.say("%s is %s: the SSH gate refuses its driver", g.Name(), g.StateName())
	c.w.at(driverStart, func() {
		switch {
		case g.Turn != turn:
		case c.front() != front:
			c.driverLost(g)
		default:
			job.done(false)
		}
	})
}
