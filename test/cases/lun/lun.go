package lun

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// san is a cluster whose volume is on a LUN of the kernel's target, with two paths from each node.
type san struct {
	harness.Plant
	target *lab.Node
	lun    string
}

const (
	targetName = "iqn.2026-01.test.lab:target"
	// backing has the LUN's storage in a device whose size can change.
	backing    = `modprobe dm-mod; dmsetup create back --table "0 $(cat /root/sectors) linear /dev/vdb 0"`
	emulatePR  = "/sys/kernel/config/target/core/iblock_0/one/attrib/emulate_pr"
	targetKeys = "/sys/kernel/config/target/core/iblock_0/one/pr/res_pr_registered_i_pts"
)

// parts goes on after a part that has failed, if the cluster recovers.
func (s *san) parts(all ...func() error) (failed error) {
	for i, part := range all {
		err := part()
		if s.Logf("part %d has ended: %v", i, err); err == nil {
			continue
		}
		if failed = errors.Join(failed, fmt.Errorf("part %d: %w", i, err)); harness.InTurn(s.drop(), s.whole) != nil {
			break
		}
	}
	return failed
}

// on returns a step that runs a script.
func (s *san) on(n *lab.Node, script string) func() error {
	return func() error {
		out, err := harness.Sh(s.Ctx, n, script)
		s.Logf("%s: %s\n%s", n.Name, script, out)
		return err
	}
}

// applies returns a step that changes the cluster document.
func (s *san) applies(n *lab.Node, document string) func() error {
	return func() error {
		return harness.InTurn(func() error { return harness.Put(s.Ctx, n, harness.ClusterFile, document) }, s.Prints(n, "config apply --yes "+harness.ClusterFile, true))
	}
}

func (s *san) awaitPaths(n *lab.Node) error {
	return harness.Await(s.Ctx, machines.StepLimit, "two paths on "+n.Name, func() error {
		_, err := harness.Sh(s.Ctx, n, `sleep 1; [ "$(multipathd show paths format '%t %T' | grep -c 'active *ready')" = 2 ]`)
		return err
	})
}

// refusesVolume finds a foreign volume group on the LUN, and then too little room.
func (s *san) refusesVolume() error {
	first := s.Node(1)
	return harness.InTurn(
		s.on(first, "pvcreate -q "+s.lun), s.Prints(first, "volume create one --size 256M --from /root/front-end.tar", false, "contains other data (LVM2_member)"),
		s.on(first, "wipefs --all "+s.lun), s.Prints(first, "volume create one --size 400M --from /root/front-end.tar", false, "has 300 MiB, and the volume needs 400 MiB"),
	)
}

func (s *san) looks() error {
	first := s.Node(1)
	return harness.InTurn(
		s.Shows(machines.StepLimit, "doctor --all", "its reservations survive a power failure of the target"), s.Shows(machines.StepLimit, "fence check", harness.CanBeFenced),
		s.Prints(first, "what-if --lose n2", true), s.Prints(first, "volume snapshot one", false, "one is on a LUN without `thin = true`"), s.ownKeys,
		s.on(first, "systemctl show --property After keepone-shutdown.service | grep -w open-iscsi.service"),
		s.on(first, "dd if="+s.lun+` bs=512 count=1 iflag=direct | grep -a '"Owner":"[^"]*/one"'`),
	)
}

// ownKeys waits until the holder has the reservation, and the only keys: one for each path.
func (s *san) ownKeys() error {
	return harness.Await(s.Ctx, machines.StepLimit, "the keys of the holder", func() error {
		holder, epoch, err := s.Holder(s.Ctx, s.AnyUp())
		if err != nil {
			return err
		}
		out, err := harness.Sh(s.Ctx, holder, "sleep 1; sg_persist -n -k "+s.lun+"; sg_persist -n -r "+s.lun)
		if ours := regexp.MustCompile(fmt.Sprintf(`0x4b\w{6}%08x`, epoch)); err == nil && len(ours.FindAllString(out, -1)) != 3 {
			err = errors.New(out)
		}
		return errors.Join(err, harness.Contains("sg_persist", out, []string{"2 registered reservation keys", "Write Exclusive, registrants only"}))
	})
}

