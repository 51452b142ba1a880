package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const idleService = "[Service]\nExecStart=/bin/true\n"

// hasOrderingCycle reports whether systemd finds a cycle among keepone's units, libvirt's, and one more unit with the
// given order. libvirt's units have the order of version 9.
func hasOrderingCycle(t *testing.T, order string) bool {
	t.Helper()
	units := map[string]string{
		"libvirtd.service":           "[Unit]\nAfter=network.target iscsid.service remote-fs.target\n" + idleService,
		"virt-guest-shutdown.target": "[Unit]\nDescription=guests\n",
		"libvirt-guests.service":     "[Unit]\nRequires=virt-guest-shutdown.target\nAfter=network.target virt-guest-shutdown.target\n" + idleService,
	}
	own := []string{"keepone-guard.service", "keeponed.service", "keepone-shutdown.service"}
	for _, name := range own {
		text, err := os.ReadFile(filepath.Join("systemd", name))
		if err != nil {
			t.Fatal(err)
		}
		units[name] = regexp.MustCompile(`/usr/sbin/keepone\S*`).ReplaceAllString(string(text), "/bin/true")
	}
	units["boot.service"] = "[Unit]\nRequires=libvirtd.service libvirt-guests.service " + strings.Join(own, " ") + "\n" + order + "\n" + idleService
	dir := t.TempDir()
	for name, text := range units {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	out, err := exec.Command("systemd-analyze", "verify", "--man=no", filepath.Join(dir, "boot.service")).CombinedOutput()
	t.Logf("%q: %v: %s", order, err, out)
	return strings.Contains(string(out), "ordering cycle")
}

// The heartbeats must continue while the VMs shut down. Two units are ordered if the opposite order causes a cycle.
func TestGuardStopsAfterTheVMs(t *testing.T) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("systemd-analyze is not installed")
	}
	if _, err := os.Stat("/run/systemd"); err != nil && os.Geteuid() != 0 {
		t.Skip("systemd-analyze needs /run/systemd, which only root can create")
	}
	if hasOrderingCycle(t, "") {
		t.Fatal("the units have an ordering cycle")
	}
	if !hasOrderingCycle(t, "After=libvirt-guests.service\nBefore=keepone-guard.service") {
		t.Error("the guard may stop before libvirt-guests.service")
	}
	if hasOrderingCycle(t, "After=libvirtd.service\nBefore=keepone-guard.service") {
		t.Error("libvirtd waits for the guard at boot")
	}
}
