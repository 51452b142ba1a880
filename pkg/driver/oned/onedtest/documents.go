package onedtest

import (
	"fmt"
	"html"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file renders the database as XML.

// Version is the version of OpenNebula that the model reports.
const Version = "6.10.0"

// Read returns the result of a call that changes nothing, and false for any other one. It needs no World.
func (c *Cloud) Read(call Call) (result string, isReading bool) {
	root, content := "", ""
	switch call.Method {
	case "one.system.version":
		return Version, true
	case "one.vm.info":
		return c.VM(call.Number(0)).longForm(), true
	case "one.vmpool.info":
		root, content = "VM_POOL", c.vmPool((*VM).shortForm)
	case "one.vmpool.infoextended":
		root, content = "VM_POOL", c.vmPool((*VM).longForm)
	case "one.hostpool.info":
		root, content = "HOST_POOL", c.hostPool()
	case "one.hostpool.monitoring":
		root, content = "MONITORING_DATA", c.hostMonitoring()
	case "one.datastorepool.info":
		root, content = "DATASTORE_POOL", c.datastorePool()
	case "one.hookpool.info":
		root, content = "HOOK_POOL", c.hookPool()
	case "one.grouppool.info":
		root, content = "GROUP_POOL", c.Groups
	case "one.vmgrouppool.info":
		root, content = "VM_GROUP_POOL", c.VMGroups
	case "one.vdcpool.info":
		root, content = "VDC_POOL", c.VDCs
	case "one.vnpool.info":
		root, content = "VNET_POOL", c.Networks
	case "one.user.info":
		root, content = "USER", fmt.Sprintf("<GROUPS><ID>%d</ID></GROUPS>", c.Group)
	case "one.system.config":
		root = "OPENNEBULA_CONFIGURATION"
		if c.Interval > 0 {
			content = fmt.Sprintf("<MONITORING_INTERVAL_HOST>%d</MONITORING_INTERVAL_HOST>", c.Interval)
		}
	default:
		root = emptyDocuments[call.Method]
	}
	return fmt.Sprintf("<%s>%s</%[1]s>", root, content), root != ""
}

// emptyDocuments contains the root elements for the objects that the model does not have.
var emptyDocuments = map[string]string{
	"one.clusterpool.info": "CLUSTER_POOL", "one.cluster.info": "CLUSTER", "one.vrouterpool.info": "VROUTER_POOL",
	"one.backupjobpool.info": "BACKUPJOB_POOL", "one.documentpool.info": "DOCUMENT_POOL",
}

func seconds(t time.Time) int64 { return max(t.Unix(), 0) }

func (c *Cloud) hostPool() string {
	if c.Group != 0 {
		return ""
	}
	var b strings.Builder
	for _, h := range c.Hosts {
		offer := c.Offer(h)
		fmt.Fprintf(&b, "<HOST><ID>%d</ID><NAME>%s</NAME><STATE>%d</STATE><VM_MAD>%s</VM_MAD>", h.ID, html.EscapeString(h.Name), h.State, h.Driver)
		fmt.Fprintf(&b, "<HOST_SHARE><MAX_MEM>%d</MAX_MEM></HOST_SHARE><VMS>", offer.Free.Memory)
		for _, id := range offer.VMs {
			fmt.Fprintf(&b, "<ID>%d</ID>", id)
		}
		b.WriteString("</VMS><TEMPLATE>")
		for name, value := range h.Marks {
			fmt.Fprintf(&b, "<%s>%s</%[1]s>", name, value)
		}
		b.WriteString("</TEMPLATE></HOST>")
	}
	return b.String()
}

func (c *Cloud) hostMonitoring() string {
	if c.StoresNone {
		return ""
	}
	var b strings.Builder
	for _, h := range c.Hosts {
		fmt.Fprintf(&b, "<MONITORING><TIMESTAMP>%d</TIMESTAMP><ID>%d</ID></MONITORING>", seconds(h.DataAt), h.ID)
	}
	return b.String()
}

func (c *Cloud) datastorePool() string {
	driver := "ceph"
	if c.CephPool == "" {
		driver = "shared"
	}
	return fmt.Sprintf("<DATASTORE><ID>%d</ID><TM_MAD>%s</TM_MAD><TEMPLATE><SHARED>YES</SHARED><POOL_NAME>%s</POOL_NAME></TEMPLATE></DATASTORE>",
		SharedDatastore, driver, c.CephPool)
}

func (c *Cloud) hookPool() string {
	var b strings.Builder
	for id, template := range c.Hooks {
		if template != "" && c.Group == 0 {
			fmt.Fprintf(&b, "<HOOK><ID>%d</ID>%s</HOOK>", id, hookXML(template))
		}
	}
	return b.String()
}

// hookXML returns what oned makes of a hook's template: name and type stand beside it. It panics for a line that oned would refuse.
func hookXML(template string) string {
	outside, inside := "", ""
	for line := range strings.Lines(template) {
		key, value, ok := strings.Cut(strings.TrimSpace(line), " = ")
		if !ok || !strings.HasPrefix(value, `"`) || !strings.HasSuffix(value, `"`) {
			panic(fmt.Sprintf("line %q of a template", line))
		}
		element := fmt.Sprintf("<%s>%s</%[1]s>", key, strings.Trim(value, `"`))
		if isOfDefinition(line) {
			outside += element
		} else {
			inside += element
		}
	}
	return outside + "<TEMPLATE>" + inside + "</TEMPLATE>"
}

func (c *Cloud) vmPool(render func(*VM) string) string {
	var b strings.Builder
	for _, vm := range c.VMs {
		if vm.State != oned.StateDone {
			b.WriteString(render(vm))
		}
	}
	return b.String()
}

// shortForm has no template, and only the newest record of the history.
func (vm *VM) shortForm() string {
	return vm.document("", vm.Placements[max(len(vm.Placements)-1, 0):])
}

func (vm *VM) longForm() string {
	var b strings.Builder
	scheduler := ""
	if vm.Resched {
		scheduler = vm.Unplaceable
	}
	fmt.Fprintf(&b, "<USER_TEMPLATE><SCHED_MESSAGE>%s</SCHED_MESSAGE><ERROR>%s</ERROR><KEEPONE_PRIORITY>%d</KEEPONE_PRIORITY></USER_TEMPLATE>",
		scheduler, vm.Message, vm.Needs.Priority)
	fmt.Fprintf(&b, "<TEMPLATE><MEMORY>%d</MEMORY>", vm.Needs.Memory>>10)
	for _, disk := range vm.Needs.Images {
		fmt.Fprintf(&b, "<DISK><DISK_ID>0</DISK_ID><PERSISTENT>YES</PERSISTENT><TYPE>RBD</TYPE><TM_MAD>ceph</TM_MAD><SOURCE>%s</SOURCE></DISK>", disk)
	}
	b.WriteString("</TEMPLATE>")
	return vm.document(b.String(), vm.Placements)
}

func (vm *VM) document(templates string, history []oned.Placement) string {
	var b strings.Builder
	fmt.Fprintf(&b, "<VM><ID>%d</ID><NAME>%s</NAME><STATE>%d</STATE><LCM_STATE>%d</LCM_STATE>", vm.ID, vm.Name(), vm.State, vm.LCM)
	fmt.Fprintf(&b, "<UID>%d</UID><GID>%[1]d</GID>", vm.Tenant)
	fmt.Fprintf(&b, "<LAST_POLL>%d</LAST_POLL><STIME>%d</STIME>", seconds(vm.Heard), seconds(vm.Created))
	if vm.Resched {
		b.WriteString("<RESCHED>1</RESCHED>")
	}
	if vm.Lock != oned.Unlocked {
		fmt.Fprintf(&b, "<LOCK><LOCKED>%d</LOCKED></LOCK>", vm.Lock)
	}
	b.WriteString(templates + "<HISTORY_RECORDS>")
	for _, p := range history {
		fmt.Fprintf(&b, "<HISTORY><HOSTNAME>%s</HOSTNAME><HID>%d</HID><DS_ID>%d</DS_ID><TM_MAD>%s</TM_MAD><ACTION>%d</ACTION>",
			p.Host, p.HostID, p.Datastore, p.Driver, p.Action)
		fmt.Fprintf(&b, "<STIME>%d</STIME><PSTIME>%d</PSTIME><RSTIME>%d</RSTIME><RETIME>%d</RETIME></HISTORY>",
			seconds(p.Start), seconds(p.Prolog), seconds(p.Run), seconds(p.RunEnd))
	}
	return b.String() + "</HISTORY_RECORDS></VM>"
}
