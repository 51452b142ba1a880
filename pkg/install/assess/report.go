package assess

import "github.com/keepone-ha/keepone/pkg/opennebula"

// Report is the output of `keepone assess -o json`.
type Report struct {
	Schema   int     `json:"schema"`
	Verdict  Verdict `json:"verdict"` // "fits", "needs-changes" or "unknown"
	FrontEnd Machine `json:"frontEnd"`
	// what has to be changed before keepone can run the front-end, the most important first
	Obstacles  []string                    `json:"obstacles"`
	Notes      []string                    `json:"notes"`      // what to know before an installation
	Unchecked  []string                    `json:"unchecked"`  // what was not checked, and why
	Incomplete bool                        `json:"incomplete"` // a check has failed, so parts of the report are missing
	Tried      bool                        `json:"tried"`      // the predictions include trial starts
	VMs        opennebula.ProtectionCounts `json:"vms"`        // number of running VMs with each protection that keepone would give
	Hosts      []Host                      `json:"hosts"`      // sorted by name
}

// Verdict says whether keepone fits a site.
type Verdict string

// The values of Verdict.
const (
	Fits         Verdict = "fits"
	NeedsChanges Verdict = "needs-changes"
	Unknown      Verdict = "unknown"
)

// Machine is the machine of the front-end.
type Machine struct {
	Name       string `json:"name"`
	System     string `json:"system"`      // its operating system
	OpenNebula string `json:"opennebula"`  // its version, or empty
	Database   string `json:"database"`    // for people
	Bytes      uint64 `json:"bytesToCopy"` // in an adoption
}

// Host is what the loss of one host would mean.
type Host struct {
	Name      string `json:"name"`
	State     string `json:"state"`     // in OpenNebula: "on", "init", "error", "disabled" or "offline"
	System    string `json:"system"`    // its operating system, or empty if it has not responded
	CanBeNode bool   `json:"canBeNode"` // keepone supports that system for a node
	// whether Ceph accepts the writes of VMs without it: "survives", "stops", "unused" if no datastore is on Ceph, or "unknown"
	Ceph CephOutcome `json:"ceph"`
	// number of its VMs that could move, but for which no other host is available or has the capacity
	WithoutRoom int                         `json:"withoutRoom"`
	Counts      opennebula.ProtectionCounts `json:"counts"` // of its VMs
	VMs         []VM                        `json:"vms"`    // that are meant to run, sorted by ID
}

// CephOutcome is what becomes of Ceph without a host.
type CephOutcome string

// The values of CephOutcome.
const (
	CephSurvives CephOutcome = "survives"
	CephStops    CephOutcome = "stops"
	CephUnused   CephOutcome = "unused"
	CephUnknown  CephOutcome = "unknown"
)

// VM is the prediction for one VM.
type VM struct {
	ID   int    `json:"id"`
	Name string `json:"name"` // chosen by its owner, and cut to 128 bytes
	// "protected", "bmc-only", "unprotected", "unknown" or "excluded"
	Protection opennebula.Protection `json:"protection"`
	Target     string                `json:"target"`  // the host on which it would restart, or empty
	Reasons    []opennebula.Reason   `json:"reasons"` // why it would lack protection, the most important one first
}
