package krbd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// mapped makes a kernel that has an image mapped, and an rbd program that prints its device and writes down how it
// was called.
func mapped(t *testing.T, osdmap string) (k kernel, calls string) {
	t.Helper()
	dir := t.TempDir()
	k, calls = kernel{sys: filepath.Join(dir, "sys"), debug: filepath.Join(dir, "debug")}, filepath.Join(dir, "calls")
	for path, text := range map[string]string{
		"sys/bus/rbd/devices/3/client_addr":  "10.0.0.1:0/42\n",
		"sys/bus/rbd/devices/3/client_id":    "client4123\n",
		"sys/bus/rbd/devices/3/cluster_fsid": "5f1d\n",
		"sys/bus/rbd/devices/3/refresh":      "",
		"debug/ceph/5f1d.client4123/osdmap":  osdmap,
		"bin/rbd":                            "#!/bin/sh\necho $* >>" + calls + "\necho /dev/rbd3\n",
	} {
		if osdmap == "" && filepath.Base(path) == "osdmap" {
			continue
		}
		path = filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", filepath.Join(dir, "bin")+":"+os.Getenv("PATH"))
	return k, calls
}

// TestBarrier: a client whose osdmap may lack the blocklist is not used (I6).
func TestBarrier(t *testing.T) {
	v := storage.Volume{Spec: core.VolumeSpec{Pool: "rbd", Image: "one"}}
	for name, test := range map[string]struct {
		osdmap string
		fine   bool
	}{
		"as new":          {"epoch 17 barrier 0 flags 0x588000\npool 1 'rbd'\n", true},
		"newer":           {"epoch 18\n", true},
		"without debugfs": {"", true},
		"older":           {"epoch 16 barrier 0 flags 0x588000\n", false},
		"another format":  {"flags 0x588000\n", true},
	} {
		t.Run(name, func(t *testing.T) {
			k, calls := mapped(t, test.osdmap)
			device, address, err := k.mapImage(t.Context(), v, Cluster{OSDMap: 17})
			if fine := err == nil && device == "/dev/rbd3" && address == "10.0.0.1:0/42"; fine != test.fine {
				t.Errorf("%q, %q, %v", device, address, err)
			}
			if text, _ := os.ReadFile(k.of("/dev/rbd3", "refresh")); string(text) != "1" {
				t.Errorf("its header was not read again: %q", text)
			}
			text, _ := os.ReadFile(calls)
			if unmapped := strings.HasSuffix(string(text), " unmap /dev/rbd3\n"); unmapped == test.fine {
				t.Errorf("calls: %s", text)
			}
		})
	}
}
