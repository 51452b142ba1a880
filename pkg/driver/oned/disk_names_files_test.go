package oned

import (
	"fmt"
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

func TestReadOnlyImageOnNFSIsPortable(t *testing.T) {
	d := Details{DiskNames: []string{"disk.2", "/var/lib/one//datastores/1/5c1e"}, Needs: Needs{Images: []string{"one/one-1-7-0"}, NICs: []NIC{{MAC: "02:00:0a:00:00:05"}}}}
	const cdrom = `<disk type='file' device='cdrom'><source file='/var/lib/one/datastores/1/5c1e'/><readonly/></disk>`
	if domain, err := d.ReadDomain(7, fmt.Sprintf(ordinaryDomain, "", "", cdrom)); err != nil || len(domain.Unknown) > 0 {
		t.Errorf("%v, %v", domain.Unknown, err)
	}
}
