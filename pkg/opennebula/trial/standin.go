// Package trial proves that a host can start a VM, by starting a stand-in for it there. The stand-in is a paused domain with the VM's
// emulator, machine type, CPU, firmware, secrets and devices. It opens none of the VM's disks, and has no link to a network.
//
//	standin.go  derives the stand-in from a VM's domain; does no I/O
//	devices.go  its devices
//	disks.go    its scratch disks
//	results.go  the results in State, which the restart reads
//	runner.go   runs the trials that are due
package trial

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unique"

	"github.com/beevik/etree"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// VM is a running VM as OpenNebula and its host describe it.
type VM struct {
	ID      int
	Details *oned.Details
	Host    oned.Offer
	Running string // the XML of its domain
	// Deployed is the XML from which OpenNebula has created the domain, or empty. It is closer to that of the next start, because
	// it lacks what libvirt has chosen on this host.
	Deployed string
	Mounts   map[string]libvirt.Mount // of the files that it writes
}

// StandIn is the trial for a VM.
type StandIn struct {
	// Kind is the same for all VMs that need the same things of a host, and so share a trial.
	Kind string
	// Untried lists what the trial leaves out, because it would take or change something.
	Untried []Part

	trial  libvirt.Trial // without its Domain
	domain unique.Handle[string]
}

// Trial returns what a host has to carry out.
func (s StandIn) Trial() libvirt.Trial {
	t := s.trial
	t.Domain = s.domain.Value()
	return t
}

// Part is something in a VM that may tie it to its host.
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

// The memory of a stand-in is never touched, except for a kernel and an initrd that qemu loads.
const (
	memoryMiB           = "128"
	memoryWithKernelMiB = "1024"
)

// builder turns the XML of a VM into that of its stand-in.
type builder struct {
	VM
	StandIn
	copied vmstate.HostFiles // what keepone puts on a new host
	// subjects contains what each of the checks is about. A check itself may name a file of this VM.
	subjects []string
}

// NewStandIn returns the trial for a VM.
func NewStandIn(vm VM) (StandIn, error) {
	running, err := parseDomain(vm.Running)
	if err != nil {
		return StandIn{}, fmt.Errorf("read the domain of VM %d: %w", vm.ID, err)
	}
	domain, err := parseDomain(vm.Deployed)
	if err != nil { // the running domain demands at least as much of a host
		domain = running.Copy()
	}
	b := builder{VM: vm, copied: vmstate.FilesToCopy(*vm.Details, vm.Host)}
	devices := devicesOf(domain, running)
	for _, setting := range domain.ChildElements() {
		if !b.adaptSetting(setting, running) {
			domain.RemoveChild(setting)
		}
	}
	b.applyTemplate(domain)
	domain.RemoveAttr("id")
	domain.CreateElement("name").SetText(libvirt.TrialName)
	memory := domain.CreateElement("memory")
	memory.CreateAttr("unit", "MiB")
	memory.SetText(memoryMiB)
	if domain.FindElement("os/kernel") != nil {
		memory.SetText(memoryWithKernelMiB)
	}
	b.addDevices(domain.CreateElement("devices"), devices)

	text := textOf(domain)
	slices.Sort(b.subjects)
	sum := sha256.Sum256(fmt.Append(nil, text, b.subjects, b.trial.Images, b.trial.Variables))
	b.Kind = fmt.Sprintf("%x", sum[:8])
	b.domain = unique.Make(text)
	return b.StandIn, nil
}

func parseDomain(text string) (*etree.Element, error) {
	document := etree.NewDocument()
	if err := document.ReadFromString(text); err != nil {
		return nil, err
	}
	if document.Root() == nil {
		return nil, errors.New("it is empty")
	}
	return document.Root(), nil
}

// textOf returns the XML of an element without its indentation.
func textOf(e *etree.Element) string {
	document := etree.NewDocumentWithRoot(e.Copy())
	document.Unindent()
	text, _ := document.WriteToString() // it writes to memory
	return text
}

// leaveOut records a part that the trial can't cover. It returns false, for a function that reports whether an element stays.
func (b *builder) leaveOut(name, detail string) bool {
	if part := (Part{name, detail}); !slices.Contains(b.Untried, part) {
		b.Untried = append(b.Untried, part)
	}
	return false
}

// check adds a check for a part, unless one has the same subject or the operator vouches for the part.
func (b *builder) check(part, subject string, c libvirt.Check) {
	if !slices.Contains(b.subjects, subject) && (part == "" || !b.Details.Needs.Vouches(part)) {
		b.subjects = append(b.subjects, subject)
		b.trial.Checks = append(b.trial.Checks, c)
	}
}

