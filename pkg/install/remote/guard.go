package remote

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/admin/console"
)

// GuardStep asks the cluster about the host that has one of the names. It returns the host's name in the cluster
// document, and the text of its guard's configuration if that was asked for.
type GuardStep func(ctx context.Context, names []string) (name, conf string, err error)

// GuardSteps are the cluster's part of AddGuards and RemoveGuards.
type GuardSteps struct {
	Conf   GuardStep
	Add    GuardStep // returns when the nodes receive the guard's heartbeats
	Remove GuardStep
}

// The files on a host. They differ from those of the package, which the host can get later.
const (
	guardProgram  = "/usr/local/lib/keepone/keepone-guard"
	guardConf     = "/etc/keepone/host-guard.conf"
	guardUnit     = "keepone-host-guard.service"
	guardUnitFile = "/etc/systemd/system/" + guardUnit

	watchProgram  = "/usr/local/lib/keepone/keepone-host"
	watchUnit     = "keepone-host-ceph.service"
	watchUnitFile = "/etc/systemd/system/" + watchUnit
)

// guardUnitText has the same priorities as keepone-guard.service. The guard of a standalone host stops no
// services, so its sandbox is stricter.
const guardUnitText = `# Installed by "keepone host add". If this unit is stopped and the front-end can't log in here, the host
# is powered off. "keepone host remove" removes it safely.
[Unit]
Description=keepone guard: heartbeats of this KVM host
After=network.target
Before=libvirtd.service libvirt-guests.service
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart=` + guardProgram + ` --run-dir /run/keepone-host --conf ` + guardConf + `
RuntimeDirectory=keepone-host
RuntimeDirectoryPreserve=yes
Restart=always
RestartSec=100ms
WatchdogSec=10
TimeoutStartSec=15
OOMScoreAdjust=-1000
LimitMEMLOCK=infinity
NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=yes
RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6

[Install]
WantedBy=multi-user.target
`

// watchUnitText is a unit of its own, because the guard starts no processes.
const watchUnitText = `# Installed by "keepone host add", and removed by "keepone host remove".
[Unit]
Description=keepone: report crashed VMs of this KVM host, and destroy its VMs if it is cut off from Ceph
After=network.target

[Service]
ExecStart=` + watchProgram + ` watch-ceph
Restart=always
RestartSec=5
NoNewPrivileges=yes
ProtectSystem=full
ProtectHome=read-only

[Install]
WantedBy=multi-user.target
`

const hostFactsScript = `echo "user $(id -u)"; echo "machine $(uname -m)"; echo "name $(uname -n)"
[ ! -d /run/systemd/system ] || echo "systemd yes"`

// putScript replaces the file $1 by standard input, with the mode $2. The file is on disk afterwards.
const putScript = `set -eu
umask 022
mkdir -p "${1%/*}"
umask 077
cat >"$1.new"
chmod "$2" "$1.new"
sync "$1.new"
mv "$1.new" "$1"`

const (
	startGuardScript  = `systemctl daemon-reload && systemctl --quiet enable "$@" && systemctl restart "$@"`
	removeGuardScript = `[ ! -e "$2" ] || systemctl --quiet disable --now "$1" || exit; shift; rm -f "$@" && systemctl daemon-reload`
)

// AddGuards installs keepone-guard on each target. A target that fails does not stop the others.
func AddGuards(ctx context.Context, c *console.Console, targets []string, steps GuardSteps) error {
	own, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find keepone-guard: %w", err)
	}
	program, err := os.ReadFile(filepath.Join(filepath.Dir(own), "keepone-guard"))
	if err != nil {
		return fmt.Errorf("read keepone-guard: %w", err)
	}
	watcher, err := os.ReadFile(filepath.Join(filepath.Dir(own), "keepone-host"))
	if err != nil {
		return fmt.Errorf("read keepone-host: %w", err)
	}
	return eachHost(c, targets, "add", func(host sshNode) error {
		host, names, err := checkHost(ctx, c, host)
		if err != nil {
			return err
		}
		name, conf, err := steps.Conf(ctx, names)
		if err != nil {
			return err
		}
		files := [][3]string{
			{guardProgram, "755", string(program)},
			{guardConf, "600", conf},
			{guardUnitFile, "644", guardUnitText},
			{watchProgram, "755", string(watcher)},
			{watchUnitFile, "644", watchUnitText},
		}
		for _, file := range files {
			if _, err := host.run(ctx, installTimeout, strings.NewReader(file[2]), putScript, file[0], file[1]); err != nil {
				return fmt.Errorf("write %s: %w", file[0], err)
			}
		}
		if _, err := host.run(ctx, connectTimeout, nil, startGuardScript, guardUnit, watchUnit); err != nil {
			return fmt.Errorf("start %s: %w", guardUnit, err)
		}
		if _, _, err := steps.Add(ctx, []string{name}); err != nil {
			return err
		}
		c.Printf("Done: %s runs keepone-guard, and every node that is online receives its heartbeats.\n", name)
		return nil
	})
}