// refusedWrite writes zeros to a free block of keepone's area.
func (s *san) refusedWrite(n *lab.Node) func() error {
	return s.on(n, "for path in /dev/sd?; do sg_turs $path; sg_turs $path; sg_raw -s 512 -i /dev/zero $path 2a 00 00 00 00 64 00 00 01 00; [ $? = 24 ] || exit 1; done") // WRITE(10); 24: a conflict
}

// measure logs how long a client gets no answer after a fault of the holder. It asks no node meanwhile, which would
// slow the emulated machines down.
func (s *san) measure(what string, bad func() error) (lab.Verdict, error) {
	client := s.Client(s.Ctx, s.Address)
	defer client.Stop()
	if _, err := client.AwaitAck(s.Ctx, time.Now(), machines.StepLimit); err != nil {
		return lab.Verdict{}, err
	}
	began := time.Now()
	if err := bad(); err != nil {
		return lab.Verdict{}, err
	}
	answered, err := client.AwaitAck(s.Ctx, time.Now().Add(time.Second), machines.TakeoverLimit)
	if client.Stop(); err != nil {
		return lab.Verdict{}, err
	}
	v, err := client.Verify(s.Ctx)
	s.Logf("figure: %s: answers again after %.1f s, %s", what, answered.Sub(began).Seconds(), v)
	return v, err
}

// lose returns the holder that it has struck.
func (s *san) lose(what, proof string, bad func(*lab.Node) error) (*lab.Node, error) {
	from, _, err := s.Holder(s.Ctx, s.AnyUp())
	if err != nil {
		return nil, err
	}
	v, err := s.measure("keepone, "+what, func() error { return bad(from) })
	if err != nil {
		return nil, err
	}
	t := harness.Takeover{From: from}
	if t.To, err = s.AwaitHolder(s.Ctx, machines.StepLimit, from); err == nil {
		t.Event, err = s.LastEvent(s.Ctx, t.To, "failover")
	}
	if err != nil {
		return nil, err
	}
	s.Logf("%+v", t.Event)
	return from, errors.Join(harness.NothingLost(v), harness.Named(t, proof))
}

func (s *san) whole() error {
	return harness.InTurn(func() error { return s.AwaitOnline(s.Ctx, machines.FormLimit) }, func() error { return s.AwaitRunning(s.Ctx, machines.FormLimit) },
		func() error { return s.AwaitCandidates(s.Ctx, machines.FormLimit) }, s.ownKeys)
}

// hangingHolder goes on after the failover, with its file system mounted.
func (s *san) hangingHolder() error {
	from, err := s.lose("hang", "storage", func(n *lab.Node) error { return n.Pause(s.Ctx) })
	if err != nil {
		return err
	}
	return s.whileWriting(func() error { return from.Continue(s.Ctx) }, s.whole, func() error { return s.awaitPaths(from) }, s.refusedWrite(from))
}

func (s *san) powerCut() error { return s.cut("power cut", s.whole) }

func (s *san) cut(what string, whole func() error) error {
	from, err := s.lose(what, "bmc-off", func(n *lab.Node) error { return n.PowerCut(s.Ctx) })
	if err != nil {
		return err
	}
	return harness.InTurn(s.SwitchOn(from), whole, func() error { return s.awaitPaths(from) })
}

// whileWriting runs steps, after which no acknowledged record may be lost.
func (s *san) whileWriting(steps ...func() error) error {
	client := s.Client(s.Ctx, s.Address)
	defer client.Stop()
	acknowledged := func() error { _, err := client.AwaitAck(s.Ctx, time.Now(), machines.TakeoverLimit); return err }
	return harness.InTurn(acknowledged, func() error { return harness.InTurn(steps...) }, acknowledged, func() error {
		client.Stop()
		v, err := client.Verify(s.Ctx)
		return errors.Join(err, harness.NothingLost(v))
	})
}

// drop has the target drop what comes to some of its addresses.
func (s *san) drop(addresses ...string) func() error {
	script := "nft flush ruleset"
	if len(addresses) > 0 {
		script += "; nft 'add table ip san; add chain ip san in { type filter hook input priority 0; }; add rule ip san in ip daddr { " + strings.Join(addresses, ", ") + " } tcp dport 3260 drop'"
	}
	return s.on(s.target, script)
}

