package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The template of a guest has no vectors. These attributes stand for them:
//
//	PCI = yes     it has a PCI device
//	APART = NAME  it is in the VM group NAME, whose VMs must not share a host
//	LAB_DISKS = N it has that many disks on Ceph instead of one
//	LAB_NFS = yes it also has a disk on a shared file system
//	LAB_DISKS = 0 with LAB_NFS, that disk is its only one, and its template shows its address
//	LAB_UEFI = yes    it has UEFI firmware. With the value auto, libvirt chooses that
//	LAB_TPM = yes     it has a TPM
//	LAB_DOMAIN = TEXT its domain consists of these elements, in base64 for URLs. It has no Linux
//	LAB_KERNEL = yes  its kernel and initrd come from the files datastore
//	LAB_BRIDGE = NAME it needs that bridge on its host, which its template does not show
//
// A host has LAB_MEMORY MiB, or 64 GiB, and 64 processors.

const (
	vmPool  = "one"
	hostCPU = 6400 // hundredths of a processor
	vmCPU   = 10
)

// number returns an attribute as a number.
func (t template) number(name, otherwise string) int {
	n, _ := strconv.Atoi(cmp.Or(t.get(name), otherwise)) // a wrong one counts as 0
	return n
}

func (g *storedVM) memory() int { return g.Template.number("MEMORY", "96") }

func (g *storedVM) disks() int { return g.Template.number("LAB_DISKS", "1") }

// templates returns TEMPLATE and USER_TEMPLATE.
func (g *storedVM) templates() string {
	devices := ""
	for id := range g.disks() {
		devices += fmt.Sprintf("<DISK><DISK_ID>%d</DISK_ID><DISK_TYPE>RBD</DISK_TYPE><POOL_NAME>%s</POOL_NAME><TM_MAD>ceph</TM_MAD><TYPE>fs</TYPE></DISK>", id, vmPool)
	}
	if g.Template.get("LAB_NFS") != "" {
		devices += fmt.Sprintf("<DISK><DISK_ID>%d</DISK_ID><DISK_TYPE>FILE</DISK_TYPE><TM_MAD>shared</TM_MAD><TYPE>FILE</TYPE></DISK>", g.disks())
	}
	if address := firstVMAddress + g.ID; g.disks() == 0 {
		devices += fmt.Sprintf("<NIC><BRIDGE>%s</BRIDGE><IP>10.77.0.%d</IP><MAC>02:00:0a:4d:00:%02[2]x</MAC><VN_MAD>bridge</VN_MAD></NIC>", vmBridge, address)
	}
	for _, d := range g.Devices {
		devices += d.xml()
	}
	devices += g.osXML()
	if g.Template.get("PCI") != "" {
		devices += "<PCI><DEVICE>0aa9</DEVICE></PCI>"
	}
	return fmt.Sprintf("<TEMPLATE><AUTOMATIC_REQUIREMENTS><![CDATA[(CLUSTER_ID = 0) & !(PIN_POLICY = PINNED)]]></AUTOMATIC_REQUIREMENTS><CPU>0.1</CPU><MEMORY>%d</MEMORY>"+
		"%s</TEMPLATE>", g.memory(), devices) +
		strings.ReplaceAll(g.Template.xml(), "TEMPLATE>", "USER_TEMPLATE>")
}

// memoryOf returns how many MiB a host has, and how many its guests use. It needs c.mu.
func (c *cloud) memoryOf(h *host) (all, used int) {
	for _, g := range c.vms {
		if g.needs(h) {
			used += g.memory()
		}
	}
	return h.Template.number("LAB_MEMORY", "65536"), used
}

// shareXML returns the capacity of a host. It needs c.mu.
func (c *cloud) shareXML(h *host) string {
	all, used := c.memoryOf(h)
	cpu := hostCPU
	if !h.HasCapacity {
		all, cpu = 0, 0
	}
	return fmt.Sprintf("<MAX_MEM>%d</MAX_MEM><MEM_USAGE>%d</MEM_USAGE><MAX_CPU>%d</MAX_CPU><TOTAL_CPU>%[3]d</TOTAL_CPU><CPU_USAGE>0</CPU_USAGE>",
		all<<10, used<<10, cpu)
}

func (c *cloud) groups() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	members := map[string][]string{}
	for _, g := range c.vms {
		if name := g.Template.get("APART"); name != "" {
			members[name] = append(members[name], strconv.Itoa(g.ID))
		}
	}
	text := ""
	for name, ids := range members {
		text += fmt.Sprintf("<VM_GROUP><ROLES><ROLE><NAME>%s</NAME><POLICY>ANTI_AFFINED</POLICY><VMS>%s</VMS></ROLE></ROLES><TEMPLATE/></VM_GROUP>", escape(name), strings.Join(ids, ","))
	}
	return "<VM_GROUP_POOL>" + text + "</VM_GROUP_POOL>"
}

// migrateVM moves a guest to the host that the caller names. As in OpenNebula, that may be disabled or dead, but
// not offline, and only its capacity is checked.
func (c *cloud) migrateVM(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.vmOf(call, 1)
	if err != nil {
		return nil, err
	}
	h, err := c.target(call, 2)
	if err != nil {
		return nil, err
	}
	if err := g.checkLock("migrate"); err != nil {
		return nil, err
	}
	all, used := c.memoryOf(h)
	switch {
	case g.State != statePoweroff && g.LCM != lcmRunning && g.LCM != lcmUnknown, g.on(h):
		return nil, wrongState("migrate", g)
	case !h.HasCapacity, used+g.memory() > all:
		return nil, refusal{codeAction, g.ID, "Not enough memory"}
	}
	if isLive := call.flag(3); isLive && g.LCM == lcmRunning {
		c.placeLive(g, h)
	} else {
		c.place(g, h, g.here().Datastore)
	}
	return g.ID, nil
}

// forceVM is no call of OpenNebula. It puts a guest into an LCM state without a driver, as a failover leaves
// it. With a host, it first adds a record for that. With state 0 the guest has ended, and its host has reported it.
func (c *cloud) forceVM(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.vmOf(call, 1)
	if err != nil {
		return nil, err
	}
	if g.LCM, err = call.number(2); err != nil {
		return nil, err
	}
	if h, err := c.host(call, 3); err == nil {
		g.Places = append(g.Places, place{Host: h.ID, Name: h.Name, Datastore: g.here().Datastore, Start: g.here().Start})
	}
	if g.LCM == lcmInit {
		g.State = statePoweroff
		g.here().Action, g.here().RunEnd = actionMonitor, g.changed.Unix()
	}
	g.forced = true
	c.storeVM(g)
	return g.ID, nil
}

// endOff are the forced states whose end leaves a guest off.
var endOff = []int{18, 27, 33, 34, 51, 52, 53, 63, 65, 70}

// recoverForced ends an operation that only forceVM begins. It needs c.mu.
func (c *cloud) recoverForced(g *storedVM, how int) {
	const shutdownPoweroff, failure = 18, 0
	switch {
	case g.LCM == lcmRunning:
	case slices.Contains(endOff, g.LCM) && (g.LCM != shutdownPoweroff || how != failure):
		c.setVM(g, lcmInit)
	default:
		c.setVM(g, lcmRunning)
	}
}
