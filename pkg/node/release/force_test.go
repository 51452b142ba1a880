package release

import (
	"path/filepath"
	"testing"
)

// The mapper has unmounted its file, and waits for Ceph. Its connection's number may be that of
// another service by now.
func TestForceSparesAReusedConnection(t *testing.T) {
	self, err := Self()
	if err != nil {
		t.Fatal(err)
	}
	for _, mounted := range []bool{true, false} {
		dir, w, r := t.TempDir(), newFakeHost(), exampleRecord()
		if err := r.Save(dir); err != nil {
			t.Fatal(err)
		}
		if err := saveJSON(filepath.Join(Dir(dir, r.Service), "mapper.json"), Mapper{Process: self, Connection: 45}); err != nil {
			t.Fatal(err)
		}
		w.fuse = mounted
		stop := &teardown{host: w.host(), runDir: dir, record: r, options: Options{}.withDefaults(), result: Result{Contained: true}}
		if stop.force(t.Context()); w.aborted != mounted {
			t.Errorf("mounted %t: aborted %t", mounted, w.aborted)
		}
	}
}

// The mapper has detached its loop device and unmounted its file, and waits for Ceph. The next service on
// the node gets the lowest free numbers of both, so they must not identify this service's device.
func TestUnmapSparesAReusedConnection(t *testing.T) {
	self, err := Self()
	if err != nil {
		t.Fatal(err)
	}
	for mounted, want := range map[bool]uint32{true: 45, false: 0} {
		dir, w, r := t.TempDir(), newFakeHost(), exampleRecord()
		if err := r.Save(dir); err != nil {
			t.Fatal(err)
		}
		if err := saveJSON(filepath.Join(Dir(dir, r.Service), "mapper.json"), Mapper{Process: self, Connection: 45}); err != nil {
			t.Fatal(err)
		}
		w.fuse = mounted
		stop := &teardown{host: w.host(), runDir: dir, record: r, options: Options{}.withDefaults()}
		if q := stop.deviceQuery(); q.connection != want {
			t.Errorf("mounted %t: the stop looks for %s on connection %d, expected %d", mounted, q.device, q.connection, want)
		}
	}
}
