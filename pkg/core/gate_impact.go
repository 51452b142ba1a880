package core

import "fmt"

// This file contains the rules of the gate that depend on what an intervention would destroy.

// Impact is what Ceph and the other nodes have just reported about a silent machine.
type Impact struct {
	WorkingDisk string `json:",omitempty"` // an image of a VM whose client on the machine responds
	CephNeeds   string `json:",omitempty"` // what Ceph lacks, or would lack, without the machine
	Failure     string `json:",omitempty"` // why a query has no usable response
	// These belong to a VM of the machine that has no disk on Ceph.
	RespondingAddress string `json:",omitempty"`
	ChangingFile      string `json:",omitempty"`
	// WorkedRecently means that a VM has shown work during the machine's silence, and has not been missing for
	// guests_after yet.
	WorkedRecently bool `json:",omitempty"`
}

// ShowsWork reports whether a VM of the machine works now.
func (i Impact) ShowsWork() bool {
	return i.WorkingDisk != "" || i.RespondingAddress != "" || i.ChangingFile != ""
}

func (g gate) hasWorkingVMs() string {
	switch {
	case g.Impact == nil:
	case g.Impact.WorkingDisk != "":
		return "its VMs work: its Ceph client of " + g.Impact.WorkingDisk + " responds"
	case g.Impact.RespondingAddress != "":
		return "its VMs work: one responds at " + g.Impact.RespondingAddress
	case g.Impact.ChangingFile != "":
		return "its VMs work: one writes to " + g.Impact.ChangingFile
	case g.Impact.WorkedRecently:
		return fmt.Sprintf("its VMs have just stopped responding, and get %s to return", formatWait(g.s.GuestsAfter(g.Service)))
	}
	return ""
}

func (g gate) isNeededByCeph() string {
	if g.Impact == nil {
		return ""
	}
	return g.Impact.CephNeeds
}

func (g gate) lacksResponse() string {
	if g.Impact == nil || g.Impact.Failure == "" {
		return ""
	}
	return "keepone can't tell whether its VMs work, or whether Ceph needs it: " + g.Impact.Failure
}
