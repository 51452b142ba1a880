package roll

import (
	"errors"
	"strconv"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// rollWithNewKernel installs a kernel on one node as Debian does, without /run/reboot-required. Only that node reboots. apt-get
// and dpkg are stand-ins, because the nodes share the packages of this machine. roll tests the real ones.
func rollWithNewKernel(p *harness.Plant) error {
	const installs = "/var/lib/keepone/has-new-kernel"
	const aptGet = "#!/bin/sh\ncase $* in *upgrade) if rm " + installs + " 2>/dev/null; then mkdir -p /boot; echo >/boot/vmlinuz-99.0.0-1-amd64; fi ;; esac\n"
	// The first roll fails unless keeponed finds the stand-ins, so that --upgrade never runs the real programs.
	const script = "/var/lib/keepone/update"
	const update = `test "$(command -v apt-get) $(command -v dpkg)" = "/usr/local/sbin/apt-get /usr/local/sbin/dpkg" && apt-get upgrade`
	upgrades := func(n *lab.Node, command string) func() error {
		return func() error {
			return harness.InTurn(
				func() error { return harness.Write(n, installs, "") },
				p.Prints(p.AnyUp(n), command, true, "a reboot on 1 of them"),
			)
		}
	}
	return harness.InTurn(
		func() error {
			return errors.Join(p.Install("/usr/local/sbin/apt-get", []byte(aptGet)), p.Install("/usr/local/sbin/dpkg", []byte("#!/bin/sh\n")))
		},
		func() error {
			return harness.Each(p.Nodes(), func(n *lab.Node) error { return harness.Write(n, script, update) })
		},
		p.Prints(p.Node(1), "roll status", true, "There has been no roll"),
		upgrades(p.Node(2), "roll --yes -- sh "+script), p.Boots(0, 1, 0),
		upgrades(p.Node(3), "roll --yes --upgrade"), p.Boots(0, 1, 1),
		p.Prints(p.Node(1), "roll status -o json", true, `"state": "complete"`, `"upgrade": true`),
	)
}

// rollWithUnmovableVMs has a VM with a PCI device, an ordinary one, and one with a PCI device that its user has powered off.
func rollWithUnmovableVMs(p *harness.Plant) error {
	s, err := cloud.AddEstate(p.Ctx, p.Cluster, false, "kvm")
	if err != nil {
		return err
	}
	holder, _, err := p.Holder(p.Ctx, p.Node(1))
	if err != nil {
		return err
	}
	n := p.Others(holder)[0]
	ids, err := s.Create(p.Ctx, n, "PCI = yes", "", "PCI = yes")
	if err != nil {
		return err
	}
	pinned, ordinary, off := ids[0], ids[1], ids[2]
	return harness.InTurn(
		func() error { _, err := s.Oned(p.Ctx, "one.vm.action", "poweroff", off); return err },
		p.Prints(holder, "roll --reboot --dry-run", false, n.Name+" "+strconv.Itoa(pinned), "it has a PCI device of "+n.Name, "--unmovable stop"),
		p.Prints(holder, "roll --reboot --yes", false, "refused: can't start a roll, because the VM"),
		p.Prints(holder, "roll --reboot --dry-run --unmovable stop -o json", true, `"action": "stop"`, `"refusal": ""`),
		p.Prints(holder, "service stop one --yes", true),
		p.Prints(holder, "roll --reboot --yes --unmovable stop", false, "one-"+strconv.Itoa(ordinary), "the front-end is stopped"),
		p.Boots(0, 0, 0),
		p.Prints(holder, "service start one", true),
		p.Prints(holder, "roll --reboot --yes --unmovable stop --no-wait", true, "The roll shuts them down"),
		p.Shows(3*harness.PlanBound, "history --all", "the roll shuts down", "the roll is complete"), p.Boots(1, 1, 1),
		p.Prints(holder, "roll status", true, "The roll is complete"),
		func() error {
			return errors.Join(
				s.AwaitVMs(p.Ctx, []int{pinned, ordinary}, nil), s.AwaitHosts(p.Ctx), s.RanOnce(p.Ctx),
				s.ExpectStarts(pinned, n.Name, n.Name), s.ExpectStarts(off, n.Name),
			)
		},
	)
}
