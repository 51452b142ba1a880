// Package network tests bonds, bridges and VLANs, and installations on them, on virtual machines.
package network

import (
	"context"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	cases := []lab.Case{
		{Name: "vm/bridge", Nodes: 1, NoCeph: true, Machines: true, Takes: machines.AloneTakes, Limit: machines.CaseLimit, Run: bridgesCreated},
		machines.Setup{Group: machines.Another}.Case("vm/own-bmc", ownBMC),
		bareMachines{}.Case("vm/first-evening", func(ctx context.Context, c *harness.Cluster) error { return firstEvening(ctx, c) }),
		machines.Setup{Group: vmBond}.Case("vm/bond-heartbeats", heartbeatsOnBond),
		machines.Setup{Group: vmBond}.Case("vm/bond-lost", bondLost),
		bareMachines{bonds: true}.Case("vm/ovs", switchBridge.run),
		bareMachines{bonds: true}.Case("vm/vlan-bridge", vlanAwareBridge.run),
	}
	for _, u := range []uplink{bondBackup, bondVLAN} { // the VLAN is on a bond with LACP
		cases = append(cases, machines.Setup{Group: vmBond}.Case("vm/bond-"+u.name, func(ctx context.Context, c *harness.Cluster) error { return staysOn(ctx, c, u) }))
	}
	return cases
}
