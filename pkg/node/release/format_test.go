package release

import (
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The content of testdata/format1, which the first release has saved.
var (
	format1Record = Record{
		Service: "one", Epoch: 7, BootID: "0c1a9de5-58f5-4e1c-9a3e-4f7e2f2f6a10/1f2e3d4c5b6a7988", Run: 2,
		Cgroups: Cgroups{Container: "/sys/fs/cgroup/keepone.slice/keepone-one.scope", Mapper: "/sys/fs/cgroup/keepone/one.map"},
		Storage: Storage{
			Mount: "/var/lib/keepone/volumes/one", Kind: KindKRBD, Device: "/dev/rbd0", FuseDir: "/run/keepone/services/one/fuse",
			Pool: "rbd", Image: "frontend", Namespace: "garage", Address: "10.0.0.1:0/1234567", ExternalMount: true, NoCacheReason: "no volume group ssd",
		},
		Mapper: Process{PID: 100, Start: 2000}, Init: Process{PID: 101, Start: 2100}, HaltSignal: 37,
		Network: Network{
			Links: []string{"ko-one"}, Bridge: "br0", MAC: "02:00:5e:10:00:01",
			Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.50/24"), netip.MustParsePrefix("fd00::50/64")},
		},
		ShutdownTimeout: 30 * time.Second,
		Marks:           Marks{ShutdownRequested: true, Contained: true, Unmapping: true, Dirty: true, Reason: "unmount: device is busy"},
	}
	format1Mapper     = Mapper{Address: "10.0.0.1:0/1234567", Device: "/dev/loop3", Connection: 57, Image: "rbd/garage/frontend"}
	format1MapperExit = MapperExit{Flushed: true, Unlocked: true, IOErrors: 3}
)

// TestReadFormat1 reads the records of the first release: after an upgrade, this version stops what
// that one has started. docs/dev/formats.md says how a format may change.
func TestReadFormat1(t *testing.T) {
	const run = "testdata/format1"
	r, err := Load(run, "one")
	if err != nil || !reflect.DeepEqual(r, format1Record) {
		t.Errorf("record: %+v, %v", r, err)
	}
	for _, row := range []struct {
		epoch   core.Epoch
		run     int
		stopped bool
		reason  string
	}{{7, 1, true, "restart in place"}, {7, 2, true, LeaseEnded}, {7, 3, false, ""}, {8, 1, false, ""}} {
		if stopped, reason, err := HasTombstone(run, "one", row.epoch, row.run); stopped != row.stopped || reason != row.reason || err != nil {
			t.Errorf("tombstone of epoch %d, run %d: %v, %q, %v", row.epoch, row.run, stopped, reason, err)
		}
	}
	if marks, err := ReadMarks(run, "one", 7, 1); err != nil || !marks.Vacated {
		t.Errorf("marks of run 1: %+v, %v", marks, err)
	}
	m, err := LoadMapper(run, "one")
	if m.PID == 0 || m.Start == 0 || err != nil {
		t.Errorf("mapper: %+v, %v", m, err)
	}
	e, err := LoadMapperExit(run, "one")
	if e.Process != m.Process || err != nil {
		t.Errorf("mapper exit: %+v, %v", e, err)
	}
	if m.Process, e.Process = (Process{}), (Process{}); m != format1Mapper || e != format1MapperExit {
		t.Errorf("mapper: %+v, exit: %+v", m, e)
	}
	if id, err := BootID(run); id != format1Record.BootID || err != nil {
		t.Errorf("boot ID: %q, %v", id, err)
	}
	if !ShuttingDown(run) {
		t.Error("the shutdown file is ignored")
	}
}

// TestWriteFormat1: the first release can read what this version saves. A node may return to it
// until the upgrade is finalised.
func TestWriteFormat1(t *testing.T) {
	run := t.TempDir()
	if err := format1Record.Save(run); err != nil {
		t.Fatal(err)
	}
	record := filepath.Join("services", "one", RecordFile)
	want, err := os.ReadFile(filepath.Join("testdata/format1", record))
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(run, record))
	if err != nil || string(got) != string(want) {
		t.Errorf("%v, got:\n%s\nwant:\n%s", err, got, want)
	}
}
