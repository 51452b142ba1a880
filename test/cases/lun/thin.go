package lun

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// withHolder returns a step that gets the holder of its time, and another node.
func (s *san) withHolder(do func(holder, other *lab.Node) error) func() error {
	return func() error {
		holder, _, err := s.Holder(s.Ctx, s.AnyUp())
		if err != nil {
			return err
		}
		return do(holder, s.Others(holder)[0])
	}
}

// afterWriting is whileWriting for steps that need the holder's processor, all of which a client would take.
func (s *san) afterWriting(steps ...func() error) error {
	client := s.Client(s.Ctx, s.Address)
	_, err := client.AwaitAck(s.Ctx, time.Now().Add(2*time.Second), machines.StepLimit)
	if client.Stop(); err != nil {
		return err
	}
	return harness.InTurn(append(steps, func() error {
		v, err := client.Verify(s.Ctx)
		return errors.Join(err, harness.NothingLost(v))
	})...)
}

// move is a switchover that needs no fence, and leaves nothing of the volume on the node.
func (s *san) move() error {
	return s.withHolder(func(holder, other *lab.Node) error {
		fences := func() string {
			out, _ := s.Keepone(s.Ctx, other, "history", "--all")
			return fmt.Sprint(strings.Count(out, "0x4b"))
		}
		before := fences()
		return harness.InTurn(s.Prints(other, "switchover one --yes", true), s.on(holder, "[ -z \"$(dmsetup table | grep keepone | grep -v ' error')\" ]"), s.whole, func() error {
			if fences() != before {
				return errors.New("the stop has needed a fence")
			}
			return nil
		})
	})()
}

// snapshots rolls back on another node than the one that took the snapshot, and returns to the state before.
func (s *san) snapshots() error {
	states, err := s.SnapshotBetween(s.Ctx)
	if err != nil {
		return err
	}
	return harness.InTurn(s.move, s.withHolder(func(_, other *lab.Node) error {
		if err := harness.InTurn(s.Prints(other, "volume snapshot list one", true, " x "), s.Prints(other, "volume rollback one --to y --yes", false, `no snapshot "y"`)); err != nil {
			return err
		}
		saved, err := s.RollBack(s.Ctx, other, "x")
		if err != nil {
			return err
		}
		return harness.InTurn(
			func() error { return states.Present(s.Ctx, false) }, func() error { return states.SavedOnce(s.Ctx, s.Cluster, saved) },
			s.Prints(other, "volume snapshot remove one "+saved, true), s.whole,
		)
	}))
}

// rehearsals changes a clone, and then moves the service away from under one.
func (s *san) rehearsals() error {
	return s.withHolder(func(holder, other *lab.Node) error {
		ended := make(chan error, 1)
		return s.afterWriting(
			s.Prints(other, "service rehearse one --snapshot x -- touch /rehearsed", true), s.on(holder, "[ ! -e "+machines.KernelVolume+"/rootfs/rehearsed ]"),
			func() error {
				go func() {
					ended <- s.Prints(other, "service rehearse one -- sleep 600", false, "is leaving "+holder.Name)()
				}()
				return nil
			},
			s.on(holder, "until pgrep -x sleep -a | grep -q 600; do sleep 2; done"), s.move, func() error { return <-ended },
			s.withHolder(func(next, _ *lab.Node) error {
				return harness.InTurn(s.Prints(next, "volume snapshot remove one x", true), s.on(next, `[ "$(lvs --noheadings -o lv_name | xargs)" = "pool volume" ]`))
			}),
		)
	})()
}

// upgradeUndone breaks the front-end with a command that then fails. keepone returns to the state before, and has kept both states.
func (s *san) upgradeUndone() error {
	return s.withHolder(func(_, other *lab.Node) error {
		return s.afterWriting(
			s.Prints(other, "service upgrade one --auto-rollback -- rm /usr/bin/keepone-frontend /missing", false, "one is running again in its state before the upgrade"),
			s.whole, s.Prints(other, "volume snapshot list one", true, "before-upgrade-", "before-rollback-"),
			s.removeSnapshots(other),
		)
	})()
}

func (s *san) removeSnapshots(n *lab.Node) func() error {
	return s.on(n, `for name in $(keepone volume snapshot list one | grep -oE '(before|daily|backup)-[^ ]+'); do keepone volume snapshot remove one $name || exit; done`)
}

// schedules has a snapshot and a backup made without an operator. Only the holder has the backup's directory.
func (s *san) schedules() error {
	return s.withHolder(func(holder, other *lab.Node) error {
		scheduled := strings.NewReplacer(
			harness.NoBackups, "[service.backup]\nto = \"/root/scheduled\"\nevery = \"24h\"\n",
			"daily_snapshots = 0", "daily_snapshots = 1",
		).Replace(s.Document)
		return harness.InTurn(
			s.prepareFolder(holder, "/root/scheduled"), s.applies(other, scheduled),
			s.Shows(machines.FormLimit, "volume snapshot list one", "daily-", "backup-"), s.Shows(machines.FormLimit, "status -o json", `"to": "/root/scheduled"`, `"time": "20`, `"failure": ""`),
			s.on(holder, "ls /root/scheduled/one/*.json"), s.applies(other, s.Document), s.removeSnapshots(other),
		)
	})()
}

// prepareFolder prepares a plain directory, without a backup, after which none would be due.
func (s *san) prepareFolder(n *lab.Node, folder string) func() error {
	return func() error {
		const mark = "keepone-backups.json"
		prepared, err := backup.Prepare(filepath.Join(s.Work, "prepared"), "")
		if err != nil {
			return err
		}
		text, err := os.ReadFile(filepath.Join(prepared.Path, mark))
		if err != nil {
			return err
		}
		return harness.InTurn(s.on(n, "mkdir "+folder), func() error { return harness.Put(s.Ctx, n, filepath.Join(folder, mark), string(text)) })
	}
}

