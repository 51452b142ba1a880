package cases

import (
	"errors"
	"strconv"

	"github.com/keepone-ha/keepone/test/lab"
)

// rollWithNewKernel installs a kernel on one node as Debian does, without /run/reboot-required. Only that node reboots. apt-get
// and dpkg are stand-ins, because the nodes share the packages of this machine. planned/internal/roll tests the real ones.
func rollWithNewKernel(p *plant) error {
	const installs = "/var/lib/keepone/has-new-kernel"
	const aptGet = "#!/bin/sh\ncase $* in *upgrade) if rm " + installs + " 2>/dev/null; then mkdir -p /boot; echo >/boot/vmlinuz-99.0.0-1-amd64; fi ;; esac\n"
	// The first roll fails unless keeponed finds the stand-ins, so that --upgrade never runs the real programs.
	const script = "/var/lib/keepone/update"
	const update = `test "$(command -v apt-get) $(command -v dpkg)" = "/usr/local/sbin/apt-get /usr/local/sbin/dpkg" && apt-get upgrade`
	upgrades := func(n *lab.Node, command string) func() error {
		return func() error {
			return inTurn(
				func() error { return write(n, installs, "") },
				p.prints(p.anyUp(n), command, true, "a reboot on 1 of them"),
			)
		}
	}
	return inTurn(
		func() error {
			return errors.Join(p.Install("/usr/local/sbin/apt-get", []byte(aptGet)), p.Install("/usr/local/sbin/dpkg", []byte("#!/bin/sh\n")))
		},
		func() error { return each(p.Nodes(), func(n *lab.Node) error { return write(n, script, update) }) },
		p.prints(p.Node(1), "roll status", true, "There has been no roll"),
		upgrades(p.Node(2), "roll --yes -- sh "+script), p.boots(0, 1, 0),
		upgrades(p.Node(3), "roll --yes --upgrade"), p.boots(0, 1, 1),
		p.prints(p.Node(1), "roll status -o json", true, `"state": "complete"`, `"upgrade": true`),
	)
}

// rollWithUnmovableVMs has a VM with a PCI device, an ordinary one, and one with a PCI device that its user has powered off.
func rollWithUnmovableVMs(p *plant) error {
	s, err := addEstate(p.ctx, p.cluster, false, "kvm")
	if err != nil {
		return err
	}
	holder, _, err := p.holder(p.ctx, p.Node(1))
	if err != nil {
		return err
	}
	n := p.others(holder)[0]
	ids, err := s.create(p.ctx, n, "PCI = yes", "", "PCI = yes")
	if err != nil {
		return err
	}
	pinned, ordinary, off := ids[0], ids[1], ids[2]
	return inTurn(
		func() error { _, err := s.oned(p.ctx, "one.vm.action", "poweroff", off); return err },
		p.prints(holder, "roll --reboot --dry-run", false, n.Name+" "+strconv.Itoa(pinned), "it has a PCI device of "+n.Name, "--unmovable stop"),
		p.prints(holder, "roll --reboot --yes", false, "refused: can't start a roll, because the VM"),
		p.prints(holder, "roll --reboot --dry-run --unmovable stop -o json", true, `"action": "stop"`, `"refusal": ""`),
		p.prints(holder, "service stop one --yes", true),
		p.prints(holder, "roll --reboot --yes --unmovable stop", false, "one-"+strconv.Itoa(ordinary), "the front-end is stopped"),
		p.boots(0, 0, 0),
		p.prints(holder, "service start one", true),
		p.prints(holder, "roll --reboot --yes --unmovable stop --no-wait", true, "The roll shuts them down"),
		p.shows(3*planBound, "history --all", "the roll shuts down", "the roll is complete"), p.boots(1, 1, 1),
		p.prints(holder, "roll status", true, "The roll is complete"),
		func() error {
			return errors.Join(
				s.awaitGuests(p.ctx, []int{pinned, ordinary}, nil), s.awaitHosts(p.ctx), s.ranOnce(p.ctx),
				s.expectStarts(pinned, n.Name, n.Name), s.expectStarts(off, n.Name),
			)
		},
	)
}
