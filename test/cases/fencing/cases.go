// Package fencing tests fence devices and the agents that drive them.
package fencing

import (
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		harness.Setup{Edit: harness.BMCAlone}.Case("fence-agent/ipmilan", withIPMILan),
		harness.Setup{Edit: harness.BMCAlone}.Case("fence-agent/redfish", withRedfish),
		harness.Setup{Edit: harness.BMCAlone}.Case("fence-agent/certificate", withNewCertificate),
		harness.Setup{Edit: harness.BMCAlone}.Case("fence-agent/levels", withLevels),
		harness.Setup{Edit: harness.BMCAlone}.Case("fence-agent/redirect", withRedirect),
		harness.Setup{Edit: harness.BMCAlone}.Case("fence-agent/delay", withDelay),
		harness.Setup{Edit: harness.BMCAlone}.Case("fence-agent/kg", withKey),
		harness.Setup{Edit: harness.BMCAlone, Takes: time.Minute}.Case("fence/switch-reboot", switchReboots),
	}
}
