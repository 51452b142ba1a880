package oned

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file lists what is known to work on any host. It reads the XML of a running domain, because that also shows what
// the driver's defaults, a RAW section or virsh have added.

// Part is something in a VM that keepone does not understand, and that may tie the VM to its host.
type Part struct {
	Name   string // of its element in libvirt's XML. An operator vouches for the part by that name
	Detail string // such as a path, or empty
}

func (p Part) String() string {
	if p.Detail == "" {
		return p.Name
	}
	return p.Name + " (" + p.Detail + ")"
}

// Vouches reports whether KEEPONE_PORTABLE states that a part works on the other hosts too.
func (n Needs) Vouches(name string) bool {
	return slices.Contains(n.Portable, strings.ToLower(name)) || slices.Contains(n.Portable, "yes")
}

// Domain is what the XML of a running VM shows beyond its template.
type Domain struct {
	Unknown []Part
	// WritesOutside names a part through which the VM may write to something else than the RBD images of its template, or is
	// empty. It does not cover Variables, which may have a copy on each host.
	WritesOutside string
	// Files are in the VM's directory or its images, and the VM writes them. Another host has them only on a shared file system.
	Files []string
	// Variables is the file of its UEFI variables if that is in the VM's directory. Files contains it too.
	Variables string
}

// portableDrivers are the values of TM_MAD whose disks any host can open.
var portableDrivers = []string{"ceph", "shared", "qcow2", "fs_lvm", "fs_lvm_ssh", "lvm", "iscsi_libvirt"}

// domainReader collects the Domain of one VM.
type domainReader struct {
	Domain
	vm    int
	needs Needs
	disks []string // see Details.knownDisks
}

// ReadDomain compares the output of `virsh dumpxml` for a VM with its template.
func (d Details) ReadDomain(vm int, text string) (Domain, error) {
	var root domainElement
	if err := xml.Unmarshal([]byte(text), &root); err != nil {
		return Domain{}, fmt.Errorf("read the domain of VM %d: %w", vm, err)
	}
	r := domainReader{vm: vm, needs: d.Needs, disks: d.knownDisks()}
	for _, driver := range d.Needs.Drivers {
		r.require(slices.Contains(portableDrivers, driver), "driver", driver)
	}
	for _, e := range root.Children {
		r.readSetting(e)
		r.WritesOutside = cmp.Or(r.WritesOutside, r.writingPart(e))
	}
	return r.Domain, nil
}

// require adds an unknown part unless it is harmless.
func (r *domainReader) require(isHarmless bool, name, detail string) {
	if part := (Part{name, detail}); !isHarmless && !slices.Contains(r.Unknown, part) {
		r.Unknown = append(r.Unknown, part)
	}
}

func (r *domainReader) readSetting(e domainElement) {
	isPlaced := len(r.needs.Topology.Cells) > 0 // OpenNebula then chooses processors and pages again on the next host
	switch name := e.XMLName.Local; name {
	case "name":
	case "devices":
		for _, device := range e.Children {
			r.readDevice(device)
		}
	case "os":
		for _, setting := range e.Children {
			r.readBootSetting(setting)
		}
	case "vcpu":
		r.require(isPlaced || e.attribute("cpuset") == "", name, "cpuset "+e.attribute("cpuset"))
	case "cputune":
		isPinned := e.has("vcpupin") || e.has("emulatorpin") || e.has("iothreadpin")
		r.require(isPlaced || !isPinned, name, "pinned processors")
	case "numatune":
		r.require(isPlaced, name, "")
	case "memoryBacking":
		r.require(r.needs.Topology.PageSize > 0 || !e.has("hugepages"), "hugepages", "")
	case "launchSecurity":
		r.require(false, name, e.Type)
	case "commandline":
		namesFile := func(argument domainElement) bool { return strings.Contains(argument.Value, "file=") }
		r.require(onlyDescribesMachine(e) && !slices.ContainsFunc(e.Children, namesFile), name, "")
	default:
		r.require(slices.Contains(harmlessSettings, name), name, "")
	}
}

func (r *domainReader) readBootSetting(e domainElement) {
	path := strings.TrimSpace(e.Text)
	switch name := e.XMLName.Local; name {
	case "type", "boot", "bootmenu", "bios", "smbios", "cmdline", "firmware":
	case "loader":
		r.require(isPackaged(path), name, path)
	case "kernel", "initrd":
		r.require(r.needs.BootFiles && r.isOwn(path), name, path)
	case "nvram":
		r.addFile(name, path)
		if r.isOwn(path) {
			r.Variables = path
		}
	default:
		r.require(false, name, path)
	}
}

