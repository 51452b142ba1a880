// Package power tests batteries, and the shutdown and start of a whole cluster (I9).
package power

import (
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		harness.Setup{Takes: 90 * time.Second}.Case("power/low-twice", harness.Planning(lowTwice)),
		harness.Setup{}.Case("power/back-in-the-middle", harness.Planning(backInTheMiddle)),
		harness.Setup{Takes: time.Minute}.Case("power/hanging-node", harness.Planning(hangingInTheStop)),
		harness.Setup{Nodes: 5, Takes: time.Minute}.Case("power/shed", harness.Planning(shedding)),
		harness.Setup{Spread: true, Takes: 90 * time.Second}.Case("power/by-hand", harness.Planning(offByHand)),
		harness.Setup{Takes: time.Minute}.Case("power/ups-stays-away", harness.Planning(upsStaysAway)),
		harness.Setup{Takes: time.Minute}.Case("power/shutdown-flag-stays", harness.Planning(shutdownFlagStays)),
		harness.Setup{Takes: time.Minute}.Case("power/last-node-stays", harness.Planning(lastNodeStays)),
		machines.Setup{Group: machines.Three}.Case("vm/power", harness.Planning(darkMachines)),
		harness.Setup{}.Case("power/unfit-ups", harness.Planning(unfitUPS)),
		harness.Setup{Takes: time.Minute}.Case("power/upsmon-waits", harness.Planning(upsmonWaits)),
		pcmk.WithAgents(harness.Setup{Form: pcmk.FormRecommended, Takes: 2 * time.Minute}.Case("pcmk/battery-low", harness.Planning(lowTwice))),
		pcmk.WithAgents(harness.Setup{Form: pcmk.FormRecommended, Nodes: 5, Takes: time.Minute}.Case("pcmk/battery-shed", harness.Planning(shedding))),
		pcmk.WithAgents(harness.Setup{Form: pcmk.FormRecommended, Spread: true, Takes: 2 * time.Minute}.Case("pcmk/power-off", harness.Planning(offByHand))),
	}
}
