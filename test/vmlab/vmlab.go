// Package vmlab runs the lab's nodes as virtual machines with Debian's kernel, systemd and the
// project's package. They show what namespaces can't: kernel RBD, systemd units and cgroup v2.
// Links, BMCs, Ceph and cases are those of package lab.
package vmlab

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	lab.HandleMachines(lab.Machines{Prepare: prepare, New: newMachine, Describe: func(text string) string {
		p, err := readPrepared(text)
		if err != nil {
			return "none"
		}
		return p.Accel
	}})
}

// The ways to run a guest.
const (
	kvm = "kvm"
	tcg = lab.Emulated
)

// prepared is passed to each lab.
type prepared struct {
	Image  image
	Accel  string
	Memory memorySizes
}

func readPrepared(text string) (prepared, error) {
	var p prepared
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		return p, fmt.Errorf("read what was prepared: %w", err)
	}
	return p, nil
}

// tools lists the programs that are needed in addition to the lab's, with their Debian packages.
var tools = []struct{ name, pkg string }{
	{"qemu-system-x86_64", "qemu-system-x86"},
	{"qemu-img", "qemu-utils"},
	{"mmdebstrap", "mmdebstrap"},
	{"ssh", "openssh-client"},
	{"ssh-keygen", "openssh-client"},
	{"mkfs.ext4", "e2fsprogs"},
}

// prepare makes the image and checks whether KVM works.
func prepare(ctx context.Context, host *lab.Host) (string, error) {
	for _, t := range tools {
		if _, err := exec.LookPath(t.name); err != nil {
			return "", fmt.Errorf("%w: virtual machines need %s: apt-get install --no-install-recommends %s", lab.ErrUnsupported, t.name, t.pkg)
		}
	}
	if _, err := os.Stat(libfaketime); err != nil {
		return "", fmt.Errorf("%w: virtual machines need %s: apt-get install libfaketime", lab.ErrUnsupported, libfaketime)
	}
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		return "", fmt.Errorf("%w: virtual machines need /dev/net/tun: modprobe tun", lab.ErrUnsupported)
	}
	free, err := freeMemory("/proc/meminfo", "/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes")
	if err != nil {
		return "", err
	}
	sizes, err := sizesFor(free)
	if err != nil {
		return "", err
	}
	deb, err := newest(host.BinDir)
	if err != nil {
		return "", err
	}
	b, err := newBuilder(deb, host.Stdio.Out)
	if err != nil {
		return "", err
	}
	im, err := b.image(ctx)
	if err != nil {
		return "", fmt.Errorf("make the guests' image: %w", err)
	}
	text, err := json.Marshal(prepared{Image: im, Accel: accelOf(ctx, im), Memory: sizes})
	return string(text), err
}

// newest returns the latest package, but not one that was built for an upgrade.
func newest(dir string) (string, error) {
	all, _ := filepath.Glob(filepath.Join(dir, "keepone_*.deb"))
	if len(all) == 0 {
		return "", fmt.Errorf("%w: no keepone_*.deb is in %s: make deb", lab.ErrUnsupported, dir)
	}
	first := all[0]
	for _, path := range all { // the package for an upgrade has a longer version
		if len(path) < len(first) {
			first = path
		}
	}
	return first, nil
}

// accelArgs returns qemu's arguments for KVM or for the emulator.
func (p prepared) accelArgs() []string {
	if p.Accel == kvm {
		return []string{"-accel", "kvm", "-cpu", "host"}
	}
	// The emulator runs vector instructions, AES and five levels of page tables more slowly than the plain code that they replace.
	return []string{"-accel", fmt.Sprint("tcg,thread=multi,tb-size=", p.Memory.CodeCacheMB), "-cpu", "qemu64,svm=off,rdrand=on"}
}

// tryBound is much longer than the 0.2 s in which a kernel prints its first line with KVM. In some
// clouds /dev/kvm exists and does not work. There each run loses this time once.
const tryBound = 4 * time.Second

// accelOf tries KVM with the guests' kernel, because an existing device may not work.
func accelOf(ctx context.Context, im image) string {
	if _, err := os.Stat("/dev/kvm"); err != nil {
		return tcg
	}
	ctx, cancel := context.WithTimeout(ctx, tryBound)
	defer cancel()
	args := append([]string{
		"-nodefaults", "-no-user-config", "-machine", "pc", "-m", "256", "-display", "none", "-serial", "stdio", "-no-reboot",
		"-kernel", im.Kernel, "-append", "console=ttyS0 earlyprintk=ttyS0 panic=-1",
	}, prepared{Accel: kvm}.accelArgs()...)
	cmd := exec.CommandContext(ctx, "qemu-system-x86_64", args...)
	cmd.WaitDelay = time.Second
	// Without a root file system the kernel panics after its start, and qemu ends.
	out, err := cmd.CombinedOutput()
	if err == nil && bytes.Contains(out, []byte("Kernel panic")) {
		return kvm
	}
	return tcg
}
