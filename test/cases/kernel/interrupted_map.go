package kernel

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// interruptMap starts the service, and kills its start while the kernel takes the image's lock, as the
// guard does when the lease expires. A wrapper of rbd delays the packets to Ceph, which makes that moment
// long enough. The daemon is suspended until the mapper has exited, as on a node that is starved. It
// continues before systemd's watchdog notices.
const interruptMap = `set -e
link=$(ip -o route get ` + lab.LabAddress + ` | sed 's/.* dev \([^ ]*\).*/\1/')
daemon=$(systemctl show -P MainPID keeponed)
record=/run/keepone/services/one/record.json
start=$(sed -n 's/.*"Run": "\(.*\)".*/\1/p' $record)
mapper=$(sed -n 's/.*"Map": "\(.*\)".*/\1/p' $record)
poll() {
	end=$(($(date +%s) + 50))
	until "$@"; do
		[ $(date +%s) -lt $end ] || { echo "timeout: $*"; exit 1; }
		sleep 0.1
	done
}
takes_lock() { grep -qs rbd_acquire_lock /proc/[0-9]*/stack; }
mapper_has_exited() { grep -q 'populated 0' $mapper/cgroup.events; }
cat >/usr/local/sbin/rbd <<END
#!/bin/sh
case "\$*" in *"device map"*) tc qdisc add dev $link root netem delay 500ms ;; esac
exec /usr/bin/rbd "\$@"
END
chmod +x /usr/local/sbin/rbd
trap 'rm /usr/local/sbin/rbd; tc qdisc del dev $link root || true; kill -CONT $daemon' EXIT
keepone service start one --yes >/dev/null 2>&1 </dev/null &
poll takes_lock
kill -STOP $daemon
echo 1 >$start/cgroup.kill
poll mapper_has_exited
ls /sys/bus/rbd/devices`

// recoversFromInterruptedMap kills `rbd map` after the kernel has requested the image's lock. The
// kernel then drops its client without releasing the lock, and the node has neither a process nor a
// device that would show it. The stop must not report the volume as vacated (I3), so that the lock is
// broken and the service starts without an operator.
func recoversFromInterruptedMap(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	if _, err := c.Keepone(ctx, n, "service", "stop", harness.Service, "--yes"); err != nil {
		return err
	}
	devices, err := harness.Sh(ctx, n, interruptMap)
	if err != nil {
		return fmt.Errorf("interrupt the start: %w", err)
	}
	if devices != "" {
		return fmt.Errorf("the start was interrupted too late, because the kernel has mapped the image: %s", devices)
	}
	if err := c.AwaitRunning(ctx, machines.TakeoverLimit); err != nil {
		return err
	}
	log, err := harness.Sh(ctx, n, "dmesg | grep 'rbd.*failed to unlock' || true")
	if err != nil {
		return err
	}
	if log == "" {
		return errors.New("the kernel has released its lock, so this shows nothing")
	}
	return nil
}