// pathLost moves the service while a path is away. That path gets the key when it is back, and then carries all writes.
func (s *san) pathLost() error {
	var holder *lab.Node
	var epoch uint64
	note := func() (err error) { holder, epoch, err = s.Holder(s.Ctx, s.AnyUp()); return err }
	return s.whileWriting(
		s.drop(s.target.Address(1)), s.awaitPathLoss, s.Prints(s.Node(1), "switchover one --yes", true), note,
		s.drop(), s.ownKeys, func() error { return s.awaitPaths(holder) },
		s.drop(s.target.Address(0)), s.awaitPathLoss, func() error { _, err := s.awaitAnswer(); return err }, s.drop(),
		func() error { return s.StaysAt(s.Ctx, holder, epoch) }, s.whole,
	)
}

func (s *san) awaitAnswer() (time.Time, error) {
	client := s.Client(s.Ctx, s.Address)
	defer client.Stop()
	return client.AwaitAck(s.Ctx, time.Now(), machines.StepLimit)
}

// isLarger checks the holder's file system.
func (s *san) isLarger(mib int) func() error {
	return s.withHolder(func(holder, _ *lab.Node) error {
		return s.on(holder, fmt.Sprintf("[ $(df -m --output=size %s | tail -1) -gt %d ]", machines.KernelVolume, mib))()
	})
}

func (s *san) growTarget() error {
	return s.on(s.target, `echo 921600 >/root/sectors; sync -f /root; dmsetup reload back --table "0 921600 linear /dev/vdb 0" && dmsetup resume back`)()
}

// grow happens while a path is down, and is followed by a move. Each node gives its multipath device the new size
// without that path, and gets the path back.
func (s *san) grow() error {
	allPaths := func() error { return harness.Each(s.Nodes(), s.awaitPaths) }
	return s.whileWriting(
		allPaths, s.Prints(s.Node(1), "volume grow one --size 400M --yes", false, "grow it on its target"),
		s.drop(s.target.Address(0)), s.awaitPathLoss,
		s.growTarget, s.Prints(s.Node(1), "volume grow one --size 400M --yes", true), s.isLarger(330),
		func() error { return harness.Each(s.Nodes(), s.awaitGrownMap) },
		s.drop(), allPaths, s.whole, s.move, s.isLarger(330),
	)
}

// awaitPathLoss waits for iSCSI and multipathd, which need 15 s to give a path up.
func (s *san) awaitPathLoss() error { return s.PassOnNodes(s.Ctx, 25*time.Second) }

// multipathDevice sets $map to the directory of the multipath device in sysfs, for the rest of a script.
const multipathDevice = `map=$(dirname $(dirname $(grep -l ^mpath- /sys/block/dm-*/dm/uuid))); `

func (s *san) awaitGrownMap(n *lab.Node) error {
	return harness.Await(s.Ctx, machines.StepLimit, "a larger multipath device on "+n.Name, func() error {
		_, err := harness.Sh(s.Ctx, n, "sleep 1; "+multipathDevice+`[ "$(cat $map/size)" = 921600 ]`)
		return err
	})
}

// writeCache starts the service after all nodes have scanned their paths while the target reported no write cache.
// Under a reservation, tgt leaves a node in the same state. The holder must send flushes. The service is stopped
// meanwhile, because without a cache the kernel's target refuses writes with FUA.
func (s *san) writeCache() error {
	targetReports := func(mode string) func() error {
		return s.on(s.target, fmt.Sprintf(`echo %q >/sys/block/$(dmsetup info -c --noheadings -o blkdevname back)/queue/write_cache`, mode))
	}
	rescan := func(n *lab.Node) error {
		return s.on(n, multipathDevice+`for path in /sys/block/sd?; do echo 1 >$path/device/rescan; done
			multipathd reload map $(cat $map/dm/name) && grep -x 'write through' $map/queue/write_cache`)()
	}
	first := s.Node(1)
	prepared := harness.InTurn(s.Prints(first, "service stop one --yes", true), targetReports("write through"), func() error { return harness.Each(s.Nodes(), rescan) })
	return errors.Join(prepared, harness.InTurn(
		targetReports("write back"), s.Prints(first, "service start one", true), s.whole,
		s.withHolder(func(holder, _ *lab.Node) error {
			return s.on(holder, multipathDevice+`grep -x 'write back' $map/holders/*/queue/write_cache`)()
		}),
	))
}

