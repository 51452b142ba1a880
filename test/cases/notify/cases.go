// Package notify tests notifications.
package notify

import (
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		harness.Setup{Edit: harness.Notified}.Case("notify/leader-lost", leaderLostWhileSending),
		harness.Setup{Edit: harness.Notified}.Case("notify/true-causes", trueCauses),
	}
}
