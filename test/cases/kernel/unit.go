package kernel

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
)

const (
	scopeOfOne = "/sys/fs/cgroup/keepone.slice/keepone-one.scope"
	inside     = "keeponed helper exec --service one -- "
)

// withMemoryLimit and withLimits add limits to the container of DebianInside.
const (
	withMemoryLimit = "echo 'lxc.cgroup2.memory.max = 200M' >>config\n"
	withLimits      = withMemoryLimit + "echo 'lxc.cgroup2.cpu.max = 50000 100000' >>config\n"
)

// systemdInside runs systemd in the container, in a scope of the node's systemd. The limits of the
// container's configuration apply, its console is in the journal, and a stop is clean.
func systemdInside(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	if _, err := harness.Sh(ctx, n, machines.DebianInside+withLimits); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, "service", "restart", harness.Service, "--yes"); err != nil {
		return err
	}
	if err := machines.ConfinedAtOnce(ctx, n); err != nil {
		return err
	}
	payload := scopeOfOne + "/lxc.payload.one"
	for _, look := range []struct{ line, want string }{
		{"cat " + payload + "/memory.max " + payload + "/cpu.max", "209715200\n50000 100000"},
		{"ls -d " + payload + "/init.scope", "init.scope"}, // the cgroup belongs to the systemd inside
		{"systemctl status --no-pager keepone-one.scope", "Active: active (running)"},
		{"journalctl --no-pager -t one KEEPONE_SERVICE=one", "Multi-User System"},
		{inside + "/bin/systemctl --failed --no-pager", "0 loaded units"},
		{"journalctl --no-pager -u keeponed KEEPONE_SERVICE=one KEEPONE_KIND=started", "event id="},
	} {
		if err := harness.Await(ctx, machines.StepLimit, look.line, func() error {
			out, err := harness.Sh(ctx, n, look.line)
			if err == nil {
				err = harness.Contains("it", out, []string{look.want})
			}
			return err
		}); err != nil {
			return err
		}
	}
	// A process that exceeds the container's memory limit is killed, and the front-end continues.
	out, err := harness.Sh(ctx, n, inside+"/bin/sh -c 'head -c 300M /dev/zero | tail -n 1 | wc -c'; cat "+payload+"/memory.events")
	if err == nil && strings.Contains(out, "oom_kill 0") {
		err = fmt.Errorf("300 MB fit into 200: %s", out)
	}
	if err != nil {
		return err
	}
	if err := c.AwaitRunning(ctx, machines.StepLimit); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, "service", "stop", harness.Service, "--yes"); err != nil {
		return err
	}
	stopped, err := harness.Sh(ctx, n, "journalctl --no-pager -u keeponed | grep 'stopped service=one' | tail -n 1")
	if err != nil || strings.Contains(stopped, "did not shut down") {
		return errors.Join(err, fmt.Errorf("its init did not shut down when it was asked to: %s", stopped))
	}
	events, err := c.History(ctx, n)
	if err != nil {
		return err
	}
	if last := events[len(events)-1]; last.Kind == "contained" {
		return fmt.Errorf("it did not vacate: %+v", last)
	}
	_, err = harness.Sh(ctx, n, "! ls -d "+scopeOfOne+" 2>/dev/null")
	return err
}

// rehearsedWithSystemd rehearses with systemd in the clone, whose scope is limited. The only node can
// do that while the service is stopped.
func rehearsedWithSystemd(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	if _, err := harness.Sh(ctx, n, machines.DebianInside+withLimits); err != nil {
		return err
	}
	// Not c.refused, whose time limit is too short for an emulated machine.
	refusal, _ := c.Keepone(ctx, n, "service", "rehearse", harness.Service, "--", "true")
	if err := harness.Contains("the refusal", refusal, []string{"a rehearsal needs a node that may run one, is online and does not run it"}); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, "service", "stop", harness.Service, "--yes"); err != nil {
		return err
	}
	// An emulated machine needs minutes for it, longer than one command may take.
	if _, err := harness.Sh(ctx, n, `systemd-run --quiet --unit=trial sh -c "keepone service rehearse one -- sh -c 'systemctl --failed --no-pager; ls /sys/class/net; sleep 20' >/root/trial 2>&1; echo ended >>/root/trial"`); err != nil {
		return err
	}
	limits := ""
	if err := harness.Await(ctx, machines.FormLimit, "the clone's scope", func() (err error) {
		limits, err = harness.Sh(ctx, n, `scope=keepone-rehearsal-one.scope
			systemctl is-active -q $scope && systemctl show -P MemoryMax -P CPUWeight $scope || { cat /root/trial; exit 1; }`)
		return err
	}); err != nil {
		return err
	}
	if !slices.Contains(strings.Fields(limits), "20") || strings.Contains(limits, "infinity") {
		return fmt.Errorf("the clone's scope has no limits: %s", limits)
	}
	if err := harness.Await(ctx, machines.FormLimit, "the clone's AppArmor profile", func() error {
		_, err := harness.Sh(ctx, n, "sleep 5; grep 'rehearsals.* (enforce)' /sys/kernel/security/apparmor/profiles")
		return err
	}); err != nil {
		return err
	}
	out := ""
	if err := harness.Await(ctx, 2*machines.FormLimit, "the end of the rehearsal", func() (err error) {
		// Each login takes processor time from the clone, which has a low priority.
		out, err = harness.Sh(ctx, n, "sleep 15; cat /root/trial; ls -d /sys/fs/cgroup/keepone-rehearsals/*/ /sys/fs/cgroup/system.slice/keepone-rehearsal* 2>/dev/null; true")
		return errors.Join(err, harness.Contains("it", "\n"+out+"\n", []string{"\nended\n"}))
	}); err != nil {
		return err
	}
	if err := harness.Contains("the rehearsal", out, []string{"0 loaded units", "\nlo\n", "Done: the command succeeded in a clone of one"}); err != nil {
		return err
	}
	if strings.Contains(out, "/sys/fs/cgroup") {
		return fmt.Errorf("the clone's cgroup is left: %s", out)
	}
	if err := machines.NoProfileOfClone(ctx, n); err != nil {
		return err
	}
	_, err := c.Keepone(ctx, n, "service", "start", harness.Service)
	return err
}