func (r *domainReader) readDevice(e domainElement) {
	source := e.child("source")
	switch name := e.XMLName.Local; name {
	case "controller", "hub", "iommu", "memballoon", "panic", "redirfilter", "sound", "video", "vsock", "watchdog":
	case "disk":
		r.readDisk(e)
	case "emulator":
		r.require(isPackaged(e.Text), name, e.Text)
	case "interface":
		mac := e.child("mac").attribute("address")
		isOfTemplate := slices.ContainsFunc(r.needs.NICs, func(nic NIC) bool { return strings.EqualFold(nic.MAC, mac) })
		r.require(e.Type == "user" || (isOfTemplate && e.hasType("bridge", "ethernet", "vhostuser")), name, e.Type+" "+mac)
	case "serial", "parallel", "console", "channel", "redirdev":
		if name == "console" && e.child("target").Type == "serial" {
			return // libvirt repeats the first serial port as a console
		}
		path := source.attribute("path")
		isCreatedByQemu := (e.Type == "unix" && source.Mode == "bind") || (e.Type == "file" && (r.isOwn(path) || strings.HasPrefix(path, "/var/log/libvirt/")))
		r.require(isCreatedByQemu || e.hasType("pty", "null", "vc", "spicevmc", "spiceport", "qemu-vdagent"), name, cmp.Or(path, e.Type))
	case "graphics":
		listen := e.attribute("listen")
		isOnEveryHost := slices.Contains([]string{"", "0.0.0.0", "::", "[::]", "127.0.0.1", "::1", "localhost"}, listen)
		r.require(isOnEveryHost && e.hasType("vnc", "spice"), name, cmp.Or(listen, e.Type))
	case "input":
		r.require(e.hasType("mouse", "keyboard", "tablet"), name, e.Type)
	case "audio":
		r.require(e.hasType("none", "spice"), name, e.Type)
	case "rng":
		backend := e.child("backend")
		r.require(backend.attribute("model") == "builtin" || backend.Text == "/dev/urandom" || backend.Text == "/dev/random", name, strings.TrimSpace(backend.Text))
	case "memory":
		r.require(e.attribute("model") == "dimm", name, e.attribute("model"))
	default:
		r.require(false, name, cmp.Or(source.attribute("dir"), e.Type))
	}
}

func (r *domainReader) readDisk(e domainElement) {
	source := e.child("source")
	path := cmp.Or(source.attribute("file"), source.attribute("dev"))
	switch {
	case e.Device == "cdrom" && e.Type == "file" && path == "": // the drive is empty
	case e.Type == "network":
		image := source.attribute("name")
		isOfTemplate := r.needs.WritesOutsideCeph || slices.Contains(r.needs.WritableImages(), image)
		r.require(isOfTemplate || e.has("readonly"), "disk", image)
	case e.Type == "file" && !e.has("readonly"):
		r.addFile("disk", path)
	default: // OpenNebula creates the context and the links to images again
		r.require(r.isOwn(path) || r.isImage(path), "disk", cmp.Or(path, e.Type))
	}
}

func (r *domainReader) addFile(name, path string) {
	isKnown := r.isOwn(path) || r.isImage(path)
	r.require(isKnown, name, path)
	if isKnown {
		r.Files = append(r.Files, path)
	}
}

// isImage reports whether a file belongs to an image of the VM's template.
func (r *domainReader) isImage(path string) bool {
	return slices.ContainsFunc(r.disks, func(image string) bool { return isFileOf(image, path) })
}

// vmDirectory matches a path below DATASTORE/VM.
var vmDirectory = regexp.MustCompile(`/\d+/+(\d+)/+(disk\.\d+\.snap/)?[^/]+$`)

// isOwn reports whether a file is in the VM's directory.
func (r *domainReader) isOwn(path string) bool {
	match := vmDirectory.FindStringSubmatch(path)
	return match != nil && match[1] == strconv.Itoa(r.vm)
}

// isPackaged reports whether a file comes with the distribution.
func isPackaged(path string) bool {
	return strings.HasPrefix(path, "/usr/") && !strings.HasPrefix(path, "/usr/local/")
}

func (e domainElement) hasType(types ...string) bool { return slices.Contains(types, e.Type) }

// child returns the first child of that name, or an empty element.
func (e domainElement) child(name string) domainElement {
	for _, c := range e.Children {
		if c.XMLName.Local == name {
			return c
		}
	}
	return domainElement{}
}

func (e domainElement) attribute(name string) string {
	for _, a := range e.Other {
		if a.Name.Local == name {
			return a.Value
		}
	}
	return ""
}
