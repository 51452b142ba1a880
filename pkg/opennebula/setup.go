package opennebula

import (
	"fmt"
	"io"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
)

// The methods for OpenNebula's host hook. The service's holder handles them.
const (
	MethodSetup = "opennebula-setup" // SetupRequest → SetupDone
	MethodCheck = "opennebula-check" // CheckRequest → SetupDone
)

// SetupRequest installs or removes what OpenNebula needs to have hosts fenced.
type SetupRequest struct {
	Service core.ServiceName
	Remove  bool `json:",omitempty"`
	// OnlyProgram replaces keepone's program in the container, and changes nothing else.
	OnlyProgram bool `json:",omitempty"`
	// Pause is how many minutes the hook waits for a host to come back. nil: as it is, or the default
	Pause *int `json:",omitempty"`
}

// CheckRequest compares the setup with what a fence needs.
type CheckRequest struct {
	Service core.ServiceName
}

// SetupDone is the response to both.
type SetupDone struct {
	Node   core.NodeName // the holder
	Did    []string      // sentences
	Checks []api.Check   // after that. Empty after a removal
	// Unreadable lists the pools of OpenNebula's datastores if keepone's Ceph user is not permitted to read one of them.
	Unreadable []string `json:",omitempty"`
}

// SetupChecks is the output of `keepone opennebula setup --check -o json`.
type SetupChecks struct {
	Schema  int    `json:"schema"`
	Service string `json:"service"`
	Bad     int    `json:"bad"` // number of failed checks
	// their "node" runs the service. "what" is "level", "program", "script", "hook", "socket",
	// "start", "drivers", "restart", "pools", "hosts" (OpenNebula has none, or they can't be checked), "host NAME", "monitoring NAME", "login NAME",
	// "oned.conf", "database", "units", "unit NAME", "hostname", "monitor address", "onegate", "onegate endpoint", "onegate address",
	// "datastores", "datastore NAME", "names", "name NAME" or "bridge"
	Checks []report.Check `json:"checks"`
}

// NewSetupChecks returns the report for a daemon's response.
func NewSetupChecks(service core.ServiceName, done SetupDone) SetupChecks {
	r := SetupChecks{Schema: status.Schema, Service: string(service), Checks: []report.Check{}}
	for _, check := range done.Checks {
		r.Checks = append(r.Checks, report.Check{Node: string(done.Node), Name: check.What, OK: check.OK, Text: check.Text, Note: check.Note})
		if !check.OK {
			r.Bad++
		}
	}
	return r
}

// SetupText writes SetupChecks as text. Problems come last, so that they stay on the screen after a long list.
func SetupText(w io.Writer, r SetupChecks, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	for _, c := range r.Checks {
		if c.OK && !c.Note {
			p.Wrap(terminal.Green.Paint("ok ")+"  ", "     ", c.Name+": "+c.Text, 5)
		}
	}
	for _, c := range r.Checks {
		if c.OK && c.Note {
			p.Wrap(terminal.Yellow.Paint("note")+" ", "     ", c.Name+": "+c.Text, 5)
		}
	}
	for _, c := range r.Checks {
		if !c.OK {
			p.Wrap(terminal.Red.Paint("BAD")+"  ", "     ", c.Name+": "+c.Text, 5)
		}
	}
	if r.Bad == 0 {
		p.Line("\n%s", terminal.Green.Paint("keepone can fence OpenNebula's hosts."))
	} else {
		p.Line("\n%s", terminal.Red.Paint(fmt.Sprintf("%d of %d checks failed.", r.Bad, len(r.Checks))))
	}
	return p.Print(w)
}

// HostState says whether a machine on which a front-end runs virtual machines is fenced.
type HostState struct {
	Name     core.NodeName
	HostName string // in OpenNebula, if the cluster document has one
	Outside  bool   // it does not run keepone
	Fenced   bool   // it is proven off, with no heartbeat or reading of "on" since
	State    string // core.NodeState, or HostNotFenced
	Text     string // the proof, or why an earlier one does not count any more
}

// HostNotFenced is the state of a host that does not run keepone and is not fenced.
const HostNotFenced = "not fenced"
