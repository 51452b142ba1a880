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
	// snapshotSuffix follows the path of a qcow2 disk or image in that of its active file.
	snapshotSuffix = regexp.MustCompile(`\.snap/\d+$`)
)

// diskPath returns the disk or image to which one of libvirt's sources belongs. From version 6.6.3 on, OpenNebula gives libvirt
// the target of the link disk.N. Its own paths have a double slash, and those of links may not.
func diskPath(source string) string { return snapshotSuffix.ReplaceAllString(path.Clean(source), "") }

// isFileOf reports whether one of libvirt's sources belongs to the image with this SOURCE.
func isFileOf(image, source string) bool { return source != "" && diskPath(source) == diskPath(image) }

// linkOf returns the name of the link for a source in the directory of a VM, such as "disk.1", or "" for any other source.
func linkOf(source string) string {
	if !diskFile.MatchString(diskPath(source)) {
		return ""
	}
	return path.Base(diskPath(source))
}

// knownDisks returns all names of the disks that OpenNebula lists for the VM.
func (d Details) knownDisks() []string {
	names := slices.Concat(d.DiskNames, d.Needs.WritableImages())
	for _, disk := range d.Needs.Persistent {
		names = append(names, disk.Source, disk.File)
	}
	return names
}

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
	listed := d.knownDisks()
	var unlisted []string
	for _, source := range sources {
		isOtherImage := imageName.MatchString(source) && !slices.Contains(listed, source)
		isOtherFile := linkOf(source) != "" && !slices.Contains(listed, linkOf(source))
		if isOtherImage || isOtherFile {
			unlisted = append(unlisted, source)
		}
	}
	return unlisted
}
