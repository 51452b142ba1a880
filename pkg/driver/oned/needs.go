package oned

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
)

// Needs is what a VM needs of a host, and the restart settings of its template.
type Needs struct {
	Size
	Requirements []string // expressions that a host must meet, see Meets
	PCI          bool     // it has a device of its host
	// Images are its disks on Ceph that only it writes, as POOL/IMAGE.
	Images []string
	// SharedImages are its disks on Ceph that other VMs may write too.
	SharedImages []string
	// WritesOutsideCeph means that it has a writable disk or file system that is not an RBD image.
	WritesOutsideCeph bool
	// Persistent are its disks that only it writes, and that users can detach and give to another VM.
	Persistent []PersistentDisk
	// CephAccess lists the ways in which its disks reach Ceph, each once.
	CephAccess []CephAccess
	// Drivers lists the TM_MAD of each disk.
	Drivers   []string
	Priority  int  // KEEPONE_PRIORITY. A higher one starts first
	NoRestart bool // KEEPONE_RESTART = "no"

	NICs     []NIC
	Topology Topology
	// BootFiles means that its kernel or initrd comes from a files datastore, and so lies in its directory.
	BootFiles bool
	// Machine and CPUModel are OS/MACHINE and CPU_MODEL/MODEL. A change while the VM runs takes effect at its next start.
	Machine, CPUModel string
	// Portable contains the words of KEEPONE_PORTABLE, see Vouches.
	Portable []string
	Settings
}

// CephAccess is how a disk reaches Ceph. The disk keeps the values that its datastore had when the disk was created.
type CephAccess struct {
	Monitors string // CEPH_HOST
	Login    CephLogin
}

// MonitorNames returns the names or addresses of the monitors, without their ports.
func (a CephAccess) MonitorNames() []string {
	var names []string
	for entry := range strings.FieldsSeq(a.Monitors) {
		if name, _, err := net.SplitHostPort(entry); err == nil {
			entry = name
		}
		names = append(names, strings.Trim(entry, "[]"))
	}
	return names
}

// NIC is a network interface of a VM.
type NIC struct {
	MAC    string `xml:"MAC"`
	Bridge string `xml:"BRIDGE"`
	Device string `xml:"PHYDEV"` // that OpenNebula adds to the bridge, or empty
}

// Link returns the interface of a host that connects the NIC to its network.
func (n NIC) Link() string { return cmp.Or(n.Device, n.Bridge) }

// WritableImages returns all its writable disks on Ceph.
func (n Needs) WritableImages() []string { return slices.Concat(n.Images, n.SharedImages) }

// PersistentDisk is a disk that is an image of a datastore, and not a copy of one.
type PersistentDisk struct {
	Source string // of the image, such as POOL/IMAGE
	File   string // its link in the VM's directory, such as "disk.1"
}

// IsAmong reports whether the disk is one of the sources that libvirt lists for a VM.
func (d PersistentDisk) IsAmong(sources []string) bool {
	return slices.ContainsFunc(sources, func(source string) bool {
		return d.IsImage(source) || linkOf(source) == d.File
	})
}

// IsImage reports whether a source that libvirt lists, for any VM, is the image of the disk.
func (d PersistentDisk) IsImage(source string) bool { return isFileOf(d.Source, source) }

// Size is an amount of memory and processors, in the units of OpenNebula's hosts.
type Size struct {
	Memory int64 // KiB
	CPU    int64 // hundredths of a processor
}

// vmTemplate is what keepone reads of the template of a VM.
type vmTemplate struct {
	Memory       string       `xml:"MEMORY"` // MiB
	CPU          string       `xml:"CPU"`
	Requirements string       `xml:"AUTOMATIC_REQUIREMENTS"`
	Firmware     string       `xml:"OS>FIRMWARE"`
	TPM          string       `xml:"TPM>MODEL"`
	Machine      string       `xml:"OS>MACHINE"`
	CPUModel     string       `xml:"CPU_MODEL>MODEL"`
	PCI          []struct{}   `xml:"PCI"`
	Disks        []vmDisk     `xml:"DISK"`
	Raw          []rawSection `xml:"RAW"`
	ContextDisk  string       `xml:"CONTEXT>DISK_ID"`
	NICs         []vmNIC      `xml:"NIC"`
	Kernel       string       `xml:"OS>KERNEL_DS"`
	Initrd       string       `xml:"OS>INITRD_DS"`
	Topology     element      `xml:"TOPOLOGY"`
	NUMANodes    []element    `xml:"NUMA_NODE"`
	Router       string       `xml:"VROUTER_ID"`
}

