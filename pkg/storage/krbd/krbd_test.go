package krbd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

func TestArgv(t *testing.T) {
	t.Parallel()
	v := storage.Volume{
		Ceph: storage.Ceph{Conf: "/etc/ceph/ceph.conf", Keyring: "/etc/ceph/k", User: "keepone"},
		Spec: core.VolumeSpec{Pool: "rbd", Namespace: "one", Image: "front"},
	}
	for defaults, more := range map[string]string{
		"": "", "read_from_replica=balance": "", "ms_mode=secure": ",ms_mode=secure", "lock_on_read, ms_mode=prefer-crc,queue_depth=9": ",ms_mode=prefer-crc",
	} {
		want := "rbd --conf /etc/ceph/ceph.conf --rbd_default_map_options= --id keepone --keyring /etc/ceph/k device map --options " +
			"exclusive,noshare,lock_timeout=5,osd_request_timeout=60" + more + " rbd/one/front"
		if got := strings.Join(argv(v, Cluster{Options: defaults}), " "); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// TestMonitors passes only the monitors in quorum to the kernel.
func TestMonitors(t *testing.T) {
	t.Parallel()
	v := storage.Volume{Ceph: storage.Ceph{Conf: "c", User: "keepone"}, Spec: core.VolumeSpec{Pool: "rbd", Image: "one"}}
	const monitors = "[v2:10.0.0.1:3300,v1:10.0.0.1:6789]"
	if got := argv(v, Cluster{Monitors: monitors}); !strings.Contains(strings.Join(got, " "), " --mon_host "+monitors+" device map ") {
		t.Errorf("got %q", got)
	}
}

func TestClientAddress(t *testing.T) {
	t.Parallel()
	sys := t.TempDir()
	dir := filepath.Join(sys, "bus/rbd/devices/3")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := (kernel{sys: sys}).clientAddress("/dev/rbd3"); err == nil {
		t.Error("an address of nothing")
	}
	if err := os.WriteFile(filepath.Join(dir, "client_addr"), []byte("10.0.0.1:0/42\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := (kernel{sys: sys}).clientAddress("/dev/rbd3"); err != nil || got != "10.0.0.1:0/42" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestMapFailure(t *testing.T) {
	t.Parallel()
	for output, want := range map[string]fault.Code{
		"rbd: error opening image x: (2) No such file or directory":            fault.CodeImageMissing,
		"rbd: sysfs write failed\nrbd: map failed: (30) Read-only file system": fault.CodeImageStranger,
		"modinfo: ERROR: Module rbd not found.":                                fault.CodeCephConfig,
		"rbd: map failed: (110) Connection timed out":                          fault.CodeUnknown,
	} {
		err := mapFailure(t.Context(), &program.Error{Program: "rbd", Code: 1, Output: output, Err: errors.New("exit status 1")})
		var failure *fault.Failure
		if !errors.As(err, &failure) || failure.Code != want {
			t.Errorf("%s: %v", output, err)
		}
	}
}

func TestMonitorsWithoutProtocol1GetAMode(t *testing.T) {
	for from, want := range map[Cluster]string{
		{Monitors: "[v2:10.0.0.1:3300,v1:10.0.0.1:6789]"}:           "",
		{Monitors: "[v2:10.0.0.1:3300]"}:                            ",ms_mode=prefer-crc",
		{Monitors: "[v2:10.0.0.1:3300]", Options: "ms_mode=secure"}: ",ms_mode=secure",
	} {
		if got := messenger(from); got != want {
			t.Errorf("%+v: %q, want %q", from, got, want)
		}
	}
}