// rebootedAsItRuns reboots a holder without a drain. The service is stopped and its volume released
// before systemd ends its scope.
func rebootedAsItRuns(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	_, was, err := c.Holder(ctx, n)
	if err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, n, "systemd-run --quiet --on-active=1 --timer-property=AccuracySec=100ms systemctl reboot"); err != nil {
		return err
	}
	if err := harness.Await(ctx, machines.TakeoverLimit, "service after the reboot", func() error {
		_, now, err := c.Holder(ctx, n)
		if err == nil && now == was {
			err = fmt.Errorf("still at epoch %d", now)
		}
		return err
	}); err != nil {
		return err
	}
	events, err := c.History(ctx, n)
	if err != nil {
		return err
	}
	for i := len(events) - 1; i >= 0; i-- {
		if e := events[i]; e.Kind == "vacated" {
			return nil
		} else if e.Kind == "contained" || e.Kind == "fence" || e.Kind == "failed" {
			return fmt.Errorf("it was not stopped in an orderly way: %+v", e)
		}
	}
	return errors.New("the volume was not released")
}

// goneForGood tries to remove the package while the service runs, which is refused. A purge after
// the stop leaves nothing, and after a new installation nothing is started or enabled.
func goneForGood(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	deb, _, err := packages(c.BinDir)
	if err != nil {
		return err
	}
	if err := harness.Put(ctx, n, "/root/keepone.deb", deb); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, n, "dpkg -P keepone 2>&1 | grep 'this node runs a service' && systemctl is-active keeponed"); err != nil {
		return fmt.Errorf("not refused: %w", err)
	}
	if _, err := c.Keepone(ctx, n, "service", "stop", harness.Service, "--yes"); err != nil {
		return err
	}
	for _, look := range []struct{ after, line string }{
		{"a purge", `dpkg -P keepone >/dev/null 2>&1; grep keepone /proc/mounts; pgrep -a keepone
			ls -d /etc/keepone /var/lib/keepone /run/keepone /sys/fs/cgroup/keepone/* 2>/dev/null; dpkg -l keepone 2>/dev/null | grep ^.i; true`},
		{"an installation", `dpkg -i /root/keepone.deb >/dev/null || echo it failed; pgrep -a keepone
			systemctl is-active keeponed keepone-guard keepone-shutdown | grep -v inactive; find /etc/systemd/system -name 'keepone*.service'; true`},
	} {
		left, err := harness.Sh(ctx, n, look.line)
		if err != nil || left != "" {
			return errors.Join(err, fmt.Errorf("%s leaves %q", look.after, left))
		}
	}
	return nil
}

// systemdRebootsInside reboots a container with systemd. The run continues in the same scope, and
// the limits of its configuration still apply.
func systemdRebootsInside(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	// The lab's probes fail the service after 2 s. An emulated machine needs longer to stop the
	// container's units, and keepone recognises a reboot only after that.
	const file = "/root/patient.toml"
	patient := func(text string) string { return strings.Replace(text, "failures = 4\n", "failures = 24\n", 1) }
	if err := c.Edit(ctx, n, file, patient); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, "config", "apply", file, "--yes"); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, n, machines.DebianInside+withMemoryLimit); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, "service", "restart", harness.Service, "--yes"); err != nil {
		return err
	}
	_, epoch, err := c.Holder(ctx, n)
	if err != nil {
		return err
	}
	before, err := c.History(ctx, n)
	if err != nil {
		return err
	}
	const init = "cat " + scopeOfOne + "/lxc.payload.one/init.scope/cgroup.procs"
	for range 2 {
		last, err := harness.Sh(ctx, n, init)
		if err != nil {
			return err
		}
		_, _ = harness.Sh(ctx, n, inside+"/bin/systemctl reboot") // the command may end with the container
		if err := harness.Await(ctx, machines.TakeoverLimit, "next init", func() error {
			now, err := harness.Sh(ctx, n, init)
			if err == nil && now == last {
				err = errors.New("the last one still runs")
			}
			return err
		}); err != nil {
			return err
		}
		if err := c.AwaitRunning(ctx, machines.StepLimit); err != nil {
			return err
		}
		if out, err := harness.Sh(ctx, n, "cat "+scopeOfOne+"/lxc.payload.one/memory.max"); err != nil || harness.Contains("memory.max", out, []string{"209715200"}) != nil {
			return errors.Join(fmt.Errorf("the limit is %s", out), err)
		}
	}
	after, err := c.History(ctx, n)
	if err == nil && len(after) != len(before) {
		err = fmt.Errorf("the reboots added events to the history: %+v", after[len(before):])
	}
	return errors.Join(err, c.StaysAt(ctx, n, epoch), machines.ConfinedAtOnce(ctx, n))
}
