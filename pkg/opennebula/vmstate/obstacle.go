package vmstate

import (
	"cmp"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// Storage is what decides whether the disks of a VM can be used from another host.
type Storage struct {
	Shared map[int]bool // the system datastores that every host can use
	// BeforeVersion7 is set for OpenNebula 6, whose driver fs_lvm_ssh needs the old host to move a VM.
	BeforeVersion7 bool
	// Copied contains the files that keepone can put on another host, by VM. It counts only after For.
	Copied map[int]HostFiles

	copied HostFiles
}

// HostFiles lists kinds of files that a VM has on its host, and that OpenNebula does not create again on another one.
type HostFiles struct {
	Variables bool // of UEFI
	TPM       bool // its state
	Kernel    bool // or an initrd, from the files datastore
	// Doubt is why the copy of the variables or of the TPM must not be used without an operator, or 0.
	Doubt Doubt
}

// HasState reports whether there is a file that the guest changes.
func (f HostFiles) HasState() bool { return f.Variables || f.TPM }

// Doubt is a reason not to use a copy.
type Doubt int

// The values of Doubt.
const (
	// CopyIsOutdated means that keepone may have seen a newer state.
	CopyIsOutdated Doubt = iota + 1
	// CopyDiffers means that the VM has been started with another state, usually an empty one.
	CopyDiffers
)

// For returns the storage of one VM, whose files keepone puts on the new host before the start.
func (s Storage) For(vm int) Storage {
	s.copied = s.Copied[vm]
	return s
}

// NeedsCopy reports whether the VM has files that only its host has, and could move with a copy of them.
func NeedsCopy(d oned.Details, host oned.Offer) bool { return FilesToCopy(d, host) != HostFiles{} }

// FilesToCopy returns the files that only the VM's host has, or none if the VM could not move even with a copy.
func FilesToCopy(d oned.Details, host oned.Offer) HostFiles {
	files := HostFiles{Variables: hasLocalUEFIVariables(d, host), TPM: hasTPM(d, host), Kernel: hasLocalKernel(d)}
	if files == (HostFiles{}) || Obstacle(d, host, Storage{Shared: map[int]bool{d.Last().Datastore: true}, copied: files}) != "" {
		return HostFiles{}
	}
	return files
}

func hasLocalKernel(d oned.Details) bool {
	return d.Needs.BootFiles && !slices.Contains(sharedDirectoryDrivers, d.Last().Driver)
}

// SANDriver keeps disks in logical volumes on a SAN, and the VM's other files on the host.
const SANDriver = "fs_lvm_ssh"

var (
	// localDrivers keep the disks of a VM on its host, or give it a device there.
	localDrivers = []string{"ssh", "local", "dev"}
	// sharedDirectoryDrivers keep the VM's directory, and so its UEFI variables, on a shared file system.
	sharedDirectoryDrivers = []string{"shared", "qcow2", "fs_lvm"}
)

// UsesDriver reports whether a disk or the system datastore of the VM has this TM_MAD.
func UsesDriver(d oned.Details, driver string) bool {
	return d.Last().Driver == driver || slices.Contains(d.Needs.Drivers, driver)
}

// Obstacle returns why the VM can run only on its current host, or "" if it can start on another one.
func Obstacle(d oned.Details, host oned.Offer, storage Storage) string {
	_, text := ClassifyObstacle(d, host, storage)
	return text
}

// ClassifyObstacle returns the kind of the Obstacle with its text. Both are empty if there is none.
func ClassifyObstacle(d oned.Details, host oned.Offer, storage Storage) (kind opennebula.ReasonKind, text string) {
	hasLocalDisk := slices.ContainsFunc(localDrivers, func(driver string) bool { return UsesDriver(d, driver) })
	switch {
	case hasLocalDisk, !storage.Shared[d.Last().Datastore]:
		return opennebula.ReasonLocalDisks, "its disks are only on " + host.Name
	case storage.BeforeVersion7 && UsesDriver(d, SANDriver):
		return opennebula.ReasonLocalDisks, "OpenNebula 6 can't move disks of the driver " + SANDriver + " without " + host.Name
	case d.Needs.PCI:
		return opennebula.ReasonPCI, "it has a PCI device of " + host.Name
	case d.RawOn(host).HostDevice:
		return opennebula.ReasonHostDevice, "a RAW section gives it a device of " + host.Name
	case storage.copied.Doubt == CopyIsOutdated:
		return opennebula.ReasonDoubtfulCopy, "keepone's copy of its UEFI variables or its TPM may be outdated"
	case storage.copied.Doubt == CopyDiffers:
		return opennebula.ReasonDoubtfulCopy, "it has been started with other UEFI variables or another TPM than those in keepone's copy"
	case hasTPM(d, host) && !storage.copied.TPM:
		return opennebula.ReasonTPM, "the state of its TPM is only on " + host.Name
	case hasLocalUEFIVariables(d, host) && !storage.copied.Variables:
		return opennebula.ReasonUEFI, "its UEFI variables are only on " + host.Name
	case hasLocalKernel(d) && !storage.copied.Kernel:
		return opennebula.ReasonLocalFiles, "its kernel from the files datastore is only on " + host.Name
	}
	return "", ""
}

// HasFilesOnHost reports whether the VM has UEFI variables or a TPM whose state is only on its host.
func HasFilesOnHost(d oned.Details, host oned.Offer) bool {
	return hasTPM(d, host) || hasLocalUEFIVariables(d, host)
}

func hasLocalUEFIVariables(d oned.Details, host oned.Offer) bool {
	firmware := cmp.Or(d.Firmware, host.Firmware)
	if d.RawOn(host).UEFI || strings.EqualFold(firmware, "UEFI") { // libvirt keeps them outside of the VM's directory
		return true
	}
	return oned.IsUEFI(firmware) && !slices.Contains(sharedDirectoryDrivers, d.Last().Driver)
}

// hasTPM reports whether the VM has a TPM. While the VM runs, libvirt keeps the TPM's state on the host, whatever the
// datastore is. Without that state, a disk that the TPM unlocks asks for its recovery key.
func hasTPM(d oned.Details, host oned.Offer) bool {
	if d.RawOn(host).TPM {
		return true
	}
	unexplainedFiles := d.HostFiles && !oned.IsUEFI(d.Firmware)
	return d.TPM != "" || host.TPM != "" || unexplainedFiles
}
