//go:build lab

package localbmc

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
	"github.com/keepone-ha/keepone/pkg/base/program"
)

const simConfig = `name "node"
set_working_mc 0x20
  startlan 1
    addr 127.0.0.1 %d
    priv_limit admin
    allowed_auths_admin none md2 md5 straight
    allowed_auths_operator none md2 md5 straight
    guid a123456789abcdefa123456789abcd01
  endlan
  user 2 true "admin" "secret" admin 10
`

const simEmu = `mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02 persist_sdr
mc_enable 0x20
`

// login returns ipmitool's arguments for the network port of the BMC that simBMC starts on loopback.
func login(port int, user, password, level string) []string {
	return []string{"ipmitool", "-I", "lanplus", "-C", "3", "-H", "127.0.0.1", "-p", strconv.Itoa(port), "-U", user, "-P", password, "-L", level}
}

// simBMC starts a real ipmi_sim. Its answers come over the network instead of /dev/ipmi0.
func simBMC(t *testing.T) (BMC, int) {
	t.Helper()
	if _, err := exec.LookPath("ipmi_sim"); err != nil {
		t.Skip("ipmi_sim is missing: apt-get install openipmi")
	}
	dir := t.TempDir()
	port := nstest.FreePort(t)
	for name, text := range map[string]string{"lan.conf": fmt.Sprintf(simConfig, port), "sim.emu": simEmu} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(dir+"/state", 0o700); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("ipmi_sim", "-c", dir+"/lan.conf", "-f", dir+"/sim.emu", "-s", dir+"/state", "-n")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	run := func(ctx context.Context, argv ...string) ([]byte, error) {
		return program.Output(ctx, append(login(port, "admin", "secret", "ADMINISTRATOR"), argv[3:]...)...)
	}
	for end := time.Now().Add(10 * time.Second); ; {
		_, err := run(t.Context(), "", "", "", "mc", "info")
		if err == nil {
			return BMC{Run: run}, port
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}

// TestRealBMC creates the user twice. After each time only the new password works.
func TestRealBMC(t *testing.T) {
	bmc, port := simBMC(t)
	ports, err := bmc.Ports(t.Context())
	if err != nil || len(ports) == 0 || ports[0].Channel != 1 || ports[0].CipherSuite() == 17 || ports[0].Disabled {
		t.Fatalf("%+v, %v", ports, err)
	}
	if guid := bmc.GUID(t.Context()); guid != "a123456789abcdefa123456789abcd01" {
		t.Errorf("GUID %q", guid)
	}
	if known, err := bmc.HasUser(t.Context(), ports[0], "keepone"); known || err != nil {
		t.Errorf("known: %t, %v", known, err)
	}
	was := NewPassword()
	for range 2 {
		password := NewPassword()
		if err := bmc.SetUser(t.Context(), ports[0], "keepone", password); err != nil {
			t.Fatal(err)
		}
		if _, err := program.Output(t.Context(), append(login(port, "keepone", password, "OPERATOR"), "power", "status")...); err != nil {
			t.Errorf("login: %v", err)
		}
		if _, err := program.Output(t.Context(), append(login(port, "keepone", was, "OPERATOR"), "power", "status")...); err == nil {
			t.Error("another password works")
		}
		was = password
	}
	if known, err := bmc.HasUser(t.Context(), ports[0], "keepone"); !known || err != nil {
		t.Errorf("known: %t, %v", known, err)
	}
}
