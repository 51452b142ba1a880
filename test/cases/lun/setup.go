package lun

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// sanGroup is a cluster of three nodes without a volume, and an iSCSI target on a fourth machine. The target is restored
// with the nodes, so each case gets an empty LUN.
var sanGroup = &lab.Group{
	Name: "vm-san", Nodes: 4, NoCeph: true, Limit: 2 * machines.GroupLimit, Form: formSAN,
	Begin: func(ctx context.Context, formed any) error { return formed.(*san).AwaitOnline(ctx, machines.FormLimit) },
}

// sanSetup describes a case on sanGroup.
type sanSetup struct {
	thin     bool
	measures bool // see lab.Case
}

// Case returns a case that gets the machines.
func (k sanSetup) Case(name string, run func(*san) error) lab.Case {
	group := sanGroup
	if k.measures { // it needs machines that run in real time
		own := *sanGroup
		group = &own
	}
	return lab.Case{
		Name: name, Nodes: sanGroup.Nodes, Machines: true, Group: group, Measures: k.measures, Limit: 90 * time.Minute, Takes: 20 * time.Minute,
		Run: func(ctx context.Context, t *lab.T) error {
			s := *t.Formed.(*san)
			cluster := *s.Cluster // changes to the document must not reach the next case
			s.Plant = harness.Plant{Cluster: &cluster, Ctx: ctx}
			return machines.WithJournals(ctx, s.Cluster, name, func(context.Context, *harness.Cluster) error {
				if k.thin {
					s.Document = strings.Replace(s.Document, "[service.volume]\n", "[service.volume]\nthin = true\n"+harness.NoSnapshots, 1)
					if err := s.applies(s.Node(1), s.Document)(); err != nil {
						return err
					}
				}
				return run(&s)
			})
		},
	}
}

func newSAN(ctx context.Context, t *lab.T) *san {
	return &san{Plant: harness.Plant{Cluster: &harness.Cluster{Lab: t.Lab, Hosts: 1}, Ctx: ctx}, target: t.Node(4)}
}

// onLUN puts the service's volume on the LUN.
func (s *san) onLUN(c *harness.Cluster) {
	c.Document = regexp.MustCompile(`(?s)pool = .*?"krbd"`).ReplaceAllString(c.Document, fmt.Sprintf("lun = %q", s.lun))
}

func formSAN(ctx context.Context, t *lab.T) (any, error) {
	s := newSAN(ctx, t)
	return s, machines.WithJournals(ctx, s.Cluster, "form", func(ctx context.Context, c *harness.Cluster) error {
		if err := s.connect(); err != nil {
			return err
		}
		return machines.Join(ctx, c, false, s.onLUN)
	})
}

// connect exports the LUN, and logs each node in to both addresses of the target.
func (s *san) connect() error {
	setup := fmt.Sprintf("/backstores/block create one /dev/mapper/back\n/iscsi create %[1]s\ncd /iscsi/%[1]s/tpg1\nluns/ create /backstores/block/one\n", targetName)
	// A target that listens on all addresses would prevent the adoption of the front-end on its machine.
	setup += fmt.Sprintf("portals/ delete 0.0.0.0 3260\nportals/ create %s\nportals/ create %s\n", s.target.Address(0), s.target.Address(1))
	for _, n := range s.Nodes() {
		setup += "acls/ create iqn.2026-01.test.lab:" + n.Name + "\n"
	}
	if err := errors.Join(harness.Put(s.Ctx, s.target, "/root/setup", setup+"cd /\nsaveconfig\nexit\n"),
		s.on(s.target, "echo 614400 >/root/sectors; "+backing+"; targetcli </root/setup; mkdir -p $(cat /sys/kernel/config/target/dbroot)/pr; sync -f /root")()); err != nil {
		return err
	}
	login := `echo InitiatorName=iqn.2026-01.test.lab:$(hostname) >/etc/iscsi/initiatorname.iscsi
		printf 'defaults {\nfind_multipaths no\n}\nblacklist {\ndevnode "^vd"\n}\n' >/etc/multipath.conf
		units="iscsid.socket iscsid.service multipathd.socket multipathd.service"
		export SYSTEMCTL_SKIP_SYSV=1; systemctl --no-reload unmask $units open-iscsi.service && systemctl enable $units open-iscsi.service && systemctl start $units || exit
		for portal in ` + s.target.Address(0) + " " + s.target.Address(1) + `; do
			node="iscsiadm -m node -T ` + targetName + ` -p $portal"
			$node -o new && $node -o update -n node.startup -v automatic && $node --login || exit
		done; sync -f /etc`
	done := make(chan error, len(s.Nodes()))
	for _, n := range s.Nodes() {
		go func() { done <- errors.Join(s.on(n, login)(), s.awaitPaths(n)) }()
	}
	err := harness.Each(s.Nodes(), func(*lab.Node) error { return <-done })
	if err == nil {
		s.lun, err = harness.Sh(s.Ctx, s.Node(1), "ls /dev/disk/by-id/wwn-0x*")
	}
	return err
}

func (s *san) createVolume() error { return machines.CreateVolume(s.Ctx, s.Cluster) }
