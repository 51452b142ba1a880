package kernel

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
)

// slowModprobe delays each of the kernel's module requests as on a root disk that hardly answers,
// and records them. It also records the load and the guard's threads once a second.
const slowModprobe = `cat >/root/modprobe <<'END'
#!/bin/sh
echo "$*" >>/run/modprobe.log
sleep 15
END
chmod +x /root/modprobe
: >/run/modprobe.log
echo /root/modprobe >/proc/sys/kernel/modprobe
cat >/root/watch <<'END'
guard=$(systemctl show -P MainPID keepone-guard)
while sleep 1; do read load rest </proc/loadavg; set -- /proc/$guard/task/*; echo $load $#; done >/run/load.log
END
setsid sh /root/watch >/dev/null 2>&1 </dev/null &`

// endLease suspends the leading daemon until the guard has stopped the service at the end of its
// lease, and prints the kernel's module requests. The daemon continues before systemd's watchdog
// notices. The guard pauses the service first, and kills it because the script thaws it.
const endLease = `contained() { grep -cs 'contained lease has ended' /run/keepone/services/one/marks; }
was=$(contained); daemon=$(systemctl show -P MainPID keeponed); kill -STOP $daemon
cgroup=$(sed -n 's/.*"Run": "\(.*\)".*/\1/p' /run/keepone/services/one/record.json)
for i in $(seq 20); do [ "$(contained)" = "$was" ] || break; echo 0 >"$cgroup/cgroup.freeze" || true; sleep 1; done
asked=$(cat /run/modprobe.log); now=$(contained)
kill -CONT $daemon
echo "$asked"
[ "$now" != "$was" ]`

// containsWithSlowModprobe ends a lease on a node whose kernel takes 15 s to load a module. The
// container's link disappears with the container, and some ways to ask for a missing link make the
// kernel load a module. The guard must stop the service at its first try (I5), the node must stay
// responsive, and its daemon must survive.
func containsWithSlowModprobe(ctx context.Context, c *harness.Cluster) error {
	const maxLoad, maxThreads = 3, 12 // above the values before; the guard has half as many threads
	n := c.Node(1)
	before, err := harness.Sh(ctx, n, "cut -d' ' -f1 /proc/loadavg; systemctl show -P MainPID keeponed")
	if err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, n, slowModprobe); err != nil {
		return err
	}
	asked, late := harness.Sh(ctx, n, endLease)
	if late != nil {
		late = fmt.Errorf("not contained: %w", late)
	}
	if strings.Contains(asked, "ko-") {
		late = errors.Join(late, fmt.Errorf("the kernel ran modprobe for a container's link: %s", asked))
	}
	back := c.AwaitRunning(ctx, machines.FormLimit)
	after, err := harness.Sh(ctx, n, "cat /run/load.log; systemctl show -P MainPID keeponed")
	if err != nil {
		return errors.Join(late, back, err)
	}
	was, is := strings.Fields(before), strings.Fields(after)
	daemon := is[len(is)-1]
	highest := [2]float64{} // load, threads
	for i, word := range is[:len(is)-1] {
		figure, err := strconv.ParseFloat(word, 64)
		if err != nil {
			return fmt.Errorf("read load of %s: %w", n.Name, err)
		}
		highest[i%2] = max(highest[i%2], figure)
	}
	c.Logf("load %s, then at most %.2f; at most %.0f threads of the guard", was[0], highest[0], highest[1])
	load, err := strconv.ParseFloat(was[0], 64)
	if err == nil && (highest[0] > load+maxLoad || highest[1] > maxThreads) {
		err = fmt.Errorf("the guard made the node busy: load %.2f after %.2f, %.0f threads", highest[0], load, highest[1])
	}
	if daemon != was[1] {
		err = errors.Join(err, fmt.Errorf("keeponed was restarted: it was %s, is %s", was[1], daemon))
	}
	again, logErr := harness.Sh(ctx, n, "journalctl --no-pager -u keepone-guard | grep \"the service can't be stopped\" || true")
	if again != "" {
		err = errors.Join(err, errors.New(again))
	}
	return errors.Join(late, back, err, logErr, guardContained(ctx, c, n))
}
