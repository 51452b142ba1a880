package opennebula

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// SuspectVMs contains a row for each front-end with VMs that may have caused a failure. The holder writes it.
var SuspectVMs = table.Table[Suspects]{Name: "suspect-vms"}

const (
	// Probation is how long after keepone has started a VM a failure on its host makes the VM a suspect.
	Probation = 10 * time.Minute
	// SuspicionTime is how long a suspect has to keep running until it is like any other VM.
	SuspicionTime = time.Hour
)

// Suspects contains the VMs that keepone does not start by itself, by their IDs.
type Suspects map[int]Suspicion

// Suspicion is what has happened on a host soon after the restart of a VM there.
type Suspicion struct {
	Host string // in OpenNebula
	// Victim is the name of another VM that has died there. Without one, the host was lost.
	Victim string `json:",omitempty"`
	// Since is when SuspicionTime has begun. It is zero for a VM that is down, which stays a suspect until it runs.
	Since Instant `json:",omitzero"`
}

// Expires reports whether the suspicion ends by itself.
func (s Suspicion) Expires() bool { return s.Since.At != 0 }

// SuspectsOf returns the suspects of a front-end, without those whose suspicion has expired. The result is not nil.
func SuspectsOf(s *core.State, service core.ServiceName, now Instant) Suspects {
	row, _ := SuspectVMs.Get(s, string(service))
	all := Suspects{}
	for vm, suspicion := range row.Value {
		if !suspicion.Expires() || now.Sub(suspicion.Since) < SuspicionTime {
			all[vm] = suspicion
		}
	}
	return all
}

// Text returns a clause about the VM.
func (s Suspicion) Text() string {
	failure := s.Host + " was lost"
	if s.Victim != "" {
		failure = fmt.Sprintf("%s died on %s", nameVMs([]string{s.Victim}, 1), s.Host)
	}
	return failure + " soon after the VM was restarted there, so the VM may be the cause"
}

// SuspectsText returns the headline about suspects that still run. names may be shorter than vms.
func SuspectsText(vms []int, names []string, s Suspicion) string {
	them := itOrThem(len(vms))
	text := fmt.Sprintf("%s died on %s soon after the restart of %s there. keepone does not restart %s for an hour",
		nameVMs([]string{s.Victim}, 1), s.Host, nameVMs(names, len(vms)), them)
	return core.Truncate(terminal.Printable(text), core.MaxText/2)
}
