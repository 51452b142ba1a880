package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// step is what OpenNebula does in a state that passes, and the states that follow.
type step struct {
	do           func(c *cloud, g storedVM) error
	done, failed int
}

// steps has all states that pass. Only a running front-end leaves them.
var steps = map[int]step{
	lcmProlog:           {prolog, lcmBoot, lcmPrologFailure},
	lcmPrologPoweroff:   {moveDisks, lcmInit, lcmPrologPoweroffFailed},
	lcmPrologMigrate:    {moveFromSource, lcmBootMigrate, lcmPrologMigrateFailure},
	lcmPrologUnknown:    {moveDisks, lcmBoot, lcmPrologUnknownFailure},
	lcmBoot:             {start, lcmRunning, lcmBootFailure},
	lcmBootMigrate:      {start, lcmRunning, lcmBootMigrateFailure},
	lcmBootPoweroff:     {start, lcmRunning, lcmInit},
	lcmBootUnknown:      {start, lcmRunning, lcmUnknown},
	lcmShutdownPoweroff: {shutDown, lcmInit, lcmUnknown},
	lcmShutdown:         {shutDown, lcmEpilog, lcmRunning},
	lcmEpilog:           {copyDisks, lcmDone, lcmEpilogFailure},
	lcmSaveMigrate:      {save, lcmPrologMigrate, lcmRunning},
	lcmMigrate:          {migrateLive, lcmRunning, lcmRunning},
	lcmHotplug:          {attach, lcmRunning, lcmRunning},
	lcmHotplugNIC:       {attach, lcmRunning, lcmRunning},
	lcmDiskSnapshot:     {readDisks, lcmRunning, lcmRunning},
	lcmBackup:           {readDisks, lcmRunning, lcmRunning},
}

// prolog is the only step that copies a kernel from the files datastore.
func prolog(c *cloud, g storedVM) error {
	if g.Template.get("LAB_KERNEL") != "" {
		if err := c.drive(g.here().Host, fmt.Sprintf("prolog %d", g.ID)); err != nil {
			return err
		}
	}
	return copyDisks(c, g)
}

func copyDisks(c *cloud, g storedVM) error { return c.sleep(g.Copy) }

// sleep returns an error if the front-end stops before the time has passed.
func (c *cloud) sleep(d time.Duration) error {
	select {
	case <-c.ctx.Done():
	case <-time.After(d):
	}
	return c.ctx.Err()
}

// folderScript is the processor time of the transfer script for a guest's folder, unless the target host has
// LAB_PROLOG. That of OpenNebula's driver for Ceph needs 0.1 s after `keepone opennebula setup`, and 0.8 s without it.
const folderScript = 20 * time.Millisecond

// moveDisks runs a script for each disk and one for the folder, even if nothing is to be moved. The script for a disk
// exits early, and gets a tenth of the time.
func moveDisks(c *cloud, g storedVM) error {
	c.mu.Lock()
	script := c.hosts[g.here().Host].Template.duration("LAB_PROLOG", folderScript)
	c.mu.Unlock()
	c.busy(script + time.Duration(g.disks())*script/10)
	return copyDisks(c, g)
}

func start(c *cloud, g storedVM) error {
	err := c.drive(g.here().Host, strings.Join(append([]string{"start", strconv.Itoa(g.ID)}, g.bootOptions()...), " "))
	// After the end of its ssh, OpenNebula's driver dies of a broken pipe in about half of all cases.
	if errors.Is(err, errLoginEnded) && g.ID%2 == 0 {
		return errNoResponse
	}
	return err
}

// errNoResponse means that the driver has ended without telling oned. The guest keeps its state.
var errNoResponse = errors.New("the driver has ended without a response")

// shutDown waits for LAB_SHUTDOWN of the guest's template, which is the time that its system needs to halt.
func shutDown(c *cloud, g storedVM) error {
	if g.Unnamed { // libvirt knows no such domain, which the driver takes for success
		return nil
	}
	if err := c.sleep(g.Template.duration("LAB_SHUTDOWN", 0)); err != nil {
		return err
	}
	return c.drive(g.here().Host, fmt.Sprintf("stop %d", g.ID))
}

// save ends the guest on the host that it leaves.
func save(c *cloud, g storedVM) error {
	return c.drive(g.Places[len(g.Places)-2].Host, fmt.Sprintf("stop %d", g.ID))
}

// moveFromSource needs both hosts.
func moveFromSource(c *cloud, g storedVM) error {
	if err := moveDisks(c, g); err != nil {
		return err
	}
	return c.drive(g.Places[len(g.Places)-2].Host, fmt.Sprintf("move %d %s", g.ID, g.here().Name))
}

func migrateLive(c *cloud, g storedVM) error {
	words := append([]string{"migrate", strconv.Itoa(g.ID), g.here().Name}, g.bootOptions()...)
	return c.drive(g.Places[len(g.Places)-2].Host, strings.Join(words, " "))
}

