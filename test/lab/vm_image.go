package lab

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// VMPool has the disks of the front-end's virtual machines.
const VMPool = "one"

// vmInit is all that a real guest runs. It counts on from the number in the first sector of its disk. Each
// line on its console begins with a line break, because a guest that loses its power leaves half of one. It does not
// write while its second disk begins with "wait", and it repeats a write that has failed. It runs the scripts of VMRun.
//
// A subshell prints the lines, because init gets a SIGCHLD for every background process. That signal interrupts
// a write to the console, and busybox's shell drops the text without an error.
const vmInit = `#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t devtmpfs none /dev
for module in $(cat /modules/order); do insmod /modules/$module 2>/dev/null; done # efivarfs needs UEFI
[ -b /dev/vda ] || exit
ip address add $address/24 dev eth0
ip link set eth0 up
arping -q -U -c 1 -I eth0 $address &
nc -ll -p 2637 -e /bin/sh &
(
	count=$(head -c 20 /dev/vda | tr -dc 0-9)
	count=${count:-0}
	printf '\nfound %s %s ;' $count $node
	while head -c 4 /dev/vdb | grep -q wait; do sleep 0.5; done
	dmesg -n 1
	while :; do
		if printf '%-511s\n' $((count + 1)) | dd of=/dev/vda bs=512 iflag=fullblock conv=fsync,notrunc 2>/dev/null; then
			count=$((count + 1))
			printf '\nwrote %s %s ;' $count $node
		else
			printf '\nfailed %s %s ;' $count $node
		fi
		sleep 0.2
	done
)
exit
`

// makeVMFiles makes vmlinuz and initrd in the folder $0, from Debian's kernel for clouds. $1 is vmInit.
const makeVMFiles = `set -eu
work=$(mktemp -d "$0.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get download -q "$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: \(linux-image-.*\)/\1/p' | head -1)"
dpkg-deb -x linux-image-*.deb kernel
mkdir -p made root/bin root/dev root/modules
cp kernel/boot/vmlinuz-* made/vmlinuz
cp "$(command -v busybox)" root/bin/busybox
printf %s "$1" >root/init
chmod 755 root/init
: >root/modules/order
for name in virtio_ring virtio virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci virtio_blk failover net_failover virtio_net efivarfs rng-core tpm tpm_crb; do
	file=$(find kernel -name "$name.ko*" | head -1)
	case $file in
	'') continue ;; # it is built in
	*.xz) xz -dc "$file" >root/modules/$name.ko ;;
	*) cp "$file" root/modules/ ;;
	esac
	echo $name.ko >>root/modules/order
done
(cd root && find . | busybox cpio -o -H newc) >made/initrd
mv -T made "$0" || [ -d "$0" ]`

// PrepareVMs gets the kernel and the initrd of real guests into a lab's work folder. They are made once, and kept
// for later runs. It runs on the machine itself, and returns a Skip if something is missing.
func PrepareVMs(ctx context.Context, work string) error {
	for _, program := range []string{"libvirtd", "virsh", "qemu-system-x86_64"} {
		if _, err := exec.LookPath(program); err != nil {
			return Skip(program + " is missing: test/deps.sh --guests installs it")
		}
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return fmt.Errorf("find cache folder: %w", err)
	}
	cache = filepath.Join(cache, "keepone", "guests", fmt.Sprintf("%s-%x", codename(), sha256.Sum256([]byte(makeVMFiles+vmInit)))[:24])
	if err := os.MkdirAll(filepath.Dir(cache), 0o755); err != nil {
		return fmt.Errorf("make cache folder: %w", err)
	}
	if !present(cache) {
		if _, err := hostOutput(ctx, "/", "sh", "-c", makeVMFiles, cache, vmInit); err != nil {
			return Skip(fmt.Sprintf("Debian's linux-image-cloud-amd64 can't be downloaded: %v", err))
		}
	}
	return os.CopyFS(filepath.Join(work, "guest"), os.DirFS(cache))
}

// AddVMPool makes the pool for the disks of virtual machines.
func (l *Lab) AddVMPool(ctx context.Context) error {
	if _, err := l.Ceph(ctx, "osd", "pool", "create", VMPool, "8", "8"); err != nil {
		return err
	}
	_, err := l.RBD(ctx, "pool", "init", VMPool)
	return err
}

// UseRealVMs makes the hypervisors run virtual machines with libvirt and qemu. It needs PrepareVMs and
// AddVMPool, and comes before AddHypervisors.
func (l *Lab) UseRealVMs(ctx context.Context) error {
	return errors.Join(l.ShareGuestFiles(), l.UseRealTrials(ctx))
}