func (s *san) targetAway() error {
	return s.whileWriting(s.drop(s.target.Address(0), s.target.Address(1)), func() error { return s.PassOnNodes(s.Ctx, time.Minute) }, s.drop(), s.whole)
}

// targetCut cuts the target's power. Without its files it has no reservations afterwards, as one without APTPL.
func (s *san) targetCut(keeps bool) func() error {
	return func() error {
		start, keys := backing+"; targetctl restore", 2
		if !keeps {
			start, keys = "rm -f /etc/*target/pr/* /var/target/pr/*; "+start, 0
		}
		has := fmt.Sprintf("cat %[1]s; [ $(grep -c 'Key: 0x4b' %[1]s) = %[2]d ]", targetKeys, keys)
		return s.whileWriting(
			s.on(s.target, "sync -f /etc"), // the kernel's target does not flush its file of reservations
			func() error { return s.target.PowerCut(s.Ctx) }, s.SwitchOn(s.target),
			s.drop(s.target.Address(0), s.target.Address(1)), s.on(s.target, start), s.on(s.target, has), s.drop(), // no node can register before the check
			func() error { return harness.Each(s.Nodes(), s.awaitPaths) }, s.whole, func() error {
				holder, _, err := s.Holder(s.Ctx, s.AnyUp())
				return errors.Join(err, s.refusedWrite(s.Others(holder)[0])())
			},
		)
	}
}

// backUpAndRestore erases the volume as docs/how-to/luns.md says.
func (s *san) backUpAndRestore() error {
	n, _, err := s.Holder(s.Ctx, s.AnyUp())
	if err != nil {
		return err
	}
	return s.whileWriting(
		s.on(n, "mkdir /root/backups"), s.Prints(n, "volume backup one --to /root/backups --init", false, "`keepone service stop one` first"),
		s.Prints(n, "service stop one --yes", true), s.Prints(n, "volume backup one --to /root/backups --init", true),
		s.Prints(n, "volume restore one --from /root/backups --yes", false, "has a volume already"),
		s.on(n, "dd if=/dev/zero of="+s.lun+" bs=1M count=1 oflag=direct"),
		s.Prints(n, "volume restore one --from /root/backups --yes", true), s.Prints(n, "service start one", true), s.whole,
	)
}

// withoutReservations first gives the LUN a stranger's key. Then the target has no reservations at all, and a failover
// needs the BMC.
func (s *san) withoutReservations() error {
	n := s.Node(1)
	ready := func() error {
		return errors.Join(s.AwaitRunning(s.Ctx, machines.FormLimit), s.AwaitCandidates(s.Ctx, machines.FormLimit))
	}
	return harness.InTurn(
		s.Prints(n, "service stop one --yes", true),
		s.on(n, "sg_turs /dev/sda; sg_persist -n --out --register-ignore --param-sark=0xbeef /dev/sda"), s.Shows(machines.StepLimit, "doctor --all", "the key 0xbeef, which does not belong to this service"),
		s.Prints(s.Node(2), "volume claim one --yes", true), s.refusedWrite(n),
		s.on(s.target, "echo 0 >"+emulatePR), s.Shows(machines.StepLimit, "doctor --all", "the target has no persistent reservations", `proofs = ["bmc-off"]`),
		s.applies(n, s.Document+"[service.fencing]\nproofs = [\"bmc-off\"]\n"), s.Shows(machines.StepLimit, "doctor --all", "so a failover needs the BMC"),
		s.Prints(n, "service start one", true), ready, func() error { return s.cut("power cut without reservations", ready) },
	)
}

// refusals takes the storage away from behind the LUN.
func (s *san) refusals() error {
	return harness.InTurn(
		s.Prints(s.Node(1), "service stop one --yes", true),
		s.on(s.target, `dmsetup reload back --table "0 1 linear /dev/vdb 0" && dmsetup resume back`), s.Shows(machines.StepLimit, "doctor --all", "its target has lost the storage behind it"),
	)
}
