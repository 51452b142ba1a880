package oned

import (
	"encoding/xml"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// Raw describes what RAW sections add to a VM. OpenNebula copies their text into the domain for libvirt, and knows nothing
// of the devices in it.
type Raw struct {
	// MayWrite means that they add writable storage, or something that keepone does not know.
	MayWrite   bool
	HostDevice bool // such as a USB device, a serial port or a block device
	UEFI       bool
	TPM        bool
}

// rawSection is an attribute RAW of a VM.
type rawSection struct {
	Type string `xml:"TYPE"`
	Data string `xml:"DATA"`
}

// The elements of a domain that neither store data nor belong to one host.
var (
	harmlessSettings = []string{
		"blkiotune", "clock", "cpu", "cputune", "currentMemory", "defaultiothread", "description", "features", "genid", "iothreadids",
		"iothreads", "keywrap", "launchSecurity", "maxMemory", "memory", "memoryBacking", "memtune", "metadata", "numatune", "on_crash",
		"on_lockfailure", "on_poweroff", "on_reboot", "perf", "pm", "resource", "seclabel", "sysinfo", "title", "uuid", "vcpu", "vcpus",
	}
	harmlessDevices = []string{
		"audio", "controller", "crypto", "emulator", "graphics", "hub", "iommu", "memballoon", "panic", "redirfilter", "rng", "sound",
		"video", "vsock", "watchdog",
	}
)

// IsHarmlessSetting reports whether a child of the element domain neither stores data nor belongs to one host.
func IsHarmlessSetting(name string) bool { return slices.Contains(harmlessSettings, name) }

// domainElement is an element of libvirt's domain XML.
type domainElement struct {
	XMLName  xml.Name
	Type     string          `xml:"type,attr"`
	Device   string          `xml:"device,attr"`
	Mode     string          `xml:"mode,attr"`
	Firmware string          `xml:"firmware,attr"`
	Value    string          `xml:"value,attr"`
	Other    []xml.Attr      `xml:",any,attr"`
	Text     string          `xml:",chardata"`
	Children []domainElement `xml:",any"`
}

func (e domainElement) has(child string) bool {
	return slices.ContainsFunc(e.Children, func(c domainElement) bool { return c.XMLName.Local == child })
}

// rawOf reads the sections of a VM that OpenNebula's driver for KVM uses.
func rawOf(sections []rawSection) Raw {
	var text strings.Builder
	for _, section := range sections {
		if strings.EqualFold(strings.TrimSpace(section.Type), "kvm") {
			text.WriteString(section.Data)
		}
	}
	return parseRaw(text.String())
}

// parseRaw reads any number of elements of a domain. What it does not understand may write anywhere (I3).
func parseRaw(text string) Raw {
	var raw Raw
	if text == "" {
		return raw
	}
	var domain domainElement
	if err := xmlrpc.Unmarshal("<raw>"+text+"</raw>", &domain); err != nil {
		return Raw{MayWrite: true}
	}
	for _, e := range domain.Children {
		switch name := e.XMLName.Local; {
		case name == "devices":
			for _, device := range e.Children {
				raw.addDevice(device)
			}
		case name == "os":
			hasFlash := slices.ContainsFunc(e.Children, func(c domainElement) bool { return c.Type == "pflash" })
			if e.Firmware == "efi" || e.has("nvram") || hasFlash {
				raw.UEFI = true
			}
		case name == "commandline" && onlyDescribesMachine(e):
		case !slices.Contains(harmlessSettings, name):
			raw.MayWrite = true
		}
	}
	return raw
}

// harmlessOptions are options of qemu that take one value, and add no device.
var harmlessOptions = []string{"-acpitable", "-cpu", "-fw_cfg", "-overcommit", "-rtc", "-smbios"}

// onlyDescribesMachine reports whether a qemu:commandline consists of harmlessOptions with their values.
func onlyDescribesMachine(commandLine domainElement) bool {
	var arguments []string
	for _, argument := range commandLine.Children {
		arguments = append(arguments, argument.Value)
	}
	return AreHarmlessOptions(arguments)
}

// AreHarmlessOptions reports whether some arguments of qemu only describe the machine, and add no device.
func AreHarmlessOptions(arguments []string) bool {
	for pair := range slices.Chunk(arguments, 2) {
		if !slices.Contains(harmlessOptions, pair[0]) {
			return false
		}
	}
	return true
}

func (r *Raw) addDevice(e domainElement) {
	var mayWrite, isOfHost bool
	switch name := e.XMLName.Local; name {
	case "disk", "filesystem":
		// An RBD image counts too, because a storage fence does not check in which Ceph cluster it is.
		mayWrite = !e.has("readonly") && e.Device != "cdrom"
		isOfHost = e.Type == "block" || e.Type == "nvme"
	case "hostdev":
		mayWrite = true // it may be a disk, or the adapter of a SAN
		isOfHost = true
	case "interface":
		isOfHost = e.Type == "hostdev" || e.Type == "vdpa"
	case "input":
		isOfHost = e.Type == "passthrough" || e.Type == "evdev"
	case "serial", "parallel", "console", "channel", "redirdev", "smartcard":
		isOfHost = e.Type == "dev" || e.Mode == "host"
	case "tpm":
		r.TPM = true
	default:
		mayWrite = !slices.Contains(harmlessDevices, name)
	}
	r.MayWrite = r.MayWrite || mayWrite
	r.HostDevice = r.HostDevice || isOfHost
}

// RawOn returns what the RAW sections of the VM and of its host add. OpenNebula uses both.
func (d Details) RawOn(host Offer) Raw {
	return Raw{
		MayWrite:   d.Raw.MayWrite || host.Raw.MayWrite,
		HostDevice: d.Raw.HostDevice || host.Raw.HostDevice,
		UEFI:       d.Raw.UEFI || host.Raw.UEFI,
		TPM:        d.Raw.TPM || host.Raw.TPM,
	}
}
