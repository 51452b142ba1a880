package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
)

// secondOSD returns the ID of the OSD that AddOSD gives to a node.
func (c *ceph) secondOSD(n *Node) int { return c.count() + n.Index - 1 }

// AddOSD gives a node a second OSD, which also starts at each boot. The lab needs CephSpread and CephOnDisk.
func (l *Lab) AddOSD(ctx context.Context, n *Node) error {
	uuid := osdUUID(l.ceph.secondOSD(n))
	id := strconv.Itoa(l.ceph.secondOSD(n))
	if _, err := l.Ceph(ctx, "osd", "new", uuid, id); err != nil {
		return err
	}
	key, err := l.Ceph(ctx, "auth", "get-or-create", "osd."+id, "mon", "allow profile osd", "osd", "allow *", "mgr", "allow profile osd")
	if err != nil {
		return err
	}
	extend := func(file, text string) error {
		old, err := os.ReadFile(n.Path(file))
		return errors.Join(err, writeFile(n.Path(file), string(old)+text, 0o600))
	}
	err = errors.Join(
		extend("/var/lib/ceph/keyring", key+"\n"),
		extend("/var/lib/ceph/ceph.conf", fmt.Sprintf("[osd.%s]\ncrush_location = root=default host=%s\n", id, n.Name)),
		os.MkdirAll(n.Path("/var/lib/ceph/osd-"+id), 0o700),
		l.ceph.runAt(ctx, n.Index-1, "ceph-osd", "-i", id, "--mkfs", "--osd-uuid", uuid),
	)
	if err != nil {
		return err
	}
	return l.ceph.startDaemon("osd", id, n)
}
