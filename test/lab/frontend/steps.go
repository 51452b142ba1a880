package main

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// step is what OpenNebula does in a state that passes, and the states that follow.
type step struct {
	do           func(c *cloud, g guest) error
	done, failed int
}

// steps has all states that pass. Only a running front-end leaves them.
var steps = map[int]step{
	lcmProlog:           {copyDisks, lcmBoot, lcmPrologFailure},
	lcmPrologPoweroff:   {copyDisks, lcmInit, lcmPrologPoweroffFailed},
	lcmPrologMigrate:    {copyDisks, lcmBootMigrate, lcmPrologMigrateFailure},
	lcmPrologUnknown:    {copyDisks, lcmBoot, lcmPrologUnknownFailure},
	lcmBoot:             {start, lcmRunning, lcmBootFailure},
	lcmBootMigrate:      {start, lcmRunning, lcmBootMigrateFailure},
	lcmBootPoweroff:     {start, lcmRunning, lcmInit},
	lcmBootUnknown:      {start, lcmRunning, lcmUnknown},
	lcmShutdownPoweroff: {shutDown, lcmInit, lcmUnknown},
	lcmSaveMigrate:      {save, lcmPrologMigrate, lcmRunning},
}

func copyDisks(c *cloud, g guest) error {
	select {
	case <-c.ctx.Done():
	case <-time.After(g.Copy):
	}
	return c.ctx.Err()
}

func start(c *cloud, g guest) error {
	_, err := c.ask(c.ctx, g.here().Name, fmt.Sprintf("start %d", g.ID))
	return err
}

func shutDown(c *cloud, g guest) error {
	_, err := c.ask(c.ctx, g.here().Name, fmt.Sprintf("stop %d", g.ID))
	return err
}

// save ends the guest on the host that it leaves.
func save(c *cloud, g guest) error {
	_, err := c.ask(c.ctx, g.Places[len(g.Places)-2].Name, fmt.Sprintf("stop %d", g.ID))
	return err
}

// carryOut does the step of the guest's state. It needs c.mu.
func (c *cloud) carryOut(g *guest) {
	copied, turn := *g, g.turn
	c.work.Go(func() {
		err := steps[copied.LCM].do(c, copied)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.ctx.Err() != nil || g.turn != turn { // the front-end ends, or an operator was faster
			return
		}
		c.endStep(g, err)
	})
}

// endStep sets the state that follows. It needs c.mu.
func (c *cloud) endStep(g *guest, err error) {
	was := steps[g.LCM]
	if err == nil {
		c.setGuest(g, was.done)
		return
	}
	c.logf("VM %d: %v", g.ID, err)
	if was.failed == lcmRunning { // still on the host that it was to leave
		g.Places = append(g.Places, g.Places[len(g.Places)-2])
	}
	c.setGuest(g, was.failed)
}

// placeGuests gives a host to each guest that waits for one. It needs c.mu.
func (c *cloud) placeGuests() {
	for _, g := range c.guests {
		if g.State != statePending && !g.Resched {
			continue
		}
		if h := c.leastBusy(g); h != nil {
			c.place(g, h)
		}
	}
}

// leastBusy returns the monitored host with the fewest guests, but not the guest's own. It returns
// nil if there is none.
func (c *cloud) leastBusy(g *guest) *host {
	var found *host
	fewest := 0
	for _, h := range c.hosts {
		count := 0
		for _, other := range c.guests {
			if other.on(h) {
				count++
			}
		}
		if h.State == hostMonitored && !g.on(h) && (found == nil || count < fewest) {
			found, fewest = h, count
		}
	}
	return found
}

// place begins the deployment or the migration of a guest. It needs c.mu.
func (c *cloud) place(g *guest, h *host) {
	lcm := lcmProlog
	now := time.Now().Unix()
	if g.State == stateActive || g.State == statePoweroff {
		lcm = map[int]int{lcmRunning: lcmSaveMigrate, lcmUnknown: lcmPrologUnknown, lcmInit: lcmPrologPoweroff}[g.LCM]
		g.here().RunEnd = now
		if g.State == stateActive { // one that is off keeps what has ended it
			g.here().Action = actionMigrate
		}
	}
	g.Resched = false
	next := place{Host: h.ID, Name: h.Name, Start: now}
	if lcm != lcmProlog {
		next.Action = actionMigrate // until it runs there
	}
	g.Places = append(g.Places, next)
	c.setGuest(g, lcm)
}