// thinBackups makes a chain while the service runs, and tries it. An operator's reader does not delay the stop.
func (s *san) thinBackups() error {
	return s.withHolder(func(holder, other *lab.Node) error {
		return s.afterWriting(
			s.Prints(other, "volume backup one --to /root/backups --init", false, "run the command on "+holder.Name),
			s.on(holder, "mkdir -p /root/backups"), s.Prints(holder, "volume backup one --to /root/backups --init", true, "the whole volume"),
			func() error { return s.whileWriting() }, s.Prints(holder, "volume backup one --to /root/backups", true, "what has changed since backup 1"),
			s.Prints(other, "drill restore one --from /root/backups", true),
			s.on(holder, `lv=$(lvs --noheadings -o lv_path -S 'lv_name=~^s' | xargs); lvchange -ay -K $lv && { setsid sleep 300 <$lv >/dev/null 2>&1 & }`), s.move,
		)
	})()
}

// poolFull overwrites a file after a snapshot, so that the next one is refused. A larger LUN ends that.
func (s *san) poolFull() error {
	return s.withHolder(func(holder, other *lab.Node) error {
		fill := s.on(holder, "dd if=/dev/zero of="+machines.KernelVolume+"/rootfs/filler bs=1M count=110 conv=notrunc,fsync")
		return s.afterWriting(
			fill, s.Prints(other, "volume snapshot one", true), fill,
			s.Prints(other, "volume snapshot one", false, "% full"), s.Shows(machines.StepLimit, "status --all", "thin pool on its LUN is"),
			s.Prints(other, "volume grow one --size 300M --yes", false, "grow it on its target"), s.growTarget,
			s.Prints(other, "volume grow one --size 300M --yes", true), s.isLarger(250), s.Prints(other, "volume snapshot one", true),
		)
	})()
}

// startSnapshotScript requests the snapshot "cut", and exits while lvcreate runs. lvcreate can
// finish between two polls. The script then removes the snapshot and tries again.
const startSnapshotScript = `
for try in 1 2 3; do
	keepone volume snapshot one --name cut >/root/cut 2>&1 &
	while kill -0 $! 2>/dev/null; do
		pgrep -f 'lvm [l]vcreate' && exit 0
		sleep 0.1
	done
	cat /root/cut
	keepone volume snapshot remove one cut || exit 1
done
echo "no poll has seen LVM create the snapshot"
exit 1`

// thinHolderHangs pauses the holder while LVM takes a snapshot. It goes on after the failover.
func (s *san) thinHolderHangs() error {
	return s.withHolder(func(holder, other *lab.Node) error {
		return s.afterWriting(
			s.on(holder, startSnapshotScript),
			func() error { return holder.Pause(s.Ctx) }, func() error { _, err := s.AwaitHolder(s.Ctx, machines.TakeoverLimit, holder); return err },
			func() error { return holder.Continue(s.Ctx) }, s.whole, s.refusedWrite(holder), s.keptIfDone(holder),
			s.Prints(other, "volume snapshot one --name later", true),
		)
	})()
}

// keptIfDone checks the answer for the snapshot that was cut off. It may have failed. If it has not, it must exist.
func (s *san) keptIfDone(n *lab.Node) func() error {
	return s.on(n, `while pgrep -x keepone >/dev/null; do sleep 2; done; cat /root/cut; keepone volume snapshot list one | tee /root/list
		! grep -q ^Done /root/cut || grep -qw cut /root/list`)
}

// openVolumesScript leaves two readers, as an operator might: one of the snapshot "open", and one of the volume.
const openVolumesScript = `
snapshot=$(lvs --noheadings -o lv_path -S lv_tags=keepone.open | xargs)
lvchange -ay -K $snapshot || exit
sleep 3600 <$snapshot >/dev/null 2>&1 &
sleep 3600 <$(dirname $snapshot)/volume >/dev/null 2>&1 &
echo $! >/root/reader`

// closeVolumeScript finds the reader of the volume as keepone advises, and stops it. The other reader stays.
const closeVolumeScript = `
volume=$(realpath /dev/keepone_*/volume)
fuser -vm $volume | grep -w $(cat /root/reader) && kill $(cat /root/reader) || exit
while [ -e $volume ]; do sleep 1; done`

// stoppedThin works without a holder, on the node where the stop has cut off two readers. The restored volume has
// every record.
func (s *san) stoppedThin() error {
	const place = "restic:/root/restic --password-file /root/password"
	return s.withHolder(func(n, other *lab.Node) error {
		return s.whileWriting(
			s.Prints(n, "volume snapshot one --name open", true), s.on(n, openVolumesScript),
			s.Prints(n, "service stop one --yes", true), s.Prints(other, "volume snapshot remove one later", true),
			s.Prints(n, "volume snapshot one", false, "has been open since the service stopped here"), s.on(n, closeVolumeScript),
			s.on(n, "echo secret >/root/password"), s.Prints(n, "volume backup one --init --to "+place, true),
			s.on(n, "ls /dev/keepone_*/s* && ! dmsetup ls | grep keeponejob && dd if=/dev/zero of="+s.lun+" bs=1M count=1 oflag=direct"),
			s.Prints(n, "volume restore one --yes --from "+place, true), s.Prints(n, "service start one", true), s.whole,
		)
	})()
}
