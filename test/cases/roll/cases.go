// Package roll reboots one node after the other.
package roll

import (
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		harness.Setup{Nodes: 5, Spread: true, Takes: 3 * time.Minute}.Case("roll/five-nodes", harness.Planning(rollOfFive)),
		harness.Setup{Takes: time.Minute}.Case("roll/command", harness.Planning(rollWithCommand)),
		harness.Setup{Takes: time.Minute}.Case("roll/new-kernel", harness.Planning(rollWithNewKernel)),
		harness.Setup{Takes: 2 * time.Minute}.Case("roll/unmovable", harness.Planning(rollWithUnmovableVMs)),
		harness.Setup{}.Case("roll/no-return", harness.Planning(rollWithoutReturn)),
		pcmk.WithAgents(harness.Setup{Form: pcmk.FormRecommended, Takes: 2 * time.Minute}.Case("pcmk/roll", harness.Planning(rollWithCommand))),
	}
}
