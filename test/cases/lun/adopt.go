package lun

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// A LUN needs the device mapper and SCSI devices, which only the virtual machines have. The target's machine is also
// the old front-end.

// largeBacking has room for the target's own system. An adoption does not copy /tmp.
const largeBacking = `modprobe loop; truncate -s 2600M /tmp/lun
	dmsetup reload back --table "0 5324800 linear $(losetup --find --show /tmp/lun) 0" && dmsetup resume back`

// followLargeBacking gives a node's devices the size of largeBacking.
const followLargeBacking = multipathDevice + `for path in /sys/block/sd?; do echo 1 >$path/device/rescan; done
	multipathd resize map $(cat $map/dm/name); grep -x 5324800 $map/size`

// shrinkSystem removes what the target does not need once it exports the LUN. Emulated machines copy 2 MB per second.
const shrinkSystem = `cd /usr && rm -rf lib/python3* lib/ocf lib/udev/hwdb* lib/*/gconv lib/*/perl* lib/*/rados-classes share/perl share/misc bin/lxc-* sbin/keepone*
	rm -rf share/zoneinfo share/pacemaker share/ca-certificates libexec/lxc lib/openvswitch-switch lib/apt lib/*/ceph /var/lib/dpkg/info /etc/ssl/certs /root/*.deb
	for name in icu apt- gio glib db- xml2 rados netsnmp snmp nss3 OpenIPMI lxc unbound gluster curl mvec freebl; do rm -f lib/*-linux-gnu/lib$name*; done
	rm -f bin/fio bin/busybox bin/ipmitool bin/rados bin/ovs* bin/sg_* sbin/xfs_* sbin/pdata_tools
	find bin sbin lib/*-linux-gnu -type f -size +2M ! -name 'libcrypto*' ! -name 'libsystemd*' ! -name 'libstdc++*' -delete`

// enlargeLUN makes room for an adoption.
func (s *san) enlargeLUN() error {
	if err := s.on(s.target, largeBacking)(); err != nil {
		return err
	}
	return harness.Each(s.Nodes(), func(n *lab.Node) error { return s.on(n, followLargeBacking)() })
}

func (s *san) adoptCommand() string {
	return "adopt root@" + s.target.Address(0) + " --size 2000M --yes"
}

// adopts moves a front-end into the empty LUN. No record is lost.
func (s *san) adopts() error {
	if err := harness.InTurn(s.enlargeLUN, s.on(s.target, shrinkSystem), s.startOldFrontEnd); err != nil {
		return err
	}
	return s.afterWriting(s.Prints(s.Node(1), s.adoptCommand(), true), s.on(s.target, "! systemctl is-active opennebula.service"), s.whole)
}

// adoptsAndUndoes moves a front-end into a used LUN, with an interruption and a killed job, and undoes that.
func (s *san) adoptsAndUndoes() error {
	node, adopt := s.Node(1), s.adoptCommand()
	erase := "dd if=/dev/zero of=%s bs=1M count=1 oflag=direct"
	return harness.InTurn(
		s.enlargeLUN,
		s.createVolume,
		s.withHolder(func(holder, _ *lab.Node) error {
			return harness.InTurn(
				s.Prints(node, "service stop one --yes", true), s.on(s.target, shrinkSystem), s.startOldFrontEnd,
				s.Prints(node, adopt, false, "has a volume already"),
				s.on(holder, fmt.Sprintf(erase, s.lun)),
			)
		}),
		func() error { return s.killsAdoptionJob(node, adopt) },
		s.Prints(node, "service start one --no-wait", true), s.Shows(machines.StepLimit, "status --all", "an adoption of a running front-end has been filling it"),
		func() error { return s.continuesAdoption(node, adopt) },
		s.whole, s.Prints(node, "switchover one --yes", true), s.whole,
		func() error {
			return s.Prints(node, "adopt --undo --yes --checked kvm1,kvm2", true, fmt.Sprintf(erase, s.lun))()
		},
		s.on(s.target, "systemctl is-active opennebula.service"),
		s.Prints(node, "volume create one --size 256M --from /root/front-end.tar", false, "has the volume of an undone adoption"),
		s.Prints(node, "service start one --no-wait", true), s.Shows(machines.StepLimit, "status --all", "an adoption that was undone"),
		func() error { return s.PassOnNodes(s.Ctx, 20*time.Second) },
		func() error {
			return harness.Each(s.Nodes(), func(n *lab.Node) error { return s.on(n, "! grep "+machines.KernelVolume+" /proc/self/mountinfo")() })
		},
	)
}

