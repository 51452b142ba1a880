package status

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
)

const acceptCertificateStep = "make sure that the device has a new certificate, and that nothing else responds at its address. " +
	"Then compare and accept it: `keepone fence accept-certificate`"

// hasRefusedCertificate reports whether a node has met another certificate at a fence device of a machine.
func (b builder) hasRefusedCertificate(by, machine core.NodeName) bool {
	return slices.ContainsFunc(b.facts.Own[by].ChangedCertificates, func(c api.ChangedCertificate) bool { return slices.Contains(c.Machines, machine) })
}

// bmcRepair returns the step that makes the BMC or a fence device of a machine usable, or "" if the cause is unknown.
func (b builder) bmcRepair(machine core.NodeName) string {
	switch {
	case slices.ContainsFunc(b.state.NodeNames(), func(by core.NodeName) bool { return b.hasRefusedCertificate(by, machine) }):
		return acceptCertificateStep
	case b.anyNodeReports(func(own api.Own) bool { return slices.Contains(own.BMCLoginRefused, machine) }):
		return "set the right password: `keepone secret set " + string(machine) + "`"
	}
	return ""
}
