// Package opennebula tests the setup, the start and the repair of OpenNebula.
package opennebula

import (
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		harness.Setup{Nodes: 4, Edit: byHook}.Case("opennebula/hosts", hostsOfOpenNebula),
		harness.Setup{Nodes: 4, Edit: repairsItself}.Case("opennebula/auto", repairedByItself),
		harness.Setup{System: &harness.System{}, Edit: withRepairStartLimit}.Case("opennebula/repair", repairedInPlace),
		harness.Setup{Nodes: 4, Edit: repairsItself}.Case("opennebula/rollback", rolledBackCloud),
		harness.Setup{System: &harness.System{MariaDB: true}}.Case("opennebula/settings", settingsOfOpenNebula),
		harness.Setup{System: &harness.System{}}.Case("opennebula/fast-start", fastStart),
		harness.Setup{System: &harness.System{MariaDB: true, Fast: true}}.Case("opennebula/broken-driver", brokenDriver),
	}
}