// RemoveGuards removes keepone-guard from each target. It tells the cluster first, because the cluster would power
// off a host whose heartbeats stop.
func RemoveGuards(ctx context.Context, c *console.Console, targets []string, steps GuardSteps) error {
	return eachHost(c, targets, "remove", func(host sshNode) error {
		host, names, unreachable := checkHost(ctx, c, host)
		name, _, err := steps.Remove(ctx, names)
		if err != nil {
			return errors.Join(err, unreachable)
		}
		c.Printf("keepone no longer expects heartbeats from %s.\n", name)
		if unreachable != nil {
			return fmt.Errorf("its files were not removed: %w", unreachable)
		}
		if _, err := host.run(ctx, connectTimeout, nil, removeGuardScript, guardUnit, guardUnitFile, guardConf, guardProgram); err != nil {
			return fmt.Errorf("remove %s: %w", guardUnit, err)
		}
		if _, err := host.run(ctx, connectTimeout, nil, removeGuardScript, watchUnit, watchUnitFile, watchProgram); err != nil {
			return fmt.Errorf("remove %s: %w", watchUnit, err)
		}
		c.Printf("Done: keepone-guard is removed from %s.\n", name)
		return nil
	})
}

// eachHost does the work of `keepone host VERB` for each target.
func eachHost(c *console.Console, targets []string, verb string, do func(sshNode) error) error {
	dir, err := os.MkdirTemp("", "keepone-")
	if err != nil {
		return fmt.Errorf("%s hosts: %w", verb, err)
	}
	defer os.RemoveAll(dir)
	hosts, err := newSSHNodes(targets, dir, c.Err)
	if err != nil {
		return err
	}
	var failed []string
	for _, host := range hosts {
		err := do(host)
		host.client.Close()
		if err != nil && len(hosts) == 1 {
			return fmt.Errorf("%s: %w", host.target, err)
		}
		if err != nil {
			c.Notice("keepone: %s: %v", host.target, err)
			failed = append(failed, host.target)
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("%w: %d of %d hosts. Correct the cause, then run `keepone host %s %s`", console.ErrFailed, len(failed), len(targets), verb, strings.Join(failed, " "))
	}
	return nil
}

// checkHost returns the host with commands that run as root, its names, and an error if this node's guard can't run there.
func checkHost(ctx context.Context, c *console.Console, login sshNode) (host sshNode, names []string, err error) {
	names = []string{login.client.Destination}
	if host, err = login.asRoot(ctx, c); err != nil {
		return host, names, err
	}
	out, err := host.run(ctx, connectTimeout, nil, hostFactsScript)
	if err != nil {
		return host, names, err
	}
	facts := map[string]string{}
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		facts[key] = value
	}
	var here unix.Utsname
	if err := unix.Uname(&here); err != nil {
		return host, names, fmt.Errorf("read this node's architecture: %w", err)
	}
	names = append(names, facts["name"])
	switch {
	case facts["user"] != "0":
		err = errors.New("the user is not root, and only root can install keepone-guard")
	case facts["machine"] != unix.ByteSliceToString(here.Machine[:]):
		err = fmt.Errorf("it has the architecture %s, and this node's keepone-guard is for %s", facts["machine"], unix.ByteSliceToString(here.Machine[:]))
	case facts["systemd"] == "":
		err = errors.New("it does not run systemd, which is needed to start keepone-guard")
	}
	return host, names, err
}