// adaptSetting changes a child of the element domain for the stand-in, and reports whether it stays.
func (b *builder) adaptSetting(e, running *etree.Element) bool {
	isPlaced := len(b.Details.Needs.Topology.Cells) > 0 // OpenNebula then chooses processors and pages again on the next host
	switch e.Tag {
	case "name", "uuid", "genid", "title", "description", "metadata", "devices", "memory", "currentMemory", "maxMemory", "memtune",
		"blkiotune", "vcpus", "iothreads", "iothreadids", "defaultiothread":
		return false
	case "vcpu":
		return !isPlaced && e.SelectAttr("cpuset") != nil && b.leaveOut(e.Tag, "cpuset "+e.SelectAttrValue("cpuset", ""))
	case "cputune": // each host sets emulatorpin itself, from EMULATOR_CPUS
		return !isPlaced && has(e, "vcpupin", "iothreadpin") && b.leaveOut(e.Tag, "pinned processors")
	case "numatune":
		return !isPlaced && b.leaveOut(e.Tag, "")
	case "memoryBacking":
		return b.Details.Needs.Topology.PageSize == 0 && has(e, "hugepages") && b.leaveOut("hugepages", "")
	case "launchSecurity":
		return b.leaveOut(e.Tag, typeOf(e))
	case "seclabel":
		remove(e, "label", "imagelabel")
		return typeOf(e) != "static"
	case "sysinfo":
		return typeOf(e) == "fwcfg"
	case "cpu":
		remove(e, "topology", "numa")
	case "os":
		b.adaptBoot(e, running)
	case "commandline":
		var arguments []string
		for _, argument := range e.ChildElements() {
			arguments = append(arguments, argument.SelectAttrValue("value", ""))
		}
		return oned.AreHarmlessOptions(arguments) || b.leaveOut(e.Tag, "")
	default:
		return oned.IsHarmlessSetting(e.Tag) || b.leaveOut(e.Tag, "")
	}
	return true
}

// adaptBoot changes the element os.
func (b *builder) adaptBoot(e, running *etree.Element) {
	remove(e, "boot", "smbios", "cmdline")
	if kernel := e.SelectElement("kernel"); kernel != nil && b.Details.Needs.BootFiles && oned.IsInDirectoryOf(b.ID, kernel.Text()) {
		remove(e, "kernel", "initrd") // they are in a shared directory, or have a copy
	}
	if initrd := e.SelectElement("initrd"); initrd != nil && b.Details.Needs.BootFiles && oned.IsInDirectoryOf(b.ID, initrd.Text()) {
		remove(e, "initrd")
	}
	variables := running.FindElement("os/nvram")
	if variables == nil {
		return
	}
	path := strings.TrimSpace(variables.Text())
	if !b.copied.Variables {
		b.needWritable("nvram", path)
	}
	remove(e, "nvram")
	scratch := e.CreateElement("nvram")
	scratch.SetText(libvirt.TrialDirectory + "/variables")
	if format := variables.SelectAttr("format"); format != nil {
		scratch.CreateAttr(format.Key, format.Value)
	}
	template := variables.SelectAttrValue("template", "")
	if e.SelectAttr("firmware") != nil { // libvirt chooses it on each host
		b.trial.Variables = template
		return
	}
	// OpenNebula creates the file, so libvirt may know no template. The firmware itself has a size that fits, and never runs.
	if loader := e.SelectElement("loader"); loader != nil {
		scratch.CreateAttr("template", cmp.Or(template, strings.TrimSpace(loader.Text())))
	}
}

// applyTemplate enters what `onevm updateconf` has changed for the next start.
func (b *builder) applyTemplate(domain *etree.Element) {
	needs := b.Details.Needs
	if machine := domain.FindElement("os/type"); machine != nil && needs.Machine != "" {
		machine.CreateAttr("machine", needs.Machine)
	}
	cpu := domain.SelectElement("cpu")
	model := ""
	if cpu != nil {
		model = cpu.SelectAttrValue("mode", "")
		if named := cpu.SelectElement("model"); named != nil {
			model = named.Text()
		}
	}
	if b.Host.FixesCPU || cmp.Or(needs.CPUModel, model) == model {
		return
	}
	remove(domain, "cpu")
	cpu = domain.CreateElement("cpu")
	if needs.CPUModel == "host-passthrough" {
		cpu.CreateAttr("mode", needs.CPUModel)
		return
	}
	cpu.CreateAttr("mode", "custom")
	named := cpu.CreateElement("model")
	named.CreateAttr("fallback", "forbid")
	named.SetText(needs.CPUModel)
}

func typeOf(e *etree.Element) string { return attribute(e, ".", "type") }

// attribute returns an attribute of the first element at a path, or "".
func attribute(e *etree.Element, path, name string) string {
	if found := e.FindElement(path); found != nil {
		return found.SelectAttrValue(name, "")
	}
	return ""
}

func has(e *etree.Element, children ...string) bool {
	return slices.ContainsFunc(e.ChildElements(), func(c *etree.Element) bool { return slices.Contains(children, c.Tag) })
}

func remove(e *etree.Element, children ...string) {
	for _, c := range e.ChildElements() {
		if slices.Contains(children, c.Tag) {
			e.RemoveChild(c)
		}
	}
}

func removeAttributes(e *etree.Element, path string, names ...string) {
	for _, found := range e.FindElements(path) {
		for _, name := range names {
			found.RemoveAttr(name)
		}
	}
}
