package oned

import (
	"cmp"
	"slices"
	"strings"
)

// This file finds the parts of a running domain whose writes Ceph's blocklist would not stop. What it does not understand may
// write anywhere (I3).

// libvirtState is the directory in which libvirt keeps the files that belong to one host.
const libvirtState = "/var/lib/libvirt/"

// writingPart returns the name of such a part within a child of the element domain, or "".
func (r *domainReader) writingPart(e domainElement) string {
	switch name := e.XMLName.Local; name {
	case "name":
	case "devices":
		if at := slices.IndexFunc(e.Children, r.deviceWritesOutside); at >= 0 {
			return e.Children[at].XMLName.Local
		}
	case "os":
		path := strings.TrimSpace(e.child("nvram").Text)
		if e.has("nvram") && !IsInDirectoryOf(r.vm, path) && !strings.HasPrefix(path, libvirtState) {
			return "nvram"
		}
	case "commandline":
		if !onlyDescribesMachine(e) {
			return name
		}
	default:
		if !slices.Contains(harmlessSettings, name) {
			return name
		}
	}
	return ""
}

func (r *domainReader) deviceWritesOutside(e domainElement) bool {
	switch e.XMLName.Local {
	case "disk":
		return r.diskWritesOutside(e)
	case "memory":
		return !slices.Contains([]string{"dimm", "virtio-mem"}, e.attribute("model")) // the other models are files
	}
	var raw Raw
	raw.addDevice(e)
	return raw.MayWrite || raw.TPM
}

func (r *domainReader) diskWritesOutside(e domainElement) bool {
	source := e.child("source")
	isEmptyDrive := e.Device == "cdrom" && cmp.Or(source.attribute("file"), source.attribute("dev"), source.attribute("name")) == ""
	switch {
	case e.has("mirror"): // a block job copies it to somewhere else
		return true
	case e.has("readonly"), isEmptyDrive:
		return false
	}
	// Another image may be in another Ceph cluster, because a storage fence checks only those of the template.
	return source.attribute("protocol") != "rbd" || !slices.Contains(r.needs.WritableImages(), source.attribute("name"))
}
