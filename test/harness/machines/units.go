package machines

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/driver/debian"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// DebianInside gives the container systemd as its init, from the node's own /usr. The front-end is a unit
// in it. Apart from that mount, the container has the configuration that keepone writes.
const DebianInside = `set -e
cd ` + KernelVolume + `
mkdir new && cd new
mkdir -p usr etc/systemd/system/multi-user.target.wants var/lib var/log proc sys dev run tmp root opt
for dir in bin sbin lib lib64; do ln -s usr/$dir $dir; done
cp -a /etc/passwd /etc/group /etc/shadow /etc/nsswitch.conf /etc/ld.so.cache etc/
echo one >etc/hostname
echo 0123456789abcdef0123456789abcdef >etc/machine-id
cp ../rootfs/usr/bin/keepone-frontend opt/
cp -a ../rootfs/var/lib/one var/lib/
cat >etc/systemd/system/frontend.service <<END
[Service]
ExecStart=/opt/keepone-frontend
Restart=always
END
ln -s ../frontend.service etc/systemd/system/multi-user.target.wants/
ln -s /lib/systemd/system/multi-user.target etc/systemd/system/default.target
for unit in getty.target console-getty.service systemd-networkd.service; do ln -s /dev/null etc/systemd/system/$unit; done
cd ..
mv rootfs busybox && mv new rootfs
cat >config <<END
` + debian.ContainerConfig + `lxc.mount.entry = /usr usr none bind,ro 0 0
END
`

// StartUnits starts both daemons, and waits until they answer.
func StartUnits(ctx context.Context, n *lab.Node) error {
	_, err := harness.Sh(ctx, n, "systemctl start corosync pacemaker; until crm_node --partition 2>/dev/null; do sleep 1; done")
	return err
}
