package sim

import (
	"slices"
	"time"
)

// longestResume is how long a deployment may still need after its host has continued.
const longestResume = 20 * time.Second

// deployment is the script of OpenNebula's driver that starts a VM on a host. If the host freezes or loses its network, the
// script does not notice the end of its SSH connection, and continues later. It also outlives its driver while it waits in libvirt.
type deployment struct {
	c  *cloud
	g  *simVM
	h  *cloudHost
	id int // of its process

	hasExited, hasSucceeded bool
}

// arrive starts the script on the host. It starts the VM after a delay.
func (d *deployment) arrive(delay time.Duration) {
	d.id = d.c.nextProcess()
	d.h.deployments = append(d.h.deployments, d)
	d.c.w.at(delay, func() {
		if d.h.n.isLost() || d.h.startsStall {
			d.continueAlone()
		} else {
			d.remove() // it exits with its driver
		}
	})
}

func (d *deployment) isInFlight() bool { return slices.Contains(d.h.deployments, d) }

func (d *deployment) remove() {
	d.h.deployments = slices.DeleteFunc(d.h.deployments, func(other *deployment) bool { return other == d })
}

func (d *deployment) exit(hasSucceeded bool) {
	d.hasExited, d.hasSucceeded = true, hasSucceeded
	d.remove()
}

// continueAlone starts the VM some time after the host runs and reaches Ceph.
func (d *deployment) continueAlone() {
	w, n := d.c.w, d.h.n
	switch {
	case !d.isInFlight():
	case !n.alive() || !w.net.reachesCeph(n) || d.h.startsStall:
		w.at(loginRetry, d.continueAlone)
	default:
		w.on(n, w.between(0, longestResume), func() {
			if d.h.startsStall {
				d.continueAlone()
			} else if d.isInFlight() {
				d.finish(n)
			}
		})
	}
}

// finish starts the VM unless the script has exited, and returns the script's result.
func (d *deployment) finish(n *node) bool {
	if d.h.startsStall && d.isInFlight() {
		d.g.Message = "its driver has lost the connection"
		d.g.noteFailedStart()
		d.c.w.note(eventVM, "the driver of %s gives up, and its deployment waits on %s", d.g.Name(), n.name)
		return false
	}
	if !d.hasExited {
		d.exit(d.c.start(d.g, n))
	}
	return d.hasSucceeded
}

// dropDeployments removes the scripts for a VM from a host.
func (h *cloudHost) dropDeployments(g *simVM) {
	h.deployments = slices.DeleteFunc(h.deployments, func(d *deployment) bool { return d.g == g })
}

// nextProcess returns a number that no other process has.
func (c *cloud) nextProcess() int {
	c.processes++
	return c.processes
}
