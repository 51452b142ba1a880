package adopt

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

// oldServer is a server of the zone that is adopted, by its SERVER_ID.
type oldServer int

var oldServers = []oldServer{0, 1, 2}

func (z oldServer) name() string { return fmt.Sprint("fe", int(z)) }

func (z oldServer) address() string { return fmt.Sprint("10.77.0.", 61+int(z)) }

func (z oldServer) target() string { return "root@" + z.address() }

// others returns the other servers, ordered by ID.
func (z oldServer) others() []oldServer {
	return slices.DeleteFunc(slices.Clone(oldServers), func(other oldServer) bool { return other == z })
}

const zoneConf = `DB = [ BACKEND = "sqlite" ]
FEDERATION = [
    MODE      = "STANDALONE",
    ZONE_ID   = 0,
    SERVER_ID = %d
]
RAFT_LEADER_HOOK = [
    COMMAND = "raft/float",
    ARGUMENTS = "leader eth0 %[2]s/24"
]
RAFT_FOLLOWER_HOOK = [
    COMMAND = "raft/float",
    ARGUMENTS = "follower eth0 %[2]s/24"
]
`

// floatHook moves the floating address, and runs two units only on the leader. The kernel announces the addresses of a
// device when its hardware address is set.
const floatHook = `#!/bin/sh
if [ "$1" = leader ]; then
	ip address replace "$3" dev "$2"
	echo 1 >"/proc/sys/net/ipv4/conf/$2/arp_notify"
	ip link set dev "$2" address "$(cat "/sys/class/net/$2/address")"
	systemctl start opennebula-flow opennebula-gate
else
	ip address delete "$3" dev "$2" 2>/dev/null
	systemctl stop opennebula-flow opennebula-gate
fi
`

// idleUnit stands for another service of OpenNebula.
const idleUnit = "[Unit]\nBefore=opennebula.service\n[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"

func (z oldServer) files(floating string) map[string]string {
	files := harness.OldFiles(floating)
	for _, s := range oldServers {
		files["var/lib/one/servers"] += fmt.Sprintf("%d %s %s:2633\n", s, s.name(), s.address())
	}
	files["etc/hostname"] = z.name() + "\n"
	files["etc/one/oned.conf"] = fmt.Sprintf(zoneConf, z, floating)
	files["etc/systemd/network/eth0.network"] = "[Match]\nName=eth0\n[Network]\nAddress=" + z.address() + "/24\nIPv6AcceptRA=no\nKeepConfiguration=static\n"
	files["var/lib/one/remotes/hooks/raft/float"] = floatHook
	files["usr/lib/systemd/system/opennebula-flow.service"] = idleUnit
	files["usr/lib/systemd/system/opennebula-gate.service"] = idleUnit
	files["root/.bashrc"] = holdCommands
	return files
}

// finishServer enables OneGate in the root of a server, but not OneFlow. It removes MariaDB and Perl, which are three
// quarters of the system, because the cases repeat the copy many times.
const finishServer = `cd "$1"
systemctl --root="$1" enable opennebula-gate.service
systemctl --root="$1" disable mariadb.service
rm -r var/lib/mysql usr/share/mysql usr/share/perl usr/lib/*/perl
find usr/bin usr/sbin -type f -size +3M ! -name ` + lab.FrontendProgram + ` -delete`

// startZone creates three servers, and switches them on.
func (s *adoptSite) startZone(ctx context.Context) error {
	for _, z := range oldServers {
		if err := s.buildMachine(ctx, z.name(), 61+int(z), z.files(s.Address)); err != nil {
			return err
		}
		if _, err := lab.RunTool(ctx, "sh", "-ec", finishServer, "sh", s.host.Path(machinesFolder+z.name()+"/rootfs")); err != nil {
			return err
		}
	}
	return s.bootServers(ctx, oldServers...)
}

func (s *adoptSite) bootServers(ctx context.Context, servers ...oldServer) error {
	for _, z := range servers {
		if err := s.bootMachine(ctx, z.name()); err != nil {
			return err
		}
	}
	for _, z := range servers {
		if err := s.awaitMachine(ctx, z.name()); err != nil {
			return err
		}
	}
	return nil
}

// cutServers cuts the power of servers.
func (s *adoptSite) cutServers(ctx context.Context, servers ...oldServer) error {
	for _, z := range servers {
		if _, err := s.host.Exec(ctx, "lxc-stop", "--kill", "-n", z.name()); err != nil {
			return err
		}
	}
	return nil
}

