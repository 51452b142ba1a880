package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// States of a virtual machine.
const (
	statePending  = 1
	stateHold     = 2
	stateActive   = 3
	stateDone     = 6
	statePoweroff = 8
)

// States of one that is active. A failed step ends in a state of its own.
const (
	lcmDone                 = -1 // no LCM state of OpenNebula: the guest passes on to stateDone
	lcmInit                 = 0
	lcmProlog               = 1
	lcmBoot                 = 2
	lcmRunning              = 3
	lcmMigrate              = 4
	lcmSaveMigrate          = 7
	lcmPrologMigrate        = 8
	lcmEpilog               = 11
	lcmShutdown             = 12
	lcmUnknown              = 16
	lcmHotplug              = 17
	lcmShutdownPoweroff     = 18
	lcmBootUnknown          = 19
	lcmBootPoweroff         = 20
	lcmHotplugNIC           = 25
	lcmBootMigrate          = 35
	lcmBootFailure          = 36
	lcmBootMigrateFailure   = 37
	lcmPrologMigrateFailure = 38
	lcmPrologFailure        = 39
	lcmEpilogFailure        = 40
	lcmPrologPoweroff       = 43
	lcmPrologPoweroffFailed = 44
	lcmDiskSnapshot         = 57
	lcmPrologUnknown        = 60
	lcmPrologUnknownFailure = 61
	lcmBackup               = 69
)

// storedVM is a virtual machine.
type storedVM struct {
	ID       int
	Name     string
	State    int
	LCM      int
	Resched  bool
	Places   []place       // its history: the last one has its host
	Copy     time.Duration // how long its disks take to copy before it boots
	Template template      // as it was allocated
	Devices  []device
	Lock     int  // level; 0: none
	Unnamed  bool // a report without DEPLOY_ID has erased its name in libvirt

	forced  bool      // by a test: monitoring leaves it alone until its next change
	changed time.Time // of its state
	data    time.Time // when its newest monitoring data came
	missing time.Time // since when the agent of its host has not found it
	turn    int       // grows with each change, so that a driver notices another one
}

// place is a record of a guest's history. Times are in seconds since 1970, and 0 before that step.
type place struct {
	Host                       int
	Name                       string
	Datastore                  int
	Action                     int // what ended it
	Start, Prolog, Run, RunEnd int64
}

// What can end a record.
const (
	actionMigrate      = 1
	actionLiveMigrate  = 2
	actionRecreate     = 14
	actionPoweroff     = 19
	actionPoweroffHard = 20
	actionMonitor      = 44 // the guest was not found on its host
)

func (p place) xml(vmOf, number int) string {
	return fmt.Sprintf("<HISTORY><OID>%d</OID><SEQ>%d</SEQ><HOSTNAME>%s</HOSTNAME><HID>%d</HID><CID>0</CID><STIME>%d</STIME><ETIME>0</ETIME>"+
		"<VM_MAD>kvm</VM_MAD><TM_MAD>%s</TM_MAD><DS_ID>%d</DS_ID><PSTIME>%d</PSTIME><PETIME>%d</PETIME><RSTIME>%[9]d</RSTIME><RETIME>%d</RETIME>"+
		"<ESTIME>0</ESTIME><EETIME>0</EETIME><ACTION>%d</ACTION></HISTORY>",
		vmOf, number, escape(p.Name), p.Host, p.Start, transferDrivers[p.Datastore], p.Datastore, p.Prolog, p.Run, p.RunEnd, p.Action)
}

// on reports whether the guest belongs to a host.
func (g *storedVM) on(h *host) bool {
	return (g.State == stateActive || g.State == statePoweroff) && g.here().Host == h.ID
}

// needs reports whether a host has the guest in its list. One that is being saved for a migration is in
// the lists of both hosts.
func (g *storedVM) needs(h *host) bool {
	isLeaving := g.State == stateActive && (g.LCM == lcmSaveMigrate || g.LCM == lcmMigrate)
	return g.on(h) || (isLeaving && g.Places[len(g.Places)-2].Host == h.ID)
}

func (g *storedVM) booting() bool {
	return slices.Contains([]int{lcmBoot, lcmBootUnknown, lcmBootPoweroff, lcmBootMigrate, lcmBootFailure, lcmBootMigrateFailure}, g.LCM)
}

func (g *storedVM) hasFailed() bool {
	return slices.Contains([]int{
		lcmBootFailure, lcmBootMigrateFailure, lcmPrologMigrateFailure, lcmPrologFailure, lcmEpilogFailure, lcmPrologPoweroffFailed, lcmPrologUnknownFailure,
	}, g.LCM)
}

// here returns the last record of the history.
func (g *storedVM) here() *place { return &g.Places[len(g.Places)-1] }

