package opennebula

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	// repairStartLimit is enough for the container with systemd on a busy machine.
	repairStartLimit = 35 * time.Second

	// breakOned makes oned's unit fail on every node, as an error in its configuration does.
	breakOned = `mkdir -p ${0%/*} && printf '[Service]\nRestart=no\nExecStartPre=/bin/false\n' >$0 && sync -f $0 &&
systemctl daemon-reload && ! systemctl restart opennebula`
	repairOned  = `rm $0 && systemctl daemon-reload && systemctl start opennebula`
	brokenStart = "/etc/systemd/system/opennebula.service.d/broken.conf"

	// bootMark is lost when the container is restarted.
	bootMark = "/run/same-boot"
)

func withRepairStartLimit(c *harness.Cluster) {
	text := strings.Replace(c.Text(), "start_limit = \"30s\"\nstop_limit = \"10s\"\n", "", 1)
	c.Document = strings.Replace(text, "[service.volume]", fmt.Sprintf("start_limit = %q\n[service.volume]", repairStartLimit), 1)
}

// repairedInPlace stops and breaks oned. The container keeps running while an operator works there, but not when its node is
// lost. It then stays on the last node that keepone has tried, where the repair ends the outage.
func repairedInPlace(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	ask := c.AnyUp(holder)
	run := func(n *lab.Node, script, argument string) error {
		out, err := insideWith(ctx, c, n, script, argument)
		if err != nil {
			return fmt.Errorf("in the container: %s: %w: %s", script, err, out)
		}
		return nil
	}
	if err := run(holder, `touch $0 && systemctl stop opennebula`, bootMark); err != nil {
		return err
	}
	if err := c.AwaitSaid(ctx, time.Minute, ask, harness.Look, "keepone waits for its repair", "opennebula.service was stopped in its container"); err != nil {
		return err
	}
	detach := attachShell(ctx, holder)
	defer detach()
	if err := c.AwaitSaid(ctx, time.Minute, ask, harness.Look, "an operator uses a shell in its container"); err != nil {
		return err
	}
	if err := run(holder, breakOned, brokenStart); err != nil {
		return err
	}
	if err := c.AwaitSaid(ctx, time.Minute, ask, harness.Look, "an operator uses a shell", "opennebula.service has failed in its container"); err != nil {
		return err
	}
	if err := errors.Join(run(holder, `test -e $0`, bootMark), harness.PowerCut(ctx, holder)); err != nil {
		return err
	}

	if err := c.AwaitSaid(ctx, 2*repairStartLimit+time.Minute, ask, harness.Look, "its start has timed out on", "the fault is probably in the container"); err != nil {
		return err
	}
	grant, err := c.LastEvent(ctx, ask, "grant")
	if err != nil {
		return err
	}
	at := slices.IndexFunc(c.Nodes(), func(n *lab.Node) bool { return n.Name == grant.To })
	if at < 0 {
		return fmt.Errorf("the newest grant is for %q", grant.To)
	}
	last := c.Nodes()[at]
	if err := errors.Join(run(last, `touch $0`, bootMark), run(last, repairOned, brokenStart)); err != nil {
		return err
	}
	return errors.Join(c.AwaitRunning(ctx, time.Minute), run(last, `test -e $0`, bootMark))
}

// attachShell opens a shell with a terminal in the container, as the manual describes it.
func attachShell(ctx context.Context, holder *lab.Node) (detach func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		// It ends with an error when it is canceled. If it does not start, the status does not show it.
		_, _ = holder.Exec(ctx, "sh", "-c", `sleep 600 | script -qc "lxc-attach -P /var/lib/keepone/volumes -n $0" /dev/null`, harness.Service)
	}()
	return func() {
		cancel()
		<-ended
	}
}
