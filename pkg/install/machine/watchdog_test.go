package machine

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/watchdog"
)

// rootWithUnloadedDriver returns the root directory of a machine whose watchdog needs the module iTCO_wdt. Its modprobe
// records its arguments in the file "loaded", and exits with modprobeStatus.
func rootWithUnloadedDriver(t *testing.T, modprobeStatus string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range map[string]string{
		"proc/sys/kernel/osrelease":                  "6.8.0\n",
		"lib/modules/6.8.0/modules.dep":              "kernel/drivers/watchdog/iTCO_wdt.ko.zst:\n",
		"lib/modules/6.8.0/modules.alias":            "alias platform:iTCO_wdt iTCO_wdt\n",
		"sys/bus/platform/devices/iTCO_wdt/modalias": "platform:iTCO_wdt\n",
		"bin/modprobe":                               "#!/bin/sh\necho \"$@\" > " + root + "/loaded\nexit " + modprobeStatus + "\n",
		"bin/systemctl":                              "#!/bin/sh\n",
	} {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", filepath.Join(root, "bin"))
	return root
}

func TestOfferWatchdogDriver(t *testing.T) {
	hardware := []watchdog.Found{{Path: "/dev/watchdog0", Driver: "sp5100_tco"}}
	software := []watchdog.Found{{Path: "/dev/watchdog0", Driver: softdog}}
	for name, c := range map[string]struct {
		devices        []watchdog.Found
		answer         string
		modprobeStatus string
		wantsModprobe  bool
		wantsDropIn    bool
		printed        string
	}{
		"accepted":                   {answer: "yes", modprobeStatus: "0", wantsModprobe: true, wantsDropIn: true},
		"beside a software watchdog": {devices: software, answer: "yes", modprobeStatus: "0", wantsModprobe: true, wantsDropIn: true},
		"declined":                   {answer: "no", modprobeStatus: "0"},
		"another watchdog works":     {devices: hardware, answer: "yes", modprobeStatus: "0"},
		"the driver fails":           {answer: "yes", modprobeStatus: "1", wantsModprobe: true, printed: "The driver can't be loaded"},
	} {
		t.Run(name, func(t *testing.T) {
			root := rootWithUnloadedDriver(t, c.modprobeStatus)
			m, printed := newMachine(map[string]string{"watchdog": c.answer})
			if err := m.offerWatchdogDriver(t.Context(), root, c.devices); err != nil {
				t.Fatal(err)
			}

			loaded, _ := os.ReadFile(filepath.Join(root, "loaded")) // missing unless modprobe has run
			if hasRun := string(loaded) == "iTCO_wdt\n"; hasRun != c.wantsModprobe {
				t.Errorf("modprobe got %q, want a call: %v", loaded, c.wantsModprobe)
			}
			dropIn, _ := os.ReadFile(filepath.Join(root, driverDropIn))
			if loadsAtBoot := strings.Contains(string(dropIn), "modprobe iTCO_wdt\n"); loadsAtBoot != c.wantsDropIn {
				t.Errorf("the drop-in is %q, want one: %v", dropIn, c.wantsDropIn)
			}
			if !strings.Contains(printed.String(), c.printed) {
				t.Errorf("printed %q, want %q", printed, c.printed)
			}
		})
	}
}
