package trial

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmfiles/store"
)

// devicesOf returns the devices of the next start. OpenNebula attaches disks and interfaces without a new deployment file.
func devicesOf(deployed, running *etree.Element) []*etree.Element {
	isAttachable := func(e *etree.Element) bool { return e.Tag == "disk" || e.Tag == "interface" }
	all := slices.DeleteFunc(deployed.FindElements("devices/*"), isAttachable)
	for _, device := range running.FindElements("devices/*") {
		if isAttachable(device) {
			all = append(all, device)
		}
	}
	return all
}

// addDevices adds the stand-in's form of each device. Of equal disks and interfaces it adds one, so that more VMs share a trial.
func (b *builder) addDevices(to *etree.Element, devices []*etree.Element) {
	var disks, interfaces []*etree.Element
	for _, device := range devices {
		remove(device, "alias", "address", "boot", "acpi")
		switch {
		case device.Tag == "disk":
			disks = appendIfNew(disks, b.scratchDisk(device))
		case device.Tag == "interface":
			interfaces = appendIfNew(interfaces, b.unlinkedInterface(device))
		case b.adaptDevice(device):
			to.AddChild(device)
		}
	}
	b.nameDisks(disks)
	for _, device := range slices.Concat(disks, interfaces) {
		to.AddChild(device)
	}
}

func appendIfNew(all []*etree.Element, e *etree.Element) []*etree.Element {
	if e == nil || slices.ContainsFunc(all, func(other *etree.Element) bool { return textOf(other) == textOf(e) }) {
		return all
	}
	return append(all, e)
}

// adaptDevice changes a device for the stand-in, and reports whether it stays. A device that is not listed here may take
// something from the host.
func (b *builder) adaptDevice(e *etree.Element) bool {
	isAmong := func(value string, allowed ...string) bool {
		return slices.Contains(allowed, value) || b.leaveOut(e.Tag, value)
	}
	switch e.Tag {
	case "emulator", "hub", "iommu", "memballoon", "panic", "redirfilter", "sound", "video", "watchdog":
		return true
	case "controller":
		removeAttributes(e, "driver", "queues", "iothread")
		return typeOf(e) != "pci" // libvirt adds those that the devices need
	case "vsock":
		remove(e, "cid") // libvirt then chooses a free address
		return true
	case "serial", "parallel", "console", "channel", "redirdev":
		return b.adaptPort(e)
	case "graphics":
		return b.adaptGraphics(e)
	case "input":
		return isAmong(typeOf(e), "mouse", "keyboard", "tablet")
	case "audio":
		return isAmong(typeOf(e), "none", "spice")
	case "rng":
		return isAmong(attribute(e, "backend", "model"), "builtin", "random")
	case "memory":
		isAmong(e.SelectAttrValue("model", ""), "dimm")
		return false
	case "tpm":
		return b.adaptTPM(e)
	}
	return b.leaveOut(e.Tag, cmp.Or(attribute(e, "source", "dir"), typeOf(e)))
}

// adaptPort connects a character device to nothing.
func (b *builder) adaptPort(e *etree.Element) bool {
	if e.Tag == "console" && attribute(e, "target", "type") == "serial" && typeOf(e) != "pty" {
		return false // libvirt repeats the first serial port as a console
	}
	e.RemoveAttr("tty")
	removeAttributes(e, "target", "state")
	remove(e, "log")
	file := attribute(e, "source", "path")
	isCreatedByQemu := typeOf(e) == "file" || (typeOf(e) == "unix" && attribute(e, "source", "mode") != "connect")
	hasDirectoryOnEachHost := file == "" || strings.Contains(file, "/libvirt/") || oned.IsInDirectoryOf(b.ID, file)
	switch {
	case slices.Contains([]string{"null", "vc", "spicevmc", "spiceport", "qemu-vdagent"}, typeOf(e)):
		return true
	case typeOf(e) != "pty" && !isCreatedByQemu:
		return b.leaveOut(e.Tag, cmp.Or(file, typeOf(e)))
	case isCreatedByQemu && !hasDirectoryOnEachHost:
		dir := path.Dir(file)
		b.check(e.Tag, "directory "+dir, libvirt.Check{Command: []string{"test", "-d", dir}, Failure: "it lacks the directory " + dir})
	}
	remove(e, "source")
	e.CreateAttr("type", "null")
	return true
}

// adaptGraphics keeps the protocol, and opens no port.
func (b *builder) adaptGraphics(e *etree.Element) bool {
	if typeOf(e) != "vnc" && typeOf(e) != "spice" {
		return b.leaveOut(e.Tag, typeOf(e))
	}
	listen := e.SelectAttrValue("listen", "")
	if !slices.Contains([]string{"", "0.0.0.0", "::", "[::]", "127.0.0.1", "::1", "localhost"}, listen) {
		b.leaveOut(e.Tag, listen)
	}
	removeAttributes(e, ".", "port", "tlsPort", "websocket", "autoport", "listen", "socket", "passwd", "passwdValidTo", "defaultMode")
	remove(e, "listen", "channel")
	e.CreateElement("listen").CreateAttr("type", "none")
	return true
}

// adaptTPM keeps an emulated TPM. libvirt creates a new state for it, and deletes that with the domain.
func (b *builder) adaptTPM(e *etree.Element) bool {
	backend := e.FindElement("backend[@type='emulator']")
	if backend == nil || has(backend, "source") || !b.copied.TPM {
		return b.leaveOut(e.Tag, attribute(e, "backend", "type"))
	}
	backend.RemoveAttr("persistent_state")
	b.check("", "tpm", libvirt.Check{Command: []string{"sh", "-c", store.RestoresTPM}, Failure: store.NoTPMRestore})
	return true
}

// unlinkedInterface returns a network card of the same model whose tap device belongs to no bridge, or nil. The networks of the
// template are not checked here, because OpenNebula creates their bridges only when a VM starts.
func (b *builder) unlinkedInterface(e *etree.Element) *etree.Element {
	mac := attribute(e, "mac", "address")
	isOfTemplate := slices.ContainsFunc(b.Details.Needs.NICs, func(nic oned.NIC) bool { return strings.EqualFold(nic.MAC, mac) })
	link := cmp.Or(attribute(e, "source", "bridge"), attribute(e, "source", "dev"))
	switch kind := typeOf(e); {
	case kind == "user", isOfTemplate && slices.Contains([]string{"bridge", "ethernet", "vhostuser"}, kind):
	case (kind == "bridge" || kind == "direct") && link != "":
		b.check(e.Tag, "link "+link, libvirt.Check{Command: []string{"ip", "link", "show", "dev", link}, Failure: "it lacks the interface " + link})
	default:
		b.leaveOut(e.Tag, kind+" "+mac)
		return nil
	}
	if filter := attribute(e, "filterref", "filter"); filter != "" {
		b.check("filterref", "filter "+filter, libvirt.Check{Command: virsh("nwfilter-dumpxml", filter), Failure: "it lacks a network filter"})
	}
	card := etree.NewElement(e.Tag)
	card.CreateAttr("type", "ethernet")
	for _, child := range e.ChildElements() {
		if child.Tag == "model" || child.Tag == "rom" {
			card.AddChild(child)
		}
	}
	return card
}

func virsh(command ...string) []string {
	return append([]string{"virsh", "--readonly", "--quiet", "--connect", "qemu:///system"}, command...)
}