// xml returns the guest with the records of its history from a number on.
func (g *storedVM) xml(from int) string {
	history := ""
	for i, p := range g.Places {
		if i >= from {
			history += p.xml(g.ID, i)
		}
	}
	resched, polled := 0, int64(0)
	if g.Resched {
		resched = 1
	}
	if !g.data.IsZero() {
		polled = g.data.Unix()
	}
	deployID := fmt.Sprintf("one-%d", g.ID)
	if g.Unnamed {
		deployID = ""
	}
	return fmt.Sprintf("<VM><ID>%d</ID><UID>0</UID><GID>0</GID><UNAME>oneadmin</UNAME><GNAME>oneadmin</GNAME><NAME>%s</NAME><LAST_POLL>%d</LAST_POLL>"+
		"<STATE>%d</STATE><LCM_STATE>%d</LCM_STATE><RESCHED>%d</RESCHED><STIME>0</STIME><ETIME>0</ETIME><DEPLOY_ID>%s</DEPLOY_ID>"+
		"%s%s<MONITORING/><HISTORY_RECORDS>%s</HISTORY_RECORDS></VM>", g.ID, escape(g.Name), polled, g.State, g.LCM, resched, deployID, g.lockXML(), g.templates(), history)
}

// vmList responds to one.vmpool.info.
func (c *cloud) vmList(call methodCall) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	others := 0
	if c.crowd.isListed {
		others = c.crowd.vms
	}
	return c.page(call, others, crowdShortBytes)
}

// vmSet responds to one.vmpool.infoset. As in OpenNebula, it includes the guests that are done, and skips unknown IDs.
func (c *cloud) vmSet(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all strings.Builder
	for word := range strings.SplitSeq(call.text(1), ",") {
		if id, err := strconv.Atoi(word); err == nil && id >= 0 && id < len(c.vms) {
			g := c.vms[id]
			all.WriteString(c.crowd.sized(g.xml(len(g.Places)-1), crowdShortBytes))
		}
	}
	return "<VM_POOL>" + all.String() + "</VM_POOL>", nil
}

// storedVM returns the guest that a call names. It needs c.mu.
func (c *cloud) vmOf(call methodCall, i int) (*storedVM, error) {
	id, err := call.number(i)
	if err != nil {
		return nil, err
	}
	if id < 0 || id >= len(c.vms) {
		return nil, noObject("virtual machine", id)
	}
	return c.vms[id], nil
}

func (c *cloud) vmInfo(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.vmOf(call, 1)
	if err != nil {
		return nil, err
	}
	return c.crowd.sized(g.xml(0), crowdVMBytes), nil
}

// updateVM changes the user template, as OneGate does for READY.
func (c *cloud) updateVM(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.vmOf(call, 1)
	if err != nil {
		return nil, err
	}
	if err := g.checkLock("update"); err != nil {
		return nil, err
	}
	if g.Template, err = g.Template.updated(call); err != nil {
		return nil, err
	}
	c.store("guest", g.ID, g)
	return g.ID, nil
}

// allocateVM creates a guest from a template with NAME, and COPY for the time that its disks take.
func (c *cloud) allocateVM(call methodCall) (any, error) {
	t, err := parseTemplate(call.text(1))
	if err != nil {
		return nil, refusal{codeInternal, -1, err.Error()}
	}
	lasts, err := time.ParseDuration(cmp.Or(t.get("COPY"), "0s"))
	if err != nil {
		return nil, refusal{codeInternal, -1, err.Error()}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	g := &storedVM{ID: len(c.vms), Name: t.get("NAME"), State: statePending, Copy: lasts, Template: t}
	if call.Params[len(call.Params)-1].Boolean == "1" {
		g.State = stateHold
	}
	c.vms = append(c.vms, g)
	c.store("guest", g.ID, g)
	return g.ID, nil
}

// setVM stores a new state and its time, and begins what follows from it. Without an LCM state the
// storedVM is powered off. It needs c.mu.
func (c *cloud) setVM(g *storedVM, lcm int) {
	g.State, g.LCM = stateActive, lcm
	g.forced = false
	now := time.Now().Unix()
	switch lcm {
	case lcmInit:
		g.State = statePoweroff
	case lcmDone:
		g.State, g.LCM = stateDone, lcmInit
	case lcmProlog, lcmPrologMigrate, lcmPrologPoweroff, lcmPrologUnknown:
		g.here().Prolog = now
	case lcmBoot, lcmBootMigrate, lcmBootPoweroff:
		g.here().Run = now
		g.Unnamed = false
	case lcmRunning:
		g.here().RunEnd, g.here().Action = 0, 0
		g.here().Run = cmp.Or(g.here().Run, now) // after a live migration
	}
	c.storeVM(g)
	if _, passing := steps[lcm]; passing {
		c.carryOut(g)
	}
}

// storeVM stores a changed state. It needs c.mu.
func (c *cloud) storeVM(g *storedVM) {
	c.logf("VM %d: state %d, LCM state %d", g.ID, g.State, g.LCM)
	g.changed = time.Now()
	g.missing = time.Time{}
	g.turn++
	c.store("guest", g.ID, g)
}
