package vmstate

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// obstacleOf returns the obstacle of a VM on n1 whose disks and system datastore have one driver.
func obstacleOf(driver string, change func(*oned.Details, *oned.Offer, *Storage)) string {
	d := vmIn("UNKNOWN", oned.Placement{Datastore: 100, Driver: driver})
	host, storage := oned.Offer{Host: oned.Host{Name: "n1"}}, Storage{Shared: map[int]bool{100: true}}
	change(&d, &host, &storage)
	return Obstacle(d, host, storage)
}

func TestDisksOnASANAreSharedFromVersion7On(t *testing.T) {
	version6 := func(_ *oned.Details, _ *oned.Offer, s *Storage) { s.BeforeVersion7 = true }
	for _, driver := range []string{"ceph", "shared", "qcow2", "lvm", "fs_lvm", "fs_lvm_ssh"} {
		if got := obstacleOf(driver, func(*oned.Details, *oned.Offer, *Storage) {}); got != "" {
			t.Errorf("%s: %s", driver, got)
		}
		if got := obstacleOf(driver, version6); strings.HasPrefix(got, "OpenNebula 6") != (driver == SANDriver) {
			t.Errorf("%s in version 6: %q", driver, got)
		}
	}
}

func TestLocalDisksAndDevicesKeepAVMOnItsHost(t *testing.T) {
	for want, changes := range map[string][]func(*oned.Details, *oned.Offer, *Storage){
		"its disks are only on n1": {
			func(_ *oned.Details, _ *oned.Offer, s *Storage) { s.Shared = nil },
			func(d *oned.Details, _ *oned.Offer, _ *Storage) { d.Needs.Drivers = []string{"ceph", "dev"} },
		},
		"it has a PCI device of n1": {func(d *oned.Details, _ *oned.Offer, _ *Storage) { d.Needs.PCI = true }},
	} {
		for _, change := range changes {
			if got := obstacleOf("ceph", change); got != want {
				t.Errorf("%q, want %q", got, want)
			}
		}
	}
}

func TestTPMKeepsAVMOnItsHostWithEveryDriver(t *testing.T) {
	for _, driver := range []string{"ceph", "lvm", "shared", "qcow2", "fs_lvm"} {
		for name, change := range map[string]func(*oned.Details, *oned.Offer, *Storage){
			"its own":          func(d *oned.Details, _ *oned.Offer, _ *Storage) { d.TPM = "tpm-crb" },
			"its host's":       func(_ *oned.Details, h *oned.Offer, _ *Storage) { h.TPM = "tpm-crb" },
			"files of no kind": func(d *oned.Details, _ *oned.Offer, _ *Storage) { d.HostFiles = true },
		} {
			if got := obstacleOf(driver, change); !strings.Contains(got, "TPM") {
				t.Errorf("%s, %s: %q", driver, name, got)
			}
		}
	}
}

func TestUEFIVariablesMoveOnlyWithASharedDirectory(t *testing.T) {
	for driver, stays := range map[string]bool{"ceph": true, "lvm": true, "fs_lvm_ssh": true, "netapp": true, "shared": false, "qcow2": false, "fs_lvm": false} {
		own := obstacleOf(driver, func(d *oned.Details, _ *oned.Offer, _ *Storage) { d.Firmware, d.HostFiles = "/OVMF.fd", true })
		ofHost := obstacleOf(driver, func(_ *oned.Details, h *oned.Offer, _ *Storage) { h.Firmware = "/OVMF.fd" })
		if obstacleOf(driver, func(d *oned.Details, _ *oned.Offer, _ *Storage) { d.Firmware = "UEFI" }) == "" {
			t.Errorf("%s: it moves without the variables that libvirt keeps in its own directory", driver)
		}
		if own != ofHost || (own == "its UEFI variables are only on n1") != stays || (own == "") == stays {
			t.Errorf("%s: %q, and by its host's default %q", driver, own, ofHost)
		}
	}
	if got := obstacleOf("ceph", func(d *oned.Details, h *oned.Offer, _ *Storage) { d.Firmware, h.Firmware = "BIOS", "UEFI" }); got != "" {
		t.Errorf("its own BIOS does not win: %s", got)
	}
}

func TestHasFilesOnHost(t *testing.T) {
	for want, vms := range map[bool][]oned.Details{true: {{TPM: "tpm-tis"}, {Firmware: "UEFI"}}, false: {{}, {Firmware: "bios"}}} {
		for _, d := range vms {
			if HasFilesOnHost(d, oned.Offer{}) != want {
				t.Errorf("%+v: want %t", d, want)
			}
		}
	}
}
