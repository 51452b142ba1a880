package watchdog

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestList(t *testing.T) {
	class := t.TempDir()
	for name, files := range map[string]map[string]string{
		"watchdog0": {"identity": "iTCO_wdt\n", "state": "active\n"},
		"watchdog1": {"identity": "Software Watchdog\n", "state": "inactive\n"},
		"watchdog2": {"identity": "IPMI\n", "state": "inactive\n"},
	} {
		if err := os.Mkdir(filepath.Join(class, name), 0o755); err != nil {
			t.Fatal(err)
		}
		for file, text := range files {
			if err := os.WriteFile(filepath.Join(class, name, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := []Found{{"/dev/watchdog0", "iTCO_wdt", true, ""}, {"/dev/watchdog1", "Software Watchdog", false, ""}, {"/dev/watchdog2", "IPMI", false, blocking["IPMI"]}}
	if got := listIn(class); !slices.Equal(got, want) {
		t.Errorf("%+v", got)
	}
}
