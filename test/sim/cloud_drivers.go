package sim

import (
	"slices"
	"time"
)

const (
	// driverThreads is the number of operations that OpenNebula's driver works on at a time, in the whole cloud.
	driverThreads = 15
	// driverStart is how long a driver needs until it runs ssh.
	driverStart = 500 * time.Millisecond
	// loginPatience is how long ssh tries to reach a host. The driver continues if the host is back by then.
	loginPatience = 127 * time.Second
	loginRetry    = 500 * time.Millisecond
	// noRoute is how long keepone's own login to a lost host takes to fail.
	noRoute = 3 * time.Second
	// sshdDelay is how long after its power-on a machine lets the front-end log in. Real ones need longer.
	sshdDelay = 16 * time.Second
)

// session is the ssh process of a driver.
type session struct {
	g      *simVM
	front  frontEnd      // it ends with this container
	opens  time.Duration // before that there is no process to kill
	killed bool
	killer *daemon // the run of keeponed, which may have exited when the driver notices the kill
}

// drive lets a driver log in to a host, and do its work there after a delay. done gets the result, unless the VM has
// changed meanwhile. The work is done even then. A driver exits with the front-end that started it, and the next
// front-end repeats nothing. A driver whose ssh is killed often crashes, and never responds.
func (c *cloud) drive(g *simVM, h *cloudHost, after time.Duration, work func(*node) bool, done func(ok bool)) {
	c.enqueue(g, h, driverJob{after: after, work: work, done: done})
}

// driverJob contains the arguments of drive.
type driverJob struct {
	after time.Duration
	work  func(*node) bool
	done  func(ok bool)
	// arrives is called with the rest of the delay if the first login succeeds. It may be nil.
	arrives func(time.Duration)
}

func (c *cloud) enqueue(g *simVM, h *cloudHost, job driverJob) {
	front, turn := c.front(), g.Turn
	c.queued = append(c.queued, func() {
		switch {
		case c.front() == front && c.isGateClosed():
			c.refuseLogin(g, turn, job)
		case c.front() == front:
			c.runDriver(g, turn, h, job)
		case g.Turn == turn:
			c.driverLost(g)
		}
	})
	if len(c.queued) == 1 {
		c.runQueued()
	}
}

// runQueued gives the free threads to the oldest operations, until none is queued.
func (c *cloud) runQueued() {
	for len(c.queued) > 0 && c.busyThreads() < driverThreads {
		c.queued[0]()
		c.queued = c.queued[1:]
	}
	if len(c.queued) > 0 {
		c.w.at(loginRetry/5, c.runQueued)
	}
}

func (c *cloud) busyThreads() int {
	front, busy := c.front(), 0
	for _, h := range c.hosts {
		for _, s := range h.sessions {
			if s.front == front {
				busy++
			}
		}
	}
	return busy
}

// hasDriver reports whether a driver of the running front-end works on a VM.
func (c *cloud) hasDriver(g *simVM) bool {
	isAtWork := func(s *session) bool { return s.g == g && s.front == c.front() }
	return slices.ContainsFunc(c.hosts, func(h *cloudHost) bool { return slices.ContainsFunc(h.sessions, isAtWork) })
}

func (h *cloudHost) endSession(s *session) {
	h.sessions = slices.DeleteFunc(h.sessions, func(other *session) bool { return other == s })
}

// runDriver is drive for an operation that has got a thread. turn is that of the VM when the operation began.
func (c *cloud) runDriver(g *simVM, turn int, h *cloudHost, job driverJob) {
	s := &session{g: g, front: c.front(), opens: c.w.now + min(job.after, driverStart)}
	h.sessions = append(h.sessions, s)
	c.w.say("%s is %s: a driver logs in to %s", g.Name(), g.StateName(), h.n.name)
	until := c.w.now + loginPatience
	var try func()
	try = func() {
		front := c.front()
		failed := s.killed || c.w.now > until
		mayBePaused := front.n == nil && c.w.now < until+loginPatience
		isConnecting := front == s.front && !failed && !c.reaches(h.n)
		if mayBePaused || isConnecting {
			c.w.at(loginRetry, try)
			return
		}
		h.endSession(s)
		switch {
		case front != s.front:
			c.w.say("the driver of %s has exited with its front-end", g.Name())
			if g.Turn == turn {
				c.driverLost(g)
			}
		case s.killed && (c.muteDrivers || c.w.chance(0.5)):
			c.w.say("the driver of %s never responds", g.Name())
			g.loginKilledBy = s.killer
		default:
			ok := !failed && job.work(h.n)
			if g.Turn == turn {
				job.done(ok)
			}
		}
	}
	c.w.at(job.after, try)
	if job.arrives != nil {
		c.w.at(driverStart, func() {
			if c.front() == s.front && !s.killed && c.reaches(h.n) {
				job.arrives(job.after - driverStart)
			}
		})
	}
}

// endLogins kills the ssh processes for a host in the container on one node, and returns their number. A holder
// that resumes from a pause does not reach those of its successor.
func (c *cloud) endLogins(on *node, h *cloudHost) int {
	found := 0
	for _, s := range h.sessions {
		if s.front == c.front() && s.front.n == on && s.opens <= c.w.now && !s.killed {
			s.killed = true
			s.killer = on.daemon
			found++
		}
	}
	return found
}