// onServers runs a shell command on servers.
func (s *adoptSite) onServers(ctx context.Context, line string, servers ...oldServer) error {
	for _, z := range servers {
		if out, err := s.inMachine(ctx, z.name(), line); err != nil {
			return fmt.Errorf("%s on %s: %w: %s", line, z.name(), err, out)
		}
	}
	return nil
}

// awaitLeader returns the only one of some servers that has the floating address, when its hook has finished.
func (s *adoptSite) awaitLeader(ctx context.Context, servers ...oldServer) (leader oldServer, err error) {
	err = harness.Await(ctx, time.Minute, "one server with the floating address", func() error {
		holders := slices.DeleteFunc(slices.Clone(servers), func(z oldServer) bool {
			return s.onServers(ctx, "ip -o address show to "+s.Address+" | grep -q .", z) != nil
		})
		if len(holders) != 1 {
			return fmt.Errorf("these servers have it: %v", holders)
		}
		leader = holders[0]
		return s.onServers(ctx, "systemctl is-active opennebula-flow", leader)
	})
	return leader, err
}

// zoneRuns checks that all three servers run, with one leader that has every acknowledged record.
func (s *adoptSite) zoneRuns(ctx context.Context) error {
	if err := harness.Await(ctx, silenceBound, "the whole zone", func() error {
		if old, ours := s.host.Running(lab.FrontendProgram), s.node.Running(lab.FrontendProgram); old != len(oldServers) || ours != 0 {
			return fmt.Errorf("%d servers run, and %d front-ends of keepone", old, ours)
		}
		return nil
	}); err != nil {
		return err
	}
	if _, err := s.awaitLeader(ctx, oldServers...); err != nil {
		return err
	}
	return s.hasAllRecords(ctx)
}

// hasAllRecords checks that the front-end accepts records, and has all that were acknowledged. New users continue.
func (s *adoptSite) hasAllRecords(ctx context.Context) error {
	if _, err := s.users.AwaitAck(ctx, time.Now(), time.Minute); err != nil {
		return err
	}
	verdict, err := s.verify(ctx)
	s.Logf("%s", verdict)
	s.users = s.t.Client(ctx, s.Address)
	return errors.Join(err, s.referee.verdict())
}

// containerRuns checks that only the container runs, with every acknowledged record and the leader's units.
func (s *adoptSite) containerRuns(ctx context.Context) error {
	if err := s.hasAllRecords(ctx); err != nil {
		return err
	}
	isOff := "! systemctl is-active opennebula opennebula-flow opennebula-gate && ! ip -o address show to " + s.Address + " | grep ."
	if err := s.onServers(ctx, isOff, oldServers...); err != nil {
		return err
	}
	return harness.Await(ctx, time.Minute, "the leader's units in the container", func() error {
		_, err := s.inAdopted(ctx, "systemctl is-active opennebula-flow && systemctl is-active opennebula-gate")
		return err
	})
}

// inAdopted runs a shell command in keepone's container.
func (s *adoptSite) inAdopted(ctx context.Context, line string) (string, error) {
	return s.node.Exec(ctx, "lxc-attach", "-P", "/var/lib/keepone/volumes", "-n", "one", "--", "sh", "-c", line)
}

// undoArguments skip the hosts of the old front-end, which do not exist.
var undoArguments = []string{"adopt", "--undo", "--yes", "--checked", "kvm1,kvm2"}

// afterUndo checks that the zone runs without a trace of the adoption, and removes the volume.
func (s *adoptSite) afterUndo(ctx context.Context) error {
	s.users = s.t.Client(ctx, s.Address)
	if err := s.zoneRuns(ctx); err != nil {
		return err
	}
	if err := s.onServers(ctx, "! find /etc -name 'keepone-adopt*' | grep . && ! grep keepone-adopt /root/.ssh/authorized_keys", oldServers...); err != nil {
		return err
	}
	_, err := s.RBD(ctx, "rm", harness.Image)
	return err
}

// zoneRefused checks that keepone refuses an adoption with these words.
func (s *adoptSite) zoneRefused(ctx context.Context, args []string, words ...string) error {
	out, err := s.Keepone(ctx, s.node, append([]string{"adopt", "--size", "2G", "--yes"}, args...)...)
	if err == nil {
		return fmt.Errorf("keepone adopt %s is not refused", strings.Join(args, " "))
	}
	return harness.Contains("keepone adopt", out, append(words, "It was not changed"))
}

