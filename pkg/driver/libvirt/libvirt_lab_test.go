//go:build lab

package libvirt

import (
	"context"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
)

func TestMain(m *testing.M) { os.Exit(nstest.Main(m, startLibvirt)) }

// config lets libvirtd run without systemd, in namespaces.
const config = `user = "root"
group = "root"
cgroup_controllers = []
namespaces = []
security_driver = "none"
remember_owner = 0
seccomp_sandbox = 0
stdio_handler = "file"
`

var libvirtd *exec.Cmd

// startLibvirt starts the real libvirtd in the test's own namespaces.
func startLibvirt() (func(), error) {
	// Everything below is private to this mount namespace.
	for _, private := range []string{"/etc/libvirt", "/var/lib/libvirt", "/var/cache/libvirt", "/var/log/libvirt"} {
		if err := os.MkdirAll(private, 0o755); err != nil {
			return nil, err
		}
		if out, err := exec.Command("mount", "-t", "tmpfs", "none", private).CombinedOutput(); err != nil {
			return nil, errors.New(string(out))
		}
	}
	if err := os.WriteFile("/etc/libvirt/qemu.conf", []byte(config), 0o600); err != nil {
		return nil, err
	}
	for file, line := range map[string]string{"/etc/passwd": "libvirt-qemu:x:64055:64055::/:/bin/false\n", "/etc/group": "libvirt-qemu:x:64055:\n"} {
		text, err := os.ReadFile(file)
		private := filepath.Join("/var/lib/libvirt", filepath.Base(file))
		if err := errors.Join(err, os.WriteFile(private, append(text, line...), 0o644)); err != nil {
			return nil, err
		}
		if out, err := exec.Command("mount", "--bind", private, file).CombinedOutput(); err != nil {
			return nil, errors.New(string(out))
		}
	}
	go reapMachines()
	libvirtd = exec.Command("libvirtd")
	libvirtd.Stdout, libvirtd.Stderr = os.Stdout, os.Stderr
	if err := libvirtd.Start(); err != nil {
		return nil, err
	}
	for range 100 {
		if _, err := VMs(context.Background(), Here); err == nil {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return func() {
		_ = libvirtd.Process.Kill()
		_ = libvirtd.Wait()
	}, nil
}

// reapMachines does what an init does: libvirtd waits until a machine that it has ended is gone.
func reapMachines() {
	for ; ; time.Sleep(20 * time.Millisecond) {
		names, _ := filepath.Glob("/proc/[0-9]*/comm")
		for _, path := range names {
			name, _ := os.ReadFile(path) // it may be gone
			if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil && strings.HasPrefix(string(name), "qemu-system") {
				_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil)
			}
		}
	}
}

const domain = `<domain type='qemu'><name>NAME</name><memory unit='MiB'>32</memory><os><type arch='x86_64'>hvm</type></os>
<metadata><one:vm xmlns:one="http://opennebula.org/xmlns/libvirt/1.0"><one:name>web &amp; shop</one:name><one:stime>1766400000</one:stime></one:vm></metadata>
</domain>`

func create(t *testing.T, name string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(strings.Replace(domain, "NAME", name, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("virsh", "--connect", "qemu:///system", "create", "--paused", file).CombinedOutput(); err != nil {
		t.Fatalf("create %s: %s", name, out)
	}
}

// TestRealShutdown: the machines have no guest, so they ignore the request. It runs before TestRealLibvirt stops libvirtd.
func TestRealShutdown(t *testing.T) {
	create(t, "one-1")
	create(t, "one-2")
	if out, err := exec.Command("virsh", "--connect", "qemu:///system", "resume", "one-1").CombinedOutput(); err != nil {
		t.Fatalf("resume: %s", out)
	}
	for vm := range 3 { // none is the target of a migration, and one does not exist
		if err := (Host{Run: Here}).StopIncoming(t.Context(), vm); err != nil {
			t.Error(err)
		}
	}
	asked, err := ShutDown(t.Context(), Here, []int{1, 3})
	if err != nil || asked[1].Outcome != Accepted || asked[3].Outcome != Failed || !strings.Contains(asked[3].Cause, "one-3") {
		t.Errorf("ShutDown = %+v, %v", asked, err)
	}
	if domains, err := List(t.Context(), Here); err != nil || !maps.Equal(domains, Domains{1: false, 2: true}) {
		t.Errorf("after the request: %v, %v", domains, err)
	}
	if _, err := Destroy(t.Context(), Here, []int{1, 2}); err != nil {
		t.Error(err)
	}
	// On a busy machine virsh may reach its timeout, and libvirtd continues.
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		domains, err := List(t.Context(), Here)
		if err == nil && len(domains) == 0 {
			return
		}
		if time.Since(began) > 3*Limit {
			t.Fatalf("after the power-off: %v, %v", domains, err)
		}
	}
}

// TestRealLibvirt: the VMs of OpenNebula are found among others. A libvirtd that hangs ends the question in
// time, and one that is stopped is not a host without VMs.
func TestRealLibvirt(t *testing.T) {
	if vms, err := VMs(t.Context(), Here); err != nil || len(vms) != 0 {
		t.Fatalf("an idle host: %+v, %v", vms, err)
	}
	for _, name := range []string{"one-12", "one-7", "database", "one-x"} {
		create(t, name)
	}
	vms, err := VMs(t.Context(), Here)
	if err != nil || len(vms) != 2 {
		t.Fatalf("VMs = %+v, %v", vms, err)
	}
	for _, vm := range vms {
		if vm.ID != 12 && vm.ID != 7 || vm.Name != "web & shop" || vm.Created.Unix() != 1766400000 || len(vm.UUID) != 36 {
			t.Errorf("VM %+v", vm)
		}
	}
	if out, err := exec.Command("kill", "-STOP", strconv.Itoa(libvirtd.Process.Pid)).CombinedOutput(); err != nil {
		t.Fatal(string(out))
	}
	began := time.Now()
	if vms, err := VMs(t.Context(), Here); err == nil || !strings.Contains(err.Error(), "has not responded") || time.Since(began) > 2*Limit {
		t.Errorf("libvirtd hangs: %+v, %v after %s", vms, err, time.Since(began))
	}
	_ = libvirtd.Process.Kill()
	_ = libvirtd.Wait()
	if vms, err := VMs(t.Context(), Here); err == nil || errors.Is(err, ErrNone) {
		t.Errorf("libvirtd is stopped, and its VMs run: %+v, %v", vms, err)
	}
}