// UseRealTrials makes the hypervisors run keepone's trial starts with libvirt and qemu, whatever their VMs are. It needs
// AddVMPool, and comes before AddHypervisors.
func (l *Lab) UseRealTrials(ctx context.Context) error {
	key, err := l.libvirtKey(ctx)
	if err != nil {
		return err
	}
	return errors.Join(os.MkdirAll(l.Shared("guest"), 0o755), writeFile(l.Shared("guest/key"), key, 0o600))
}

// GuestFolder contains vmlinuz and initrd on each node, after ShareGuestFiles.
const GuestFolder = SharedFolder + "/guest"

// ShareGuestFiles gives the nodes the files of PrepareVMs.
func (l *Lab) ShareGuestFiles() error {
	return os.CopyFS(l.Shared("guest"), os.DirFS(filepath.Join(l.Work, "guest")))
}

// libvirtKey returns the key of the hosts' user for Ceph, which has the caps that OpenNebula's manual gives it.
func (l *Lab) libvirtKey(ctx context.Context) (string, error) {
	key, err := l.Ceph(ctx, "auth", "get-or-create-key", "client.libvirt", "mon", "profile rbd", "osd", "profile rbd pool="+VMPool)
	return strings.TrimSpace(key), err
}

// AddVMDisk makes the disk of a virtual machine, with the default features of an image.
func (l *Lab) AddVMDisk(ctx context.Context, id int) error {
	_, err := l.RBD(ctx, "create", fmt.Sprintf("%s/one-sys-%d-0", VMPool, id), "--size", "4M")
	return err
}

// VMAddress returns the address of a real guest on link 0.
func VMAddress(id int) string { return fmt.Sprintf("10.77.0.%d", 150+id) }

// VMRun runs a shell script in a real guest, over its network. The variable node has the name of the guest's host.
func VMRun(ctx context.Context, id int, script string) (string, error) {
	const timeout = 10 * time.Second
	conn, err := (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, "tcp", net.JoinHostPort(VMAddress(id), "2637"))
	if err != nil {
		return "", fmt.Errorf("reach guest %d: %w", id, err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(timeout)) // a TCP connection has one
	if _, err := io.WriteString(conn, "exec 2>&1\n"+script+"\nexit\n"); err != nil {
		return "", fmt.Errorf("send a script to guest %d: %w", id, err)
	}
	out, err := io.ReadAll(conn)
	return strings.TrimSpace(string(out)), err
}

// VMLife is one boot of a real guest.
type VMLife struct {
	Node   string
	Found  int // the number that was on its disk
	Wrote  int // the last one that it was told is on disk; 0: none yet
	Failed int // number of its writes that have failed
}

// VMLives returns the boots of a real guest, from its console.
func (l *Lab) VMLives(id int) (lives []VMLife) {
	text, _ := os.ReadFile(filepath.Join(l.Shared("guests"), strconv.Itoa(id)+".console")) // it has not been started yet
	for line := range strings.Lines(string(text)) {
		var verb, node, end string
		var count int
		switch _, err := fmt.Sscan(line, &verb, &count, &node, &end); {
		case err != nil:
		case verb == "found":
			lives = append(lives, VMLife{Node: node, Found: count})
		case verb == "moved" && len(lives) > 0: // by a migration, or from its saved memory
			lives[len(lives)-1].Node = node
		case verb == "wrote":
			lastLifeOn(lives, node).Wrote = count
		case verb == "failed":
			lastLifeOn(lives, node).Failed++
		}
	}
	return lives
}

// lastLifeOn returns the newest boot on a node. An old copy writes to the same console as the new one.
func lastLifeOn(lives []VMLife, node string) *VMLife {
	for i, life := range slices.Backward(lives) {
		if life.Node == node {
			return &lives[i]
		}
	}
	return &VMLife{} // the lines of two copies were mixed
}

// HoldVMWrites keeps every copy of a real guest from its first write, or lets them begin.
func (l *Lab) HoldVMWrites(id int, hold bool) error {
	word := "free"
	if hold {
		word = "wait"
	}
	disk, err := os.OpenFile(filepath.Join(l.Shared("guests"), strconv.Itoa(id)+".context"), os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = disk.WriteString(word)
	return errors.Join(err, disk.Close())
}

// HoldDeployment makes the script that deploys a real guest on a node wait before it calls libvirt, or lets it continue.
func (l *Lab) HoldDeployment(id int, n *Node, hold bool) error {
	file := filepath.Join(l.Shared("guests"), fmt.Sprintf("%d.hold-%s", id, n.Name))
	if hold {
		return os.WriteFile(file, nil, 0o644)
	}
	return os.Remove(file)
}
