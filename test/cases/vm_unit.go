package cases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/drive/debian"
)

func init() {
	addVM("unit/systemd-inside", vmOne, systemdInside)
	addVM("unit/rehearse", vmOne, rehearsedWithSystemd)
	addVM("unit/reboot", vmOne, rebootedAsItRuns)
	addVM("unit/purge", vmOne, goneForGood)
	addVM("unit/container-reboots", vmOne, systemdRebootsInside)
}

const (
	scopeOfOne = "/sys/fs/cgroup/keepone.slice/keepone-one.scope"
	inside     = "keeponed helper exec --service one -- "
)

// debianInside gives the container systemd as its init, from the node's own /usr. The front-end is a unit
// in it. Apart from that mount, the container has the configuration that keepone writes.
const debianInside = `set -e
cd ` + kernelVolume + `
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

// withMemoryLimit and withLimits add limits to the container of debianInside.
const (
	withMemoryLimit = "echo 'lxc.cgroup2.memory.max = 200M' >>config\n"
	withLimits      = withMemoryLimit + "echo 'lxc.cgroup2.cpu.max = 50000 100000' >>config\n"
)

// systemdInside runs systemd in the container, in a scope of the node's systemd. The limits of the
// container's configuration apply, its console is in the journal, and a stop is clean.
func systemdInside(ctx context.Context, c *cluster) error {
	n := c.Node(1)
	if _, err := sh(ctx, n, debianInside+withLimits); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, n, "service", "restart", service, "--yes"); err != nil {
		return err
	}
	if err := confinedAtOnce(ctx, n); err != nil {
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
		if err := await(ctx, vmStep, look.line, func() error {
			out, err := sh(ctx, n, look.line)
			if err == nil {
				err = contains("it", out, []string{look.want})
			}
			return err
		}); err != nil {
			return err
		}
	}
	// A process that exceeds the container's memory limit is killed, and the front-end continues.
	out, err := sh(ctx, n, inside+"/bin/sh -c 'head -c 300M /dev/zero | tail -n 1 | wc -c'; cat "+payload+"/memory.events")
	if err == nil && strings.Contains(out, "oom_kill 0") {
		err = fmt.Errorf("300 MB fit into 200: %s", out)
	}
	if err != nil {
		return err
	}
	if err := c.awaitRunning(ctx, vmStep); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, n, "service", "stop", service, "--yes"); err != nil {
		return err
	}
	stopped, err := sh(ctx, n, "journalctl --no-pager -u keeponed | grep 'stopped service=one' | tail -n 1")
	if err != nil || strings.Contains(stopped, "did not shut down") {
		return errors.Join(err, fmt.Errorf("its init did not shut down when it was asked to: %s", stopped))
	}
	events, err := c.history(ctx, n)
	if err != nil {
		return err
	}
	if last := events[len(events)-1]; last.Kind == "contained" {
		return fmt.Errorf("it did not vacate: %+v", last)
	}
	_, err = sh(ctx, n, "! ls -d "+scopeOfOne+" 2>/dev/null")
	return err
}

// rehearsedWithSystemd rehearses with systemd in the clone, whose scope is limited. The only node can
// do that while the service is stopped.
func rehearsedWithSystemd(ctx context.Context, c *cluster) error {
	n := c.Node(1)
	if _, err := sh(ctx, n, debianInside+withLimits); err != nil {
		return err
	}
	// Not c.refused, whose time limit is too short for an emulated machine.
	refusal, _ := c.keepone(ctx, n, "service", "rehearse", service, "--", "true")
	if err := contains("the refusal", refusal, []string{"a rehearsal needs a node that may run one, is online and does not run it"}); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, n, "service", "stop", service, "--yes"); err != nil {
		return err
	}
	// An emulated machine needs minutes for it, longer than one command may take.
	if _, err := sh(ctx, n, `systemd-run --quiet --unit=trial sh -c "keepone service rehearse one -- sh -c 'systemctl --failed --no-pager; ls /sys/class/net; sleep 20' >/root/trial 2>&1; echo ended >>/root/trial"`); err != nil {
		return err
	}
	limits := ""
	if err := await(ctx, vmFormLimit, "the clone's scope", func() (err error) {
		limits, err = sh(ctx, n, `scope=keepone-rehearsal-one.scope
			systemctl is-active -q $scope && systemctl show -P MemoryMax -P CPUWeight $scope || { cat /root/trial; exit 1; }`)
		return err
	}); err != nil {
		return err
	}
	if !slices.Contains(strings.Fields(limits), "20") || strings.Contains(limits, "infinity") {
		return fmt.Errorf("the clone's scope has no limits: %s", limits)
	}
	if err := await(ctx, vmFormLimit, "the clone's AppArmor profile", func() error {
		_, err := sh(ctx, n, "sleep 5; grep 'rehearsals.* (enforce)' /sys/kernel/security/apparmor/profiles")
		return err
	}); err != nil {
		return err
	}
	out := ""
	if err := await(ctx, 2*vmFormLimit, "the end of the rehearsal", func() (err error) {
		// Each login takes processor time from the clone, which has a low priority.
		out, err = sh(ctx, n, "sleep 15; cat /root/trial; ls -d /sys/fs/cgroup/keepone-rehearsals/*/ /sys/fs/cgroup/system.slice/keepone-rehearsal* 2>/dev/null; true")
		return errors.Join(err, contains("it", "\n"+out+"\n", []string{"\nended\n"}))
	}); err != nil {
		return err
	}
	if err := contains("the rehearsal", out, []string{"0 loaded units", "\nlo\n", "Done: the command succeeded in a clone of one"}); err != nil {
		return err
	}
	if strings.Contains(out, "/sys/fs/cgroup") {
		return fmt.Errorf("the clone's cgroup is left: %s", out)
	}
	if err := noProfileOfClone(ctx, n); err != nil {
		return err
	}
	_, err := c.keepone(ctx, n, "service", "start", service)
	return err
}

// rebootedAsItRuns reboots a holder without a drain. The service is stopped and its volume released
// before systemd ends its scope.
func rebootedAsItRuns(ctx context.Context, c *cluster) error {
	n := c.Node(1)
	_, was, err := c.holder(ctx, n)
	if err != nil {
		return err
	}
	if _, err := sh(ctx, n, "systemd-run --quiet --on-active=1 systemctl reboot"); err != nil {
		return err
	}
	if err := await(ctx, vmTakeover, "service after the reboot", func() error {
		_, now, err := c.holder(ctx, n)
		if err == nil && now == was {
			err = fmt.Errorf("still at epoch %d", now)
		}
		return err
	}); err != nil {
		return err
	}
	events, err := c.history(ctx, n)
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
func goneForGood(ctx context.Context, c *cluster) error {
	n := c.Node(1)
	deb, _, err := packages(c.BinDir)
	if err != nil {
		return err
	}
	if err := put(ctx, n, "/root/keepone.deb", deb); err != nil {
		return err
	}
	if _, err := sh(ctx, n, "dpkg -P keepone 2>&1 | grep 'this node runs a service' && systemctl is-active keeponed"); err != nil {
		return fmt.Errorf("not refused: %w", err)
	}
	if _, err := c.keepone(ctx, n, "service", "stop", service, "--yes"); err != nil {
		return err
	}
	for _, look := range []struct{ after, line string }{
		{"a purge", `dpkg -P keepone >/dev/null 2>&1; grep keepone /proc/mounts; pgrep -a keepone
			ls -d /etc/keepone /var/lib/keepone /run/keepone /sys/fs/cgroup/keepone/* 2>/dev/null; dpkg -l keepone 2>/dev/null | grep ^.i; true`},
		{"an installation", `dpkg -i /root/keepone.deb >/dev/null || echo it failed; pgrep -a keepone
			systemctl is-active keeponed keepone-guard keepone-shutdown | grep -v inactive; find /etc/systemd/system -name 'keepone*.service'; true`},
	} {
		left, err := sh(ctx, n, look.line)
		if err != nil || left != "" {
			return errors.Join(err, fmt.Errorf("%s leaves %q", look.after, left))
		}
	}
	return nil
}

// systemdRebootsInside reboots a container with systemd. The run continues in the same scope, and
// the limits of its configuration still apply.
func systemdRebootsInside(ctx context.Context, c *cluster) error {
	n := c.Node(1)
	// The lab's probes fail the service after 2 s. An emulated machine needs longer to stop the
	// container's units, and keepone recognises a reboot only after that.
	const file = "/root/patient.toml"
	patient := func(text string) string { return strings.Replace(text, "failures = 4\n", "failures = 24\n", 1) }
	if err := c.edit(ctx, n, file, patient); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, n, "config", "apply", file, "--yes"); err != nil {
		return err
	}
	if _, err := sh(ctx, n, debianInside+withMemoryLimit); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, n, "service", "restart", service, "--yes"); err != nil {
		return err
	}
	_, epoch, err := c.holder(ctx, n)
	if err != nil {
		return err
	}
	before, err := c.history(ctx, n)
	if err != nil {
		return err
	}
	const init = "cat " + scopeOfOne + "/lxc.payload.one/init.scope/cgroup.procs"
	for range 2 {
		last, err := sh(ctx, n, init)
		if err != nil {
			return err
		}
		_, _ = sh(ctx, n, inside+"/bin/systemctl reboot") // the command may end with the container
		if err := await(ctx, vmTakeover, "next init", func() error {
			now, err := sh(ctx, n, init)
			if err == nil && now == last {
				err = errors.New("the last one still runs")
			}
			return err
		}); err != nil {
			return err
		}
		if err := c.awaitRunning(ctx, vmStep); err != nil {
			return err
		}
		if out, err := sh(ctx, n, "cat "+scopeOfOne+"/lxc.payload.one/memory.max"); err != nil || contains("memory.max", out, []string{"209715200"}) != nil {
			return errors.Join(fmt.Errorf("the limit is %s", out), err)
		}
	}
	after, err := c.history(ctx, n)
	if err == nil && len(after) != len(before) {
		err = fmt.Errorf("the reboots added events to the history: %+v", after[len(before):])
	}
	return errors.Join(err, c.staysAt(ctx, n, epoch), confinedAtOnce(ctx, n))
}
