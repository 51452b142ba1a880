package lun

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// stockOnLUN replaces keepone by corosync, Pacemaker, fence_scsi and LVM with system IDs, all with Debian's
// defaults. It measures the same two faults.
func (s *san) stockOnLUN() error {
	start := func(n *lab.Node) error { return machines.StartUnits(s.Ctx, n) }
	lose := func(what string, bad func(*lab.Node) error, then func(*lab.Node) error) func() error {
		return func() error {
			holder, err := s.stockHolder()
			if err != nil {
				return err
			}
			if _, err := s.measure("Pacemaker with fence_scsi, "+what, func() error { return bad(holder) }); err != nil {
				return err
			}
			return then(holder)
		}
	}
	return harness.InTurn(
		func() error { return harness.Each(s.Nodes(), s.leaveKeepone) }, s.stockVolume,
		func() error { return harness.Each(s.Nodes(), start) }, s.stockResources,
		lose("power cut", func(n *lab.Node) error { return n.PowerCut(s.Ctx) }, func(n *lab.Node) error {
			return harness.InTurn(s.SwitchOn(n), func() error { return errors.Join(s.awaitPaths(n), start(n)) })
		}),
		lose("hang", func(n *lab.Node) error { return n.Pause(s.Ctx) }, func(n *lab.Node) error { return n.PowerCut(s.Ctx) }),
	)
}

func (s *san) leaveKeepone(n *lab.Node) error {
	conf := "totem {\nversion: 2\ncluster_name: stock\n}\nlogging {\nto_syslog: yes\n}\nquorum {\nprovider: corosync_votequorum\n}\nnodelist {\n"
	for _, m := range s.Nodes() {
		conf += fmt.Sprintf("node {\nname: %s\nnodeid: %d\nring0_addr: %s\nring1_addr: %s\n}\n", m.Name, m.Index, m.Address(0), m.Address(1))
	}
	return errors.Join(harness.Put(s.Ctx, n, "/etc/corosync/corosync.conf", conf+"}\n"), s.on(n, `systemctl disable -q keepone-shutdown keeponed keepone-guard; systemctl stop keeponed keepone-guard
		lvmconfig --config 'global/system_id_source="uname"' global >/etc/lvm/lvmlocal.conf; sync -f /etc`)())
}

func (s *san) stockVolume() error {
	n, tar := s.Node(1), filepath.Join(s.Work, "stock.tar")
	network := "lxc.net.0.type = veth\nlxc.net.0.link = br0\nlxc.net.0.flags = up\nlxc.net.0.name = eth0\nlxc.net.0.hwaddr = 02:00:00:aa:00:01\n" +
		"lxc.net.0.ipv4.address = " + s.Address + "/24\n"
	if err := s.Tarball(tar, lab.Payload{Credentials: harness.Session, Rootfs: "dir:" + pcmk.StockDirectory + "/rootfs", ExtraConfig: network}); err != nil {
		return err
	}
	text, err := os.ReadFile(tar)
	if err != nil {
		return err
	}
	return errors.Join(harness.Put(s.Ctx, n, "/root/stock.tar", string(text)), s.on(n, `sg_turs /dev/sda; sg_turs /dev/sda; sg_turs /dev/sdb; set -e
		sg_persist -n --out --register-ignore --param-sark=1 /dev/sda; sg_persist -n --out --clear --param-rk=1 /dev/sda
		dd if=/dev/zero of=`+s.lun+` bs=1M count=2 oflag=direct
		vgcreate --setautoactivation n stock `+s.lun+`; lvcreate --yes -n one -L 256M stock; mkfs.ext4 -q /dev/stock/one
		mkdir -p `+pcmk.StockDirectory+`; mount /dev/stock/one `+pcmk.StockDirectory+`; tar -xf /root/stock.tar -C `+pcmk.StockDirectory+`
		umount `+pcmk.StockDirectory+`; vgchange -an stock`)())
}

func (s *san) stockResources() error {
	fence := `<primitive id="scsi" class="stonith" type="fence_scsi"><instance_attributes id="scsi-params">` +
		lab.NVPair("scsi-devices", "devices", s.lun) + lab.NVPair("scsi-hosts", "pcmk_host_list", "n1 n2 n3") + lab.NVPair("scsi-off", "pcmk_reboot_action", "off") +
		`</instance_attributes><meta_attributes id="scsi-meta">` + lab.NVPair("scsi-provides", "provides", "unfencing") + `</meta_attributes></primitive>`
	group := pcmk.StockGroupOf(
		pcmk.Primitive("volume", "heartbeat", "LVM-activate", map[string]string{"vgname": "stock", "vg_access_mode": "system_id"}), "/dev/stock/one")
	n := s.Node(1)
	return errors.Join(
		s.AwaitCRM(s.Ctx, machines.FormLimit, "a DC", func(lab.CRMView) error { return nil }), harness.Put(s.Ctx, n, "/root/resources.xml", "<resources>"+fence+strings.TrimSpace(group)+"</resources>"),
		s.on(n, "cibadmin --replace --scope resources --xml-file /root/resources.xml")(),
	)
}

// stockHolder waits until all nodes are online, and nothing is left to do.
func (s *san) stockHolder() (holder *lab.Node, err error) {
	err = s.AwaitCRM(s.Ctx, machines.FormLimit, "the container on one of three nodes", func(v lab.CRMView) error {
		for _, n := range s.Nodes() {
			if !v.IsOnline(n.Name) {
				return fmt.Errorf("%s is not online", n.Name)
			}
			if v.Holder(harness.Service) == n.Name {
				holder = n
			}
		}
		if holder == nil {
			return fmt.Errorf("it runs nowhere: %+v", v.Resources)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return holder, s.on(holder, "crm_resource --wait --timeout 100s")()
}
