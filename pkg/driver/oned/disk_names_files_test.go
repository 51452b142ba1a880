package oned

import (
	"testing"
)

// From OpenNebula 6.6.3 on, libvirt knows a qcow2 disk by the target of the link disk.N.
func TestUnlistedQcow2DiskIsFound(t *testing.T) {
	const dir = "/var/lib/one//datastores/0/7/"
	d := Details{DiskNames: []string{"disk.0"}}
	if got := d.UnlistedDisks([]string{dir + "disk.0.snap/0", dir + "disk.2.snap/0"}); len(got) != 1 {
		t.Errorf("the VM runs with disk 2, which OpenNebula does not list, but keepone finds %q", got)
	}
}

func TestPersistentDiskIsFoundByEachOfItsNames(t *testing.T) {
	disk := PersistentDisk{Source: "/var/lib/one//datastores/1/77ab", File: "disk.1"}
	for source, want := range map[string]bool{
		"/var/lib/one/datastores/1/77ab":             true,
		"/var/lib/one/datastores/1/77ab.snap/12":     true,
		"/var/lib/one//datastores/0/7/disk.1":        true,
		"/var/lib/one//datastores/0/7/disk.1.snap/0": true,
		"/var/lib/one//datastores/0/7/disk.10":       false,
		"/var/lib/one/datastores/1/77abc":            false,
		"":                                           false,
	} {
		if got := disk.IsAmong([]string{source}); got != want {
			t.Errorf("%q: %t", source, got)
		}
	}
}

func TestImageOnNFSIsKnownWithoutItsDoubleSlash(t *testing.T) {
	d := Details{DiskNames: []string{"disk.2", "/var/lib/one//datastores/1/5c1e"}}
	if !d.IsImage("/var/lib/one/datastores/1/5c1e") || d.IsImage("/var/lib/one/datastores/1/5c1f") {
		t.Error("it does not recognize exactly its own image")
	}
}
