package guests

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// nfsCloud is three virtual machines with libvirt and qemu, and a fourth one with the kernel's NFS server. Its lease has the
// default of 90 s.
type nfsCloud struct {
	cloud.Cloud
	server *lab.Node
}

// nestedBootLimit bounds the boot of a guest that an emulated machine emulates.
const nestedBootLimit = 10 * time.Minute

func nfsCase() lab.Case {
	return nfsCaseOf("vm/guests-nfs", 15*time.Minute, func(ctx context.Context, s *nfsCloud) error { return s.loseHost(ctx) })
}

func nfsCaseOf(name string, takes time.Duration, run func(context.Context, *nfsCloud) error) lab.Case {
	return lab.Case{
		Name: name, Nodes: 4, Machines: true, Limit: 3 * takes, Takes: takes,
		Prepare: func(ctx context.Context, _ *lab.Host, work string) error { return lab.PrepareVMs(ctx, work) },
		Run: func(ctx context.Context, t *lab.T) error {
			c := &harness.Cluster{Lab: t.Lab, Hosts: 1}
			s := &nfsCloud{Cloud: cloud.Cloud{Cluster: c}, server: t.Node(4)}
			return machines.WithJournals(ctx, c, filepath.Base(name), func(ctx context.Context, _ *harness.Cluster) error {
				if err := s.form(ctx); err != nil {
					return err
				}
				return run(ctx, s)
			})
		},
	}
}

func (s *nfsCloud) form(ctx context.Context) error {
	return harness.InTurn(
		func() error { return machines.FormWith(ctx, s.Cluster) },
		func() error { return errors.Join(s.AddVMPool(ctx), s.AddVMDisk(ctx, 0)) },
		func() error {
			const monCaps = `profile rbd, allow command "osd down", allow command "osd blocklist" with blocklistop=rm`
			return s.SetCaps(ctx, lab.CephUser, "mon", monCaps, "osd", "profile rbd pool=rbd, profile rbd-read-only pool="+lab.VMPool)
		},
		func() error { return s.export(ctx) },
		func() error {
			return harness.Each(s.Nodes(), func(n *lab.Node) error { return s.startHypervisor(ctx, n) })
		},
		func() error {
			for _, n := range s.Nodes() {
				if _, err := s.Oned(ctx, "one.host.allocate", n.Name, "kvm", "kvm", 0); err != nil {
					return err
				}
				if _, err := s.Oned(ctx, "one.host.update", n.Index-1, "LAB_SILENCE = 3m", 1); err != nil {
					return err
				}
			}
			return nil
		},
		func() error {
			return harness.Await(ctx, machines.FormLimit, "a setup whose checks pass", func() error {
				_, err := s.Keepone(ctx, s.Node(1), "opennebula", "setup", harness.Service)
				return err
			})
		},
	)
}

// export shares the files that the lab's real guests need.
func (s *nfsCloud) export(ctx context.Context) error {
	if err := s.UseRealVMs(ctx); err != nil {
		return err
	}
	files := map[string]string{lab.FrontendProgram: filepath.Join(s.BinDir, lab.FrontendProgram)}
	for _, name := range []string{"guest/vmlinuz", "guest/initrd", "guest/key"} {
		files[name] = s.Shared(name)
	}
	for name, source := range files {
		content, err := os.ReadFile(source)
		if err != nil {
			return err
		}
		if err := harness.Put(ctx, s.server, filepath.Join(lab.SharedFolder, name), string(content)); err != nil {
			return err
		}
	}
	_, err := harness.Sh(ctx, s.server, fmt.Sprintf(`set -e; mkdir %[1]s/guests; chmod 755 %[1]s/%[2]s
		echo '%[1]s *(rw,sync,no_subtree_check,no_root_squash)' >/etc/exports; printf '[nfsd]\ngrace-time=10\n' >>/etc/nfs.conf
		SYSTEMCTL_SKIP_SYSV=1 systemctl unmask rpcbind.socket rpcbind.service nfs-server.service; systemctl start nfs-server.service`,
		lab.SharedFolder, lab.FrontendProgram))
	return err
}

// startHypervisor gives the guests the lowest priority, because one of them keeps its machine's processor busy.
func (s *nfsCloud) startHypervisor(ctx context.Context, n *lab.Node) error {
	_, err := harness.Sh(ctx, n, fmt.Sprintf(`set -e; mkdir -p %[1]s; mount -t nfs4 %[2]s:%[1]s %[1]s
		chmod 644 /etc/ceph/ceph.conf; ln -s virsh.unused /usr/bin/virsh; cp %[1]s/%[3]s /usr/local/bin
		systemd-run --quiet --unit lab-kvm --nice 19 /usr/local/bin/%[3]s kvm`, lab.SharedFolder, s.server.Address(0), lab.FrontendProgram))
	if err != nil {
		return err
	}
	return harness.Await(ctx, machines.FormLimit, "the hypervisor of "+n.Name, func() error {
		_, err := harness.Sh(ctx, n, "ss --listening --tcp --numeric | grep -q :2635")
		return err
	})
}

// awaitVM waits until a client reaches the guest on another node than the lost one, and returns what a script prints there.
func (s *nfsCloud) awaitVM(ctx context.Context, lost, script string) (out string, err error) {
	err = harness.Await(ctx, nestedBootLimit, "a response of the guest", func() error {
		if node, err := lab.VMRun(ctx, 0, "echo $node"); err != nil || node == lost {
			return errors.Join(err, fmt.Errorf("it runs on %q", node))
		}
		out, err = lab.VMRun(ctx, 0, script)
		return err
	})
	return out, err
}

// awaitOutput waits until a command of keepone prints some words.
func (s *nfsCloud) awaitOutput(ctx context.Context, on *lab.Node, command, want string) error {
	return harness.Await(ctx, machines.FormLimit, "the output of keepone "+command, func() error {
		out, _ := s.Keepone(ctx, on, strings.Fields(command)...) // with a problem the exit code is 1
		return harness.Contains(command, strings.Join(strings.Fields(out), " "), []string{want})
	})
}

// loseHost cuts the power of a host whose qemu has a lock on the NFS server.
func (s *nfsCloud) loseHost(ctx context.Context) error {
	const write = "echo durable | dd of=/dev/vdc conv=fsync 2>/dev/null && echo written"
	holder, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return err
	}
	n := s.Others(holder)[0]
	if _, err := s.Deploy(ctx, fmt.Sprint(n.Index-1), "LAB_NFS = yes\n"+cloud.PortableVM); err != nil {
		return err
	}
	prints := func(lost, script, want string) error {
		out, err := s.awaitVM(ctx, lost, script)
		return errors.Join(err, harness.Contains("the guest", out, []string{want}))
	}
	return harness.InTurn(
		func() error { return prints("", write, "written") },
		func() error { return s.awaitOutput(ctx, holder, "vm list", "bmc-only: outside-ceph") },
		func() error { return n.PowerCut(ctx) },
		func() error { return prints(n.Name, "head -c 7 /dev/vdc", "durable") },
		func() error { return s.awaitOutput(ctx, holder, "history", "1 VM of "+n.Name+" runs again") },
		func() error {
			copies := 0
			for _, other := range s.Others(n) {
				out, _ := harness.Sh(ctx, other, "pgrep --full '^[^ ]*qemu.* guest=one-0,'") // without a process the exit code is 1
				copies += len(strings.Fields(out))
			}
			if copies != 1 {
				return fmt.Errorf("%w: the VM has %d processes", lab.ErrBroken, copies)
			}
			return nil
		},
	)
}