// deployGuest places a guest on the host that the operator names.
func (c *cloud) deployGuest(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.guest(call, 1)
	if err != nil {
		return nil, err
	}
	h, err := c.host(call, 2)
	if err != nil {
		return nil, err
	}
	if g.State != statePending && g.State != stateHold {
		return nil, wrongState("deploy", g)
	}
	c.place(g, h)
	return g.ID, nil
}

func wrongState(action string, g *guest) error {
	return refusal{codeAction, g.ID, fmt.Sprintf("Error performing action %q: This action is not available for state %d, LCM state %d", action, g.State, g.LCM)}
}

// actOnGuest knows the actions resched, unresched, hold, poweroff, poweroff-hard and resume.
func (c *cloud) actOnGuest(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.guest(call, 2)
	if err != nil {
		return nil, err
	}
	switch action := call.text(1); action {
	case "resched", "unresched":
		if g.LCM != lcmRunning && g.LCM != lcmUnknown && g.State != statePoweroff {
			return nil, wrongState(action, g)
		}
		g.Resched = action == "resched"
		c.store("guest", g.ID, g)
	case "hold":
		if g.State != statePending {
			return nil, wrongState(action, g)
		}
		g.State = stateHold
		c.storeGuest(g)
	case "poweroff", "poweroff-hard":
		if g.LCM != lcmRunning && g.LCM != lcmUnknown {
			return nil, wrongState(action, g)
		}
		c.setGuest(g, lcmShutdownPoweroff)
	case "resume":
		switch {
		case g.State == statePoweroff:
			c.setGuest(g, lcmBootPoweroff)
		case g.LCM == lcmUnknown:
			c.setGuest(g, lcmBootUnknown)
		default:
			return nil, wrongState(action, g)
		}
	default:
		return nil, refusal{codeAction, g.ID, fmt.Sprintf("Action %q is not supported", action)}
	}
	return g.ID, nil
}

// recoverGuest ends an interrupted step as failed (0) or successful (1), does it again (2), or
// deploys the guest from the beginning (4).
func (c *cloud) recoverGuest(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.guest(call, 1)
	if err != nil {
		return nil, err
	}
	how, err := call.number(2)
	switch {
	case err != nil:
		return nil, err
	case how < 0 || how == 3 || how > 4:
		return nil, refusal{codeAction, g.ID, "Wrong recovery operation code"}
	case g.State != stateActive && how != 4: // a guest that is off can lose its disks too
		return nil, refusal{codeAction, g.ID, fmt.Sprintf("Could not perform a recover operation on VM %d, wrong state %d.", g.ID, g.State)}
	}
	c.recover(g, how)
	return g.ID, nil
}

func (c *cloud) recover(g *guest, how int) {
	passing, failed := g.LCM, false
	for lcm, s := range steps {
		if g.LCM == s.failed && g.LCM != lcmRunning && g.LCM != lcmUnknown {
			passing, failed = lcm, true
		}
	}
	s, known := steps[passing]
	switch {
	case how == 4:
		g.here().Action = actionRecreate
		g.State, g.LCM = statePending, lcmInit
		c.storeGuest(g)
	case g.LCM == lcmUnknown && how < 2:
		c.setGuest(g, lcmRunning)
	case !known:
		c.recoverForced(g, how)
	case how == 2:
		c.setGuest(g, passing)
	case how == 1:
		c.setGuest(g, s.done)
	case !failed:
		c.endStep(g, errors.New("ended by an operator"))
	case slices.Contains([]int{lcmPrologMigrate, lcmPrologPoweroff, lcmPrologUnknown}, passing): // back to the host that it left
		g.Places = append(g.Places, g.Places[len(g.Places)-2])
		c.setGuest(g, s.done)
	}
}
