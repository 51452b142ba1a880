// Package install creates clusters and adds nodes, also with bad input.
package install

import (
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		harness.EmptyLab{NoCeph: true}.Case("bad/void-certificates", voidCertificates),
		harness.Setup{}.Case("bad/image-locked-by-stranger", imageLocked),
		harness.EmptyLab{}.Case("bad/bmc-swapped", bmcSwapped),
		harness.EmptyLab{NoCeph: true}.Case("bad/old-snapshot", oldSnapshot),
		harness.EmptyLab{Nodes: 1}.Case("first-evening/init", firstEvening),
		harness.EmptyLab{NoCeph: true, Prepare: harness.GetSSHServer}.Case("join/ssh", joinOverSSH),
		harness.EmptyLab{Prepare: prepareAnsible}.Case("ansible/install", installWithAnsible),
	}
}
