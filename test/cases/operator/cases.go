// Package operator tests metrics, and the editor of the cluster document.
package operator

import (
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		harness.Setup{}.Case("operator/config-edit", editConfiguration),
		harness.Setup{}.Case("operator/metrics", metrics),
	}
}
