// Package day disturbs a cloud in which no machine fails (I10).
package day

import (
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	var cases []lab.Case
	setup := cloud.Setup{Real: true, Converged: true, Edits: []harness.Edit{harness.WithDefaults}, Takes: 4 * time.Minute}
	managed := setup
	managed.Form = pcmk.FormRecommended
	for _, d := range cloud.Disturbances {
		cases = append(cases, setup.Case("day/"+d.Name, d.ExpectNoHarm), pcmk.WithAgents(managed.Case("pcmk/day-"+d.Name, d.ExpectNoHarm)))
		cases = append(cases, setup.Case("day/shared-"+d.Name, cloud.WithVMsOnAShare(d.ExpectNoHarm)))
		if d.Name == "management-lost" { // Pacemaker's request uses the stored addresses and files
			cases = append(cases, pcmk.WithAgents(managed.Case("pcmk/day-shared-"+d.Name, cloud.WithVMsOnAShare(d.ExpectNoHarm))))
		}
	}
	return cases
}
