//go:build cgo

package rbd

import (
	"fmt"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	// backupLock names a lock on the image's header object. It is not the image's own lock.
	backupLock = "keepone.backup."
	// BackupLockFor is how long the lock outlives its owner.
	BackupLockFor = 20 * time.Second
)

// LockBackups keeps other nodes from backing up the same image to the same place. It opens no watch,
// which would delay a takeover if this node is the holder. It returns CodeBusy if another node has the
// lock.
func (c *Conn) LockBackups(volume core.VolumeSpec, place string) (unlock func(), err error) {
	img, err := c.open(volume, true)
	if err != nil {
		return nil, err
	}
	id, err := img.GetId()
	_ = img.Close()
	if err != nil {
		return nil, classify(err, "read id of image")
	}
	ioctx, err := c.pool(volume)
	if err != nil {
		return nil, err
	}
	object, name := "rbd_header."+id, backupLock+place
	lock := func() error {
		const renew = 1 // LIBRADOS_LOCK_FLAG_MAY_RENEW
		flags := byte(renew)
		code, err := ioctx.LockExclusive(object, name, "", "backup by keepone", BackupLockFor, &flags)
		if err == nil && code != 0 {
			return fail(fault.CodeBusy, "another node is backing image %s up to the same place", volume.Name())
		}
		return classify(err, fmt.Sprintf("lock backups of image %s", volume.Name()))
	}
	if err := lock(); err != nil {
		return nil, err
	}
	done := make(chan struct{})
	var renewing sync.WaitGroup
	renewing.Go(func() {
		tick := time.NewTicker(BackupLockFor / 4)
		defer tick.Stop()
		for {
			select {
			case <-done:
				return
			case <-tick.C:
				_ = lock() // the next tick tries again
			}
		}
	})
	return func() {
		close(done)
		renewing.Wait()
		_, _ = ioctx.Unlock(object, name, "") // otherwise it expires
	}, nil
}
