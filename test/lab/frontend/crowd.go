package main

import (
	"fmt"
	"slices"
	"strings"
)

// crowd is a number of hosts and VMs that only appear in one.hostpool.info and one.vmpool.infoextended, with records of
// a realistic size. They form a cluster of their own, and are not stored.
type crowd struct {
	hosts, vms int
	// isListed means that the VMs appear in one.vmpool.info too, and that the records of all guests have a realistic size.
	isListed bool
}

const (
	firstCrowdID = 100_000
	// The sizes of a host, and of a VM with two disks, a network interface and a context, in OpenNebula's responses.
	crowdHostBytes  = 12 << 10
	crowdVMBytes    = 9 << 10
	crowdShortBytes = 2200 // that VM in one.vmpool.info
)

// setCrowd is no call of OpenNebula. Its arguments are the numbers of hosts and VMs, and optionally 1 for isListed.
func (c *cloud) setCrowd(call methodCall) (any, error) {
	hosts, err := call.number(1)
	if err != nil {
		return nil, err
	}
	vms, err := call.number(2)
	if err != nil {
		return nil, err
	}
	listed, _ := call.number(3) // it is optional
	if hosts < 1 && vms > 0 {
		return nil, refusal{codeAction, -1, "a crowd needs a host"}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.crowd = crowd{hosts: hosts, vms: vms, isListed: listed == 1}
	return vms, nil
}

// padded fills the TEMPLATE of a record with short attributes, because the time to parse XML depends on their number.
func padded(record string, size int) string {
	var filler strings.Builder
	for i := 0; len(record)+filler.Len() < size; i++ {
		fmt.Fprintf(&filler, "<SETTING_%d><![CDATA[value-%[1]d]]></SETTING_%[1]d>", i)
	}
	return strings.Replace(record, "</TEMPLATE>", filler.String()+"</TEMPLATE>", 1)
}

// sized pads the record of a real guest if the crowd is listed.
func (c crowd) sized(record string, size int) string {
	if !c.isListed {
		return record
	}
	return padded(record, size)
}

func (c crowd) hostList() string {
	var all strings.Builder
	for host := range c.hosts {
		var ids strings.Builder
		for vm := host; vm < c.vms; vm += c.hosts {
			fmt.Fprintf(&ids, "<ID>%d</ID>", firstCrowdID+vm)
		}
		record := fmt.Sprintf("<HOST><ID>%d</ID><NAME>crowd%d</NAME><STATE>2</STATE><VM_MAD>kvm</VM_MAD><CLUSTER_ID>1</CLUSTER_ID>"+
			"<HOST_SHARE><MAX_MEM>%d</MAX_MEM><MAX_CPU>%d</MAX_CPU></HOST_SHARE><VMS>%s</VMS><TEMPLATE></TEMPLATE><MONITORING/></HOST>",
			firstCrowdID+host, host, 64<<20, hostCPU, ids.String())
		all.WriteString(padded(record, crowdHostBytes))
	}
	return all.String()
}

func (c crowd) vmXML(number, size int) string {
	host := number % c.hosts
	g := storedVM{
		ID: firstCrowdID + number, Name: fmt.Sprint("crowd-vm", number), State: stateActive, LCM: lcmRunning,
		Places: []place{{Host: firstCrowdID + host, Name: fmt.Sprint("crowd", host), Datastore: sharedDatastore, Start: 1, Run: 1}},
	}
	return padded(strings.Replace(g.xml(0), "CLUSTER_ID = 0", "CLUSTER_ID = 1", 1), size)
}

// extendedVMList responds to one.vmpool.infoextended.
func (c *cloud) extendedVMList(call methodCall) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.page(call, c.crowd.vms, crowdVMBytes)
}

// page returns the guests and some VMs of the crowd. As in OpenNebula, the newest guest comes first, each VM has only the
// last record of its history, and an end below -1 is the size of a page whose offset is the start. It needs c.mu.
func (c *cloud) page(call methodCall, others, size int) string {
	var listed []*storedVM
	for _, g := range slices.Backward(c.vms) {
		if g.State != stateDone {
			listed = append(listed, g)
		}
	}
	from, to := 0, len(listed)+others
	start, _ := call.number(2) // without a range the call returns all
	end, _ := call.number(3)
	if end < -1 {
		from = max(start, 0)
		to = min(to, from-end)
	}
	var page strings.Builder
	for i := from; i < to; i++ {
		if i < len(listed) {
			page.WriteString(c.crowd.sized(listed[i].xml(len(listed[i].Places)-1), size))
		} else {
			page.WriteString(c.crowd.vmXML(i-len(listed), size))
		}
	}
	return page.String()
}
