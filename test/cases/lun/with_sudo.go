package lun

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// asAdmin runs keepone as the user admin, with sudo.
const asAdmin = "/usr/local/bin/keepone-as-admin"

const addAdmin = `set -e; echo "127.0.1.1 $(hostname)" >>/etc/hosts; useradd --create-home --password '*' admin
	echo 'admin ALL=(root) NOPASSWD: ALL' >/etc/sudoers.d/keepone-adopt
	printf '#!/bin/sh\ncd /; exec runuser -u admin -- sudo keepone "$@"\n' >` + asAdmin + `; chmod 755 ` + asAdmin

// moveKey gives the key that root has got last to the user admin instead.
const moveKey = `set -e; mkdir /home/admin/.ssh; tail -n 1 /root/.ssh/authorized_keys >/home/admin/.ssh/authorized_keys
	chown -R admin: /home/admin; sed -i '$d' /root/.ssh/authorized_keys`

// withSudoCase follows the manual from the assessment to the way back. Root can't log in to the old front-end.
func withSudoCase() lab.Case {
	const name = "vm/leave/with-sudo"
	return lab.Case{
		Name: name, Nodes: sanGroup.Nodes, Machines: true, NoCeph: true, Limit: 90 * time.Minute, Takes: 20 * time.Minute,
		Run: func(ctx context.Context, t *lab.T) error {
			s := newSAN(ctx, t)
			s.Address, s.CLI = lab.ServiceAddress(1), asAdmin
			return machines.WithJournals(ctx, s.Cluster, name, func(context.Context, *harness.Cluster) error { return s.triesAndLeaves() })
		},
	}
}

func (s *san) triesAndLeaves() error {
	first, old := s.Node(1), "admin@"+s.target.Address(0)
	return harness.InTurn(
		s.connect,
		func() error {
			return harness.Each(s.Lab.Nodes(), func(n *lab.Node) error { return s.on(n, addAdmin)() })
		},
		s.enlargeLUN, s.on(s.target, shrinkSystem), s.startOldFrontEnd,
		s.on(s.target, moveKey),
		s.Prints(first, "assess root@"+s.target.Address(0), false, "Permission denied"),
		s.Prints(first, "assess "+old, false, "OpenNebula 6.10", "the host kvm1", "Nothing was changed"), // its hosts do not exist
		func() error {
			return machines.Join(s.Ctx, s.Cluster, false, s.onLUN, func(c *harness.Cluster) { c.CLI = asAdmin })
		},
		func() error {
			return s.afterWriting(s.Prints(first, "adopt "+old+" --size 2000M --yes", true), s.Prints(first, "adopt --commit --yes", true), s.whole)
		},
		s.powerCut,
		func() error {
			return s.afterWriting(s.Prints(first, "leave one --yes", true, "plain LXC container"), s.awaitFrontEnd)
		},
		s.Prints(first, "history --all", true, "requested by admin"),
		s.Prints(first, "service start one --no-wait", true), s.Shows(machines.StepLimit, "status --all", "is retired since"),
		s.Prints(first, "service stop one --yes", true),
		s.on(first, "dpkg --purge keepone"), s.awaitFrontEnd,
		s.on(first, "lxc-stop -n one --timeout 90 && lxc-autostart"), s.awaitFrontEnd, // as at a boot
	)
}

func (s *san) awaitFrontEnd() error {
	_, err := lab.AwaitAnswer(s.Ctx, s.Address, harness.Session, machines.FormLimit)
	return err
}
