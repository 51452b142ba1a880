package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// Real guests. As OpenNebula's driver, the host writes a deployment file, and gives it to virsh.

const (
	// The lab puts these files beside vmFolder.
	vmKernel = "/srv/shared/guest/vmlinuz"
	vmInitrd = "/srv/shared/guest/initrd"
	vmKey    = "/srv/shared/guest/key" // of Ceph's client.libvirt

	// qemuName begins the third word of a guest's command line.
	qemuName   = "guest=one-"
	secretUUID = "6f0b6e5c-1111-4222-8333-000000000001"
)

// qemuConf lets libvirtd run without systemd, in the namespaces of a node.
const qemuConf = `user = "root"
group = "root"
swtpm_user = "root"
swtpm_group = "root"
cgroup_controllers = []
namespaces = []
security_driver = "none"
remember_owner = 0
dynamic_ownership = 0
seccomp_sandbox = 0
stdio_handler = "file"
max_core = 0
`

func hasRealVMs() bool {
	_, err := os.Stat(vmKernel)
	return err == nil
}

func runVirsh(args ...string) error {
	out, err := exec.Command("virsh", append([]string{"--connect", "qemu:///system"}, args...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("virsh %s: %w: %s", args[0], err, strings.TrimSpace(string(out)))
	}
	return nil
}

// startLibvirt starts libvirtd unless it runs, and gives it the key for Ceph. The node's root is new after each boot.
func startLibvirt(ctx context.Context) error {
	if runVirsh("secret-get-value", secretUUID) == nil {
		return nil
	}
	// What libvirtd has found out about qemu is kept in the node's /var/log, which survives a boot: that takes seconds.
	const prepare = `mkdir -p /etc/libvirt /var/log/libvirt /var/log/libvirt-cache /var/cache/libvirt && mount --bind /var/log/libvirt-cache /var/cache/libvirt
		getent passwd libvirt-qemu >/dev/null || { echo libvirt-qemu:x:64055:64055::/:/bin/false >>/etc/passwd; echo libvirt-qemu:x:64055: >>/etc/group; }
		printf %s "$0" >/etc/libvirt/qemu.conf
		printf '<secret><uuid>%s</uuid><usage type="ceph"><name>libvirt</name></usage></secret>' "$1" >/run/secret.xml
		printf '[client.libvirt]\nkey = %s\n' "$(cat "$2")" >/etc/ceph/ceph.client.libvirt.keyring
		echo 'root ALL=(ALL) NOPASSWD: ` + tpmScriptPath + `' >/etc/sudoers.d/lab
		libvirtd --daemon`
	if out, err := exec.CommandContext(ctx, "sh", "-c", prepare, qemuConf, secretUUID, vmKey).CombinedOutput(); err != nil {
		return fmt.Errorf("start libvirtd: %w: %s", err, out)
	}
	var err error
	for range 100 {
		if err = runVirsh("secret-define", "/run/secret.xml"); err == nil {
			return errors.Join(runVirsh("secret-set-value", secretUUID, "--file", vmKey), runVirsh("domcapabilities", "--virttype", "qemu", "--arch", "x86_64"))
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

// domainFrame takes the ID, the UUID, the guest's directory, and the other elements.
const domainFrame = `<domain type='qemu'><name>one-%s</name><uuid>%s</uuid>
<metadata><one:vm xmlns:one="http://opennebula.org/xmlns/libvirt/1.0"><one:system_datastore>%s</one:system_datastore></one:vm></metadata>
%s</domain>`

// deployment takes the ID, the node's name, the guest's folder, and the fields of a bootSetup. qemu keeps a lock on the file of
// the second disk, which stands for the context's CD. The frames of the second network card go to the lab as datagrams, and
// the guest does not use it.
const deployment = `<memory unit='MiB'>%[4]d</memory><on_reboot>destroy</on_reboot>%[5]s
<os%[13]s><type arch='x86_64'>hvm</type>%[6]s<kernel>%[7]s</kernel><initrd>%[8]s</initrd>
<cmdline>console=ttyS0 quiet panic=1 mitigations=off cryptomgr.notests node=%[2]s address=10.77.0.%[9]d</cmdline></os>
<devices><interface type='bridge'><source bridge='%[11]s'/><mac address='02:00:0a:4d:00:%02[9]x'/><model type='virtio'/><rom enabled='no'/></interface>
%[10]s<controller type='usb' model='none'/><memballoon model='none'/>
%[12]s
<disk type='file' device='disk'><driver name='qemu' type='raw'/><source file='%[3]s/%[1]s.context'/><target dev='vdb' bus='virtio'/><readonly/></disk>
<interface type='udp'><source address='10.77.0.254' port='2636'><local address='0.0.0.0' port='2%04[1]s'/></source>
<model type='virtio'/><rom enabled='no'/></interface>
<serial type='file'><source path='%[3]s/%[1]s.console' append='on'/></serial>
</devices>`

// cephDisk takes the guest's ID.
const cephDisk = `<disk type='network' device='disk'><driver name='qemu' type='raw' cache='none'/><target dev='vda' bus='virtio'/>
<source protocol='rbd' name='` + vmPool + `/one-sys-%s-0'><config file='/etc/ceph/ceph.conf'/></source>
<auth username='libvirt'><secret type='ceph' uuid='` + secretUUID + `'/></auth></disk>`

// fileDisk takes the cache mode, the file, and the guest's name for the disk.
const fileDisk = `<disk type='file' device='disk'><driver name='qemu' type='raw' cache='%s'/><source file='%s'/><target dev='%s' bus='virtio'/></disk>`

// The script for a deployment has the path of OpenNebula's. It takes the deployment file, and waits while a second file exists.
const (
	deployScriptPath = "/var/tmp/one/vmm/kvm/deploy"
	deployScript     = `while [ -e "$2" ]; do sleep 0.2; done; virsh --connect qemu:///system create "$1"`
)

func installDeployScript() error {
	if err := os.MkdirAll(filepath.Dir(deployScriptPath), 0o755); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(deployScriptPath, []byte(deployScript), 0o755), os.WriteFile(tpmScriptPath, []byte(tpmScript), 0o755))
}

func writeDeployment(id, elements string) error {
	return os.WriteFile(deploymentFile(id), fmt.Appendf(nil, domainFrame, id, uuidOf(id), vmDirectory(id), elements), 0o644)
}

// startDomain starts a guest with libvirt, and adds the node's name to the guest's file as runVM does.
func startDomain(id string, options []string) error {
	node, err := os.Hostname()
	if err != nil {
		return err
	}
	context, err := os.OpenFile(filepath.Join(vmFolder, id+".context"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer context.Close()
	life, lock := node, syscall.Flock_t{Type: syscall.F_WRLCK}
	if err := errors.Join(context.Truncate(512), syscall.FcntlFlock(context.Fd(), getLock, &lock)); err != nil {
		return err
	}
	if lock.Type != syscall.F_UNLCK {
		life += " twice"
	}
	b, err := prepareBoot(id, options)
	if err != nil {
		return err
	}
	elements := cmp.Or(b.replacement, fmt.Sprintf(deployment, id, node, vmFolder, b.memory, b.features, b.firmware, b.kernel, b.initrd, b.address,
		b.devices, b.bridge, b.systemDisk, b.osAttributes))
	if err := writeDeployment(id, elements); err != nil {
		return err
	}
	hold := filepath.Join(vmFolder, id+".hold-"+node)
	if out, err := exec.Command("/bin/sh", deployScriptPath, deploymentFile(id), hold).CombinedOutput(); err != nil {
		return fmt.Errorf("deploy: %w: %s", err, strings.TrimSpace(string(out)))
	}
	starts, err := os.OpenFile(filepath.Join(vmFolder, id), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(starts, life)
	return errors.Join(err, starts.Close())
}
