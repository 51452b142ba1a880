package main

import "fmt"

// Levels of a lock.
const (
	lockUse    = 1
	lockManage = 2
	lockAdmin  = 3
	lockAll    = 4 // is stored as lockUse
)

// adminActions need the permission ADMIN with the default oned.conf. All other actions need MANAGE.
var adminActions = map[string]bool{"deploy": true, "migrate": true, "recover": true, "resched": true, "unresched": true}

// checkLock refuses an action that the guest's lock forbids. A lock also binds oneadmin.
func (g *storedVM) checkLock(action string) error {
	permission := "MANAGE"
	if adminActions[action] {
		permission = "ADMIN"
	}
	if g.Lock == 0 || (g.Lock == lockAdmin && !adminActions[action]) {
		return nil
	}
	return refusal{codeDenied, -1, fmt.Sprintf("User [0] : Not authorized to perform %s VM [%d].", permission, g.ID)}
}

func (g *storedVM) lockXML() string {
	if g.Lock == 0 {
		return ""
	}
	return fmt.Sprintf("<LOCK><LOCKED>%d</LOCKED></LOCK>", g.Lock)
}

// lockVM sets or replaces the lock of a guest. With its last argument it fails if there is one.
func (c *cloud) lockVM(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.vmOf(call, 1)
	if err != nil {
		return nil, err
	}
	level, err := call.number(2)
	switch {
	case err != nil:
		return nil, err
	case level < lockUse || level > lockAll:
		return nil, refusal{codeAction, g.ID, fmt.Sprintf("No lock has the level %d", level)}
	case g.Lock != 0 && call.flag(3):
		return nil, refusal{codeAction, g.ID, "The VM is locked already"}
	case level == lockAll:
		level = lockUse
	}
	c.setLock(g, level)
	return g.ID, nil
}

func (c *cloud) unlockVM(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.vmOf(call, 1)
	if err != nil {
		return nil, err
	}
	c.setLock(g, 0)
	return g.ID, nil
}

// setLock stores a lock, and does not disturb a step that is under way. It needs c.mu.
func (c *cloud) setLock(g *storedVM, level int) {
	c.logf("VM %d: lock %d", g.ID, level)
	g.Lock = level
	c.store("guest", g.ID, g)
}
