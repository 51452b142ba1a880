package oned

import (
	"fmt"
	"path"
	"regexp"
	"slices"
)

// The forms in which OpenNebula names a disk for libvirt.
var (
	imageName = regexp.MustCompile(`^[^/]+/one(-sys)?(-\d+)+$`)
	diskFile  = regexp.MustCompile(`^/.*/\d+/disk\.\d+$`)
)

// diskNames returns the file in the VM's directory and the RBD images of each disk, also of read-only ones and of the context.
func (t vmTemplate) diskNames(vm int) []string {
	var names []string
	for _, d := range t.Disks {
		names = append(names, "disk."+d.ID)
		switch {
		case d.Source != "" && isYes(d.Clone):
			names = append(names, d.Source, fmt.Sprintf("%s-%d-%s", d.Source, vm, d.ID))
		case d.Source != "":
			names = append(names, d.Source)
		case d.image(vm) != "":
			names = append(names, d.image(vm))
		}
	}
	if t.ContextDisk != "" {
		names = append(names, "disk."+t.ContextDisk)
	}
	return names
}

// UnlistedDisks returns those of libvirt's sources that OpenNebula has attached to the VM, and that its database does not
// list. It recognizes them by their names, because the sources also include backing files and devices of a RAW section.
func (d Details) UnlistedDisks(sources []string) []string {
	listed := slices.Concat(d.DiskNames, d.Needs.WritableImages())
	for _, disk := range d.Needs.Persistent {
		listed = append(listed, disk.Source, disk.File)
	}
	var unlisted []string
	for _, source := range sources {
		isOtherImage := imageName.MatchString(source) && !slices.Contains(listed, source)
		isOtherFile := diskFile.MatchString(source) && !slices.Contains(listed, path.Base(source))
		if isOtherImage || isOtherFile {
			unlisted = append(unlisted, source)
		}
	}
	return unlisted
}