// zoneRefusals tries the floating address, the wrong machine for a server, and a server that is off.
func (s *adoptSite) zoneRefusals(ctx context.Context, leader oldServer) error {
	first, second := leader.others()[0], leader.others()[1]
	if err := errors.Join(
		s.zoneRefused(ctx, []string{"root@" + s.Address}, "the floating address of the zone"),
		s.zoneRefused(ctx, []string{first.target(), "--server", second.name() + "=" + leader.target()}, fmt.Sprintf("that machine has SERVER_ID = %d", leader)),
		s.cutServers(ctx, second),
		s.zoneRefused(ctx, []string{first.target()}, "can't be inspected as "+second.target(), fmt.Sprintf("onezone server-del 0 %d", second)),
	); err != nil {
		return err
	}
	return s.bootServers(ctx, second)
}

// adoptWithNewLeader adopts the zone through a follower. Another server becomes the leader during the first copy.
func (s *adoptSite) adoptWithNewLeader(ctx context.Context, leader oldServer) error {
	r, err := s.runUntilHeld(ctx, "copy", onlyLeader(leader), "adopt", leader.others()[0].target(), "--size", "2G", "--yes")
	if err != nil {
		return err
	}
	if err := s.onServers(ctx, "systemctl stop opennebula", leader); err != nil {
		return err
	}
	next, err := s.awaitLeader(ctx, leader.others()...)
	if err != nil {
		return err
	}
	if err := s.onServers(ctx, "systemctl start opennebula && touch /run/deliver && rm /run/hold", leader); err != nil {
		return err
	}
	code, err := r.Wait(5 * time.Minute)
	s.Logf("keepone adopt exited with %d: %s", code, r.Output())
	if err != nil || code != harness.ExitDone {
		return errors.Join(err, fmt.Errorf("exit code %d: %s", code, r.Output()))
	}
	return harness.Contains("keepone adopt", r.Output(), []string{"another server has become the leader", "(" + next.name() + ") has every change"})
}

func awaitOutput(ctx context.Context, r *lab.Process, words string) error {
	return harness.Await(ctx, 3*time.Minute, "a step of the adoption", func() error { return harness.Contains("keepone adopt", r.Output(), []string{words}) })
}

// adoptZone adopts a zone under load, reboots its servers, restores it, adopts it again and commits that.
func adoptZone(ctx context.Context, s *adoptSite) error {
	leader, err := s.awaitLeader(ctx, oldServers...)
	if err != nil {
		return err
	}
	if err := s.zoneRefusals(ctx, leader); err != nil {
		return err
	}
	if leader, err = s.awaitLeader(ctx, oldServers...); err != nil {
		return err
	}
	if err := s.adoptWithNewLeader(ctx, leader); err != nil {
		return err
	}
	if err := s.onServers(ctx, "! journalctl --unit opennebula | grep 'timed out'", oldServers...); err != nil {
		return fmt.Errorf("the switch has waited until systemd killed a server: %w", err)
	}
	if out, err := s.inAdopted(ctx, "! grep RAFT_ /etc/one/oned.conf && ! grep . /var/lib/one/servers"); err != nil {
		return fmt.Errorf("the container still knows the zone: %w: %s", err, out)
	}
	if err := errors.Join(s.containerRuns(ctx), s.cutServers(ctx, oldServers...), s.bootServers(ctx, oldServers...), s.containerRuns(ctx)); err != nil {
		return err
	}
	s.users.Stop()
	if _, err := s.Keepone(ctx, s.node, undoArguments...); err != nil {
		return err
	}
	if err := s.afterUndo(ctx); err != nil {
		return err
	}
	began := time.Now()
	if _, err := s.Keepone(ctx, s.node, "adopt", oldServers[0].target(), "--size", "2G", "--yes"); err != nil {
		return err
	}
	if _, err := s.Keepone(ctx, s.node, "adopt", "--commit", "--yes"); err != nil {
		return err
	}
	gap := s.users.GapAround(began)
	if err := errors.Join(s.containerRuns(ctx), s.onServers(ctx, "test -e /etc/keepone-adopt/committed", oldServers...)); err != nil {
		return err
	}
	return s.t.Summarize(fmt.Sprintf("downtime=%.1fs", gap.Length().Seconds()))
}