// startOldFrontEnd runs a front-end with the service's address on the target's machine, and lets the first node log in there.
func (s *san) startOldFrontEnd() error {
	program, err := os.ReadFile(filepath.Join(s.BinDir, lab.FrontendProgram))
	if err != nil {
		return fmt.Errorf("read the front-end: %w", err)
	}
	errs := []error{harness.Put(s.Ctx, s.target, "/usr/bin/"+lab.FrontendProgram, string(program))}
	files := harness.OldFiles(s.Address)
	for _, path := range []string{"etc/one/oned.conf", "var/lib/one/.one/one_auth", "var/lib/one/objects", "etc/systemd/system/opennebula.service"} {
		errs = append(errs, harness.Put(s.Ctx, s.target, "/"+path, files[path]))
	}
	key, err := harness.Sh(s.Ctx, s.Node(1), `mkdir -p /root/.ssh; echo 'StrictHostKeyChecking accept-new' >/root/.ssh/config
		ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 && cat /root/.ssh/id_ed25519.pub`)
	if err := errors.Join(append(errs, err)...); err != nil {
		return err
	}
	if err := s.on(s.target, fmt.Sprintf(`set -e; chmod 755 /usr/bin/%s; mkdir -p /root/.ssh; echo '%s' >>/root/.ssh/authorized_keys
		rm -f /etc/resolv.conf; echo nameserver %s >/etc/resolv.conf
		ip address add %s/24 dev br0; systemctl enable --now opennebula.service`, lab.FrontendProgram, key, lab.LabAddress, s.Address))(); err != nil {
		return err
	}
	_, err = lab.AwaitAnswer(s.Ctx, s.Address, harness.Session, machines.StepLimit)
	return err
}

// killsAdoptionJob kills the job that has the LUN mounted, in the middle of the copy. No other node may create a volume
// while the job runs.
func (s *san) killsAdoptionJob(node *lab.Node, adopt string) error {
	const mount = "/run/keepone/services/one/adopt-lun/mnt"
	ended := make(chan error, 1)
	go func() { ended <- s.Prints(node, adopt, false, "The same command continues the copy")() }()
	err := harness.InTurn(
		func() error {
			return harness.Await(s.Ctx, machines.GroupLimit, "the first copied files", s.on(node, "sleep 5; test -s "+mount+"/rootfs/etc/passwd"))
		},
		s.Prints(s.Node(2), "volume create one --size 256M --from /etc", false, "one is being adopted", "the creation of the volume has to wait"),
		s.on(node, "kill -KILL $(fuser /run/keepone-lun-*.lock 2>/dev/null)"),
	)
	return errors.Join(err, <-ended)
}

// continuesAdoption finishes the adoption. The file system of the first attempt stays, and no record is lost.
func (s *san) continuesAdoption(node *lab.Node, adopt string) error {
	return s.afterWriting(func() error {
		out, err := s.Keepone(s.Ctx, node, strings.Fields(adopt)...)
		if strings.Contains(out, "create file system") {
			err = errors.Join(err, errors.New("the adoption did not continue the file system of its first attempt"))
		}
		return errors.Join(err, s.on(s.target, "! systemctl is-active opennebula.service")())
	})
}
