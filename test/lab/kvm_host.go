package lab

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// This file makes the nodes KVM hosts of a real front-end.

//go:embed kvmhost
var kvmHostFiles embed.FS

const (
	// kvmHostFolder contains kvmHostFiles, and what they need.
	kvmHostFolder = "kvm-host"
	kvmHostBoot   = SharedFolder + "/" + kvmHostFolder + "/boot.sh"
	// kvmHostState contains oneadmin's home and the SSH key of a host.
	kvmHostState = "/var/lib/kvm-host"

	// LibvirtSecret is the UUID under which the hosts' libvirt has the key of Ceph.
	LibvirtSecret = "6f0b6e5c-1111-4222-8333-000000000001"
)

// kvmHostTools lists what OpenNebula's scripts run on a host.
var kvmHostTools = []program{
	{"libvirtd", "libvirt-daemon"},
	{"virsh", "libvirt-clients"},
	{"qemu-system-x86_64", "qemu-system-x86"},
	{"ceph-mgr", "ceph-mgr"},
	{"ruby", "ruby"},
	{"sudo", "sudo"},
	{"ssh", "openssh-client"},
	{"iptables", "iptables"},
	{"lspci", "pciutils"},
	{"as", "binutils"},
}

// assembleGuest writes the disk of the guest.
func assembleGuest(ctx context.Context, disk string) error {
	source, err := kvmHostFiles.ReadFile("kvmhost/guest.s")
	if err != nil {
		return err
	}
	const assemble = `printf %s "$1" | as --32 -o "$0.o" && ld -m elf_i386 -Ttext=0x7c00 -e 0x7c00 --oformat=binary -o "$0" "$0.o" && truncate -s 1M "$0"`
	_, err = RunTool(ctx, "sh", "-c", assemble, disk, string(source))
	return err
}

// writeKVMHostFiles comes before the first boot, at which a node's init chooses its hypervisor.
func (l *Lab) writeKVMHostFiles() error {
	dir := l.Shared(kvmHostFolder)
	scripts, err := fs.Sub(kvmHostFiles, "kvmhost")
	if err != nil {
		return err
	}
	err = errors.Join(
		os.CopyFS(dir, scripts),
		os.Chmod(dir+"/qemu.sh", 0o755),
		writeFile(dir+"/secret-uuid", LibvirtSecret, 0o644),
		copyProgram(SSHServerIn(l.Work), dir+"/sshd"),
		copyProgram(oneadminKey(l.Work)+".pub", dir+"/oneadmin.pub"),
	)
	if err != nil {
		return fmt.Errorf("write the files of KVM hosts: %w", err)
	}
	return nil
}

// AddCephForHosts gives Ceph the user with which the hosts of a real front-end connect, and the manager without which a
// datastore reports no free space. It needs AddVMPool, and comes before AddHypervisors.
func (l *Lab) AddCephForHosts(ctx context.Context) error {
	if err := l.AddCephManager(ctx); err != nil {
		return err
	}
	key, err := l.libvirtKey(ctx)
	if err != nil {
		return err
	}
	return writeFile(l.Shared(kvmHostFolder+"/ceph-key"), key, 0o644)
}

// Reinstall erases the disk of a node that is off, except for its files for Ceph. It gets a new SSH host key.
func (n *Node) Reinstall() error {
	if n.IsUp() {
		return fmt.Errorf("reinstall %s: it is on", n.Name)
	}
	var errs []error
	for _, dir := range []string{kvmHostState, "/var/lib/keepone", "/etc/keepone"} {
		errs = append(errs, os.RemoveAll(n.Path(dir)))
	}
	return errors.Join(errs...)
}

// holdFile exists while the operations of OpenNebula's drivers wait on the hosts.
const holdFile = "guests/hold"

// HoldOperations makes each operation of OpenNebula wait on its host, right before the step that changes a VM or its disks.
func (l *Lab) HoldOperations() error {
	log := l.Shared(holdFile + ".log")
	return errors.Join(os.RemoveAll(l.Shared(holdFile+".abort")), writeFile(log, "", 0o666), os.Chmod(log, 0o666), writeFile(l.Shared(holdFile), "", 0o644))
}

// HeldOperations returns the commands that have had to wait since HoldOperations.
func (l *Lab) HeldOperations() []string {
	text, _ := os.ReadFile(l.Shared(holdFile + ".log")) // there is no file before HoldOperations
	return slices.Collect(strings.Lines(string(text)))
}

// ContinueOperations lets the held operations do their step.
func (l *Lab) ContinueOperations() error { return os.Remove(l.Shared(holdFile)) }

// AbortOperations kills the held operations before their step.
func (l *Lab) AbortOperations() error {
	return errors.Join(writeFile(l.Shared(holdFile+".abort"), "", 0o644), l.ContinueOperations())
}
