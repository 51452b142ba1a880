package lab

import (
	"context"
	"fmt"
	"strconv"
	"strings"
)

// holdDisks is a program for Python. Its arguments are a key and the IDs of guests. For each guest it connects to Ceph, creates
// a disk and writes to it, which takes the disk's exclusive lock, as qemu does. It prints the clients' addresses, and then stays
// in the background.
const holdDisks = `
import os, signal, sys
report, to_parent = os.pipe()
if os.fork():
    os.close(to_parent)
    lines = os.fdopen(report).read()
    print(lines, end="")
    sys.exit(0 if lines else 1)
os.setsid()
import rados, rbd
kept = []
for guest in sys.argv[2:]:
    client = rados.Rados(conffile="/etc/ceph/ceph.conf", rados_id="libvirt", conf={"key": sys.argv[1], "ms_async_op_threads": "1"})
    client.connect()
    pool = client.open_ioctx("` + VMPool + `")
    name = "one-sys-" + guest + "-0"
    rbd.RBD().create(pool, name, 4 * 1024 * 1024)
    disk = rbd.Image(pool, name)
    disk.write(b"written", 0)
    disk.flush()
    kept.append((client, pool, disk))
os.write(to_parent, "".join(next(iter(disk.lock_get_owners()))["owner"] + "\n" for _, _, disk in kept).encode())
os.closerange(0, 3)
os.close(to_parent)
signal.pause()
`

// HoldVMDisks gives guests that are only processes a disk in Ceph, whose lock a client on the node holds until the node loses
// power. It returns the addresses of the clients, and needs AddVMPool.
func (l *Lab) HoldVMDisks(ctx context.Context, n *Node, ids []int) ([]string, error) {
	key, err := l.libvirtKey(ctx)
	if err != nil {
		return nil, err
	}
	argv := []string{"/usr/bin/python3", "-c", holdDisks, key}
	for _, id := range ids {
		argv = append(argv, strconv.Itoa(id))
	}
	out, err := n.Exec(ctx, argv...)
	if err != nil {
		return nil, fmt.Errorf("lock the disks of guests on %s: %w", n.Name, err)
	}
	return strings.Fields(out), nil
}