// carryOut does the step of the guest's state. It needs c.mu.
func (c *cloud) carryOut(g *storedVM) {
	copied, turn := *g, g.turn
	copied.Places = slices.Clone(g.Places)
	copied.Devices = slices.Clone(g.Devices)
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
func (c *cloud) endStep(g *storedVM, err error) {
	was := steps[g.LCM]
	if err == nil {
		c.endChange(g, true)
		c.setVM(g, was.done)
		return
	}
	c.logf("VM %d: %v", g.ID, err)
	if errors.Is(err, errNoResponse) {
		return
	}
	c.endChange(g, false)
	if g.LCM == lcmSaveMigrate || g.LCM == lcmMigrate { // still on the host that it was to leave
		g.Places = append(g.Places, g.Places[len(g.Places)-2])
	}
	c.setVM(g, was.failed)
}

// place begins the deployment or the migration of a guest. It needs c.mu.
func (c *cloud) place(g *storedVM, h *host, datastore int) {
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
	next := place{Host: h.ID, Name: h.Name, Datastore: datastore, Start: now}
	if lcm != lcmProlog {
		next.Action = actionMigrate // until it runs there
	}
	g.Places = append(g.Places, next)
	h.quietSince = time.Now() // its list of guests has changed, see storeHost
	c.setVM(g, lcm)
}

// placeLive begins the live migration of a guest. It needs c.mu.
func (c *cloud) placeLive(g *storedVM, h *host) {
	now := time.Now().Unix()
	g.here().RunEnd, g.here().Action = now, actionLiveMigrate
	g.Resched = false
	g.Places = append(g.Places, place{Host: h.ID, Name: h.Name, Datastore: g.here().Datastore, Start: now})
	h.quietSince = time.Now()
	c.setVM(g, lcmMigrate)
}

// target returns the host to which a call sends a guest. It needs c.mu.
func (c *cloud) target(call methodCall, i int) (*host, error) {
	h, err := c.host(call, i)
	if err == nil && h.State == hostOffline {
		return nil, refusal{codeAction, h.ID, "The host is offline, and takes no VM"}
	}
	return h, err
}

// deployVM places a guest on the host that the operator names.
func (c *cloud) deployVM(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.vmOf(call, 1)
	if err != nil {
		return nil, err
	}
	h, err := c.target(call, 2)
	if err != nil {
		return nil, err
	}
	datastore, err := datastoreOf(call, 4)
	if err != nil {
		return nil, err
	}
	if err := g.checkLock("deploy"); err != nil {
		return nil, err
	}
	if g.State != statePending && g.State != stateHold {
		return nil, wrongState("deploy", g)
	}
	c.place(g, h, datastore)
	return g.ID, nil
}

func wrongState(action string, g *storedVM) error {
	return refusal{codeAction, g.ID, fmt.Sprintf("Error performing action %q: This action is not available for state %d, LCM state %d", action, g.State, g.LCM)}
}

// actOnVM knows the actions resched, unresched, hold, poweroff, poweroff-hard, resume, terminate and
// terminate-hard.
func (c *cloud) actOnVM(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.vmOf(call, 2)
	if err != nil {
		return nil, err
	}
	action := call.text(1)
	if err := g.checkLock(action); err != nil {
		return nil, err
	}
	switch action {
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
		c.storeVM(g)
	case "poweroff", "poweroff-hard":
		if g.LCM != lcmRunning && g.LCM != lcmUnknown {
			return nil, wrongState(action, g)
		}
		g.here().Action = map[string]int{"poweroff": actionPoweroff, "poweroff-hard": actionPoweroffHard}[action]
		c.setVM(g, lcmShutdownPoweroff)
	case "terminate", "terminate-hard":
		return g.ID, c.terminate(g, action)
	case "resume":
		switch {
		case g.State == statePoweroff:
			c.setVM(g, lcmBootPoweroff)
		case g.LCM == lcmUnknown:
			c.setVM(g, lcmBootUnknown)
		default:
			return nil, wrongState(action, g)
		}
	default:
		return nil, refusal{codeAction, g.ID, fmt.Sprintf("Action %q is not supported", action)}
	}
	return g.ID, nil
}

// terminate begins the deletion of a guest. It needs c.mu.
func (c *cloud) terminate(g *storedVM, action string) error {
	switch {
	case g.State == statePending, g.State == stateHold, g.hasFailed():
		c.setVM(g, lcmDone)
	case g.State == statePoweroff:
		c.setVM(g, lcmEpilog)
	case g.LCM == lcmRunning, g.LCM == lcmUnknown, g.LCM == lcmShutdown:
		c.setVM(g, lcmShutdown)
	default:
		return wrongState(action, g)
	}
	return nil
}

// recoverVM ends an interrupted step as failed (0) or successful (1), does it again (2), or
// deploys the guest from the beginning (4).
func (c *cloud) recoverVM(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.vmOf(call, 1)
	if err != nil {
		return nil, err
	}
	if err := g.checkLock("recover"); err != nil {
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

func (c *cloud) recover(g *storedVM, how int) {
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
		c.storeVM(g)
	case g.LCM == lcmUnknown && how < 2:
		c.setVM(g, lcmRunning)
	case !known:
		c.recoverForced(g, how)
	case how == 2:
		c.setVM(g, passing)
	case how == 1:
		c.endChange(g, true)
		c.setVM(g, s.done)
	case !failed:
		c.endStep(g, errors.New("ended by an operator"))
	case slices.Contains([]int{lcmPrologMigrate, lcmPrologPoweroff, lcmPrologUnknown}, passing): // back to the host that it left
		g.Places = append(g.Places, g.Places[len(g.Places)-2])
		c.setVM(g, s.done)
	}
}
