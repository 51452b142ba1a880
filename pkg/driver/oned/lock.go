package oned

import (
	"context"
	"strconv"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// Lock is the level at which a VM is locked with `onevm lock`. A lock also binds oneadmin. With the default
// configuration every level refuses migrate and recover, and all but LockAdmin refuse resume and poweroff.
type Lock int

// The levels of a lock.
const (
	Unlocked   Lock = 0
	LockUse    Lock = 1
	LockManage Lock = 2
	LockAdmin  Lock = 3
)

// String returns the level as `onevm lock` names it.
func (l Lock) String() string {
	switch l {
	case Unlocked:
		return "none"
	case LockUse:
		return "use"
	case LockManage:
		return "manage"
	case LockAdmin:
		return "admin"
	}
	return "level " + strconv.Itoa(int(l))
}

// Lock locks a VM. The client's user becomes the owner of the lock. It fails if the VM is already locked.
func (c *Client) Lock(ctx context.Context, vm int, level Lock) error {
	const failIfLocked = true
	_, err := c.call(ctx, "one.vm.lock", xmlrpc.Int(vm), xmlrpc.Int(int(level)), xmlrpc.Bool(failIfLocked))
	return err
}

// Unlock removes the lock of a VM. A member of the group oneadmin can remove the lock of any user.
func (c *Client) Unlock(ctx context.Context, vm int) error {
	_, err := c.call(ctx, "one.vm.unlock", xmlrpc.Int(vm))
	return err
}