// userTemplate contains the attributes that the owner of a VM can change.
type userTemplate struct {
	Scheduler    string          `xml:"SCHED_MESSAGE"`
	Error        string          `xml:"ERROR"`
	Requirements string          `xml:"SCHED_REQUIREMENTS"`
	Ready        string          `xml:"READY"`
	Service      string          `xml:"SERVICE_ID"`
	Others       []userAttribute `xml:",any"`
}

type vmDisk struct {
	ID           string `xml:"DISK_ID"`
	Type         string `xml:"TYPE"`
	DiskType     string `xml:"DISK_TYPE"`
	Driver       string `xml:"TM_MAD"`
	Source       string `xml:"SOURCE"`
	Clone        string `xml:"CLONE"`
	Persistent   string `xml:"PERSISTENT"`
	Pool         string `xml:"POOL_NAME"`
	ReadOnly     string `xml:"READONLY"`
	Shareable    string `xml:"SHAREABLE"`
	Target       string `xml:"TARGET"`
	Attach       string `xml:"ATTACH"`
	SystemDriver string `xml:"TM_MAD_SYSTEM"`
	CephHost     string `xml:"CEPH_HOST"`
	CephUser     string `xml:"CEPH_USER"`
	CephKey      string `xml:"CEPH_KEY"`
	CephConf     string `xml:"CEPH_CONF"`
}

type vmNIC struct {
	NIC
	Attach string `xml:"ATTACH"`
	Groups string `xml:"SECURITY_GROUPS"`
}

// defaultPool is that of a Ceph datastore without POOL_NAME.
const defaultPool = "one"

func isYes(value string) bool { return strings.EqualFold(strings.TrimSpace(value), "yes") }

func needsOf(vm int, t vmTemplate, u userTemplate) Needs {
	// A value that is not a number counts as 0: oned checks the capacity again.
	memory, _ := strconv.ParseInt(strings.TrimSpace(t.Memory), 10, 32)
	cpu, _ := strconv.ParseFloat(strings.TrimSpace(t.CPU), 32)
	n := Needs{Size: Size{Memory: memory << 10, CPU: int64(math.Round(cpu * 100))}, PCI: len(t.PCI) > 0}
	n.readSettings(u.Others)
	for _, nic := range t.NICs {
		n.NICs = append(n.NICs, nic.NIC)
	}
	n.Topology = topologyOf(t.Topology, t.NUMANodes)
	n.Machine = strings.TrimSpace(t.Machine)
	n.CPUModel = strings.TrimSpace(t.CPUModel)
	n.BootFiles = t.Kernel != "" || t.Initrd != ""
	for _, text := range []string{t.Requirements, u.Requirements} {
		if strings.TrimSpace(text) != "" {
			n.Requirements = append(n.Requirements, text)
		}
	}
	for _, d := range t.Disks {
		if d.Driver != "" {
			n.Drivers = append(n.Drivers, d.Driver)
		}
		access := CephAccess{Monitors: strings.TrimSpace(d.CephHost), Login: CephLogin{User: d.CephUser, Conf: d.CephConf, KeyFile: d.CephKey}}
		if access != (CephAccess{}) && !slices.Contains(n.CephAccess, access) {
			n.CephAccess = append(n.CephAccess, access)
		}
		if isYes(d.ReadOnly) {
			continue
		}
		switch image := d.image(vm); {
		case image == "":
			n.WritesOutsideCeph = true
		case isYes(d.Shareable):
			n.SharedImages = append(n.SharedImages, image)
		default:
			n.Images = append(n.Images, image)
		}
		if isYes(d.Persistent) && !isYes(d.Shareable) && d.Source != "" {
			n.Persistent = append(n.Persistent, PersistentDisk{Source: d.Source, File: "disk." + d.ID})
		}
	}
	return n
}

// image returns the RBD image that OpenNebula gives libvirt for the disk, or "" if it is not on Ceph.
func (d vmDisk) image(vm int) string {
	switch {
	case !strings.EqualFold(d.Type, "RBD") && !strings.EqualFold(d.DiskType, "RBD"):
		return ""
	case d.Source == "":
		return fmt.Sprintf("%s/one-sys-%d-%s", cmp.Or(d.Pool, defaultPool), vm, d.ID)
	case isYes(d.Clone):
		return fmt.Sprintf("%s-%d-%s", d.Source, vm, d.ID)
	}
	return d.Source
}
