package protection

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/trial"
)

// ForTrials returns the hosts and the VMs for which trials are needed.
func (in Inspected) ForTrials(f Forecast) trial.Cloud {
	var cloud trial.Cloud
	clusters := map[int]int{}
	for _, h := range f.Hosts {
		clusters[h.ID] = h.Cluster
		tried := trial.Host{ID: h.ID, Name: h.Name, Cluster: h.Cluster, Stamp: in.Stamps[h.ID]}
		tried.IsOutOfUse = h.State != oned.HostMonitored
		cloud.Hosts = append(cloud.Hosts, tried)
	}
	for _, vm := range f.VMs {
		subject := trial.Subject{ID: vm.ID, Cluster: clusters[vm.HostID], Targets: []string{vm.IfPoweredOff.Target, vm.IfCutOff.Target}}
		if found := in.VMs[vm.ID]; found.StandIn.Kind != "" {
			subject.StandIn = &found.StandIn
		}
		cloud.VMs = append(cloud.VMs, subject)
	}
	return cloud
}

// doubtsAboutTrials returns a reason unless the VM's trial has passed on each host that it would get.
func (in *Input) doubtsAboutTrials(vm VM) []opennebula.Reason {
	if in.Unmanaged != nil && !in.Unmanaged.HasTried {
		return nil
	}
	for _, o := range []Outcome{vm.IfPoweredOff, vm.IfCutOff} {
		switch {
		case o.Target == "", o.Trial.Outcome == libvirt.TrialPassed:
		case o.Trial.Outcome == libvirt.TrialInconclusive:
			return because(opennebula.ReasonNotTried, fmt.Sprintf("keepone can't prepare a trial start on %s: %s", o.Target, o.Trial.Text), in.adviceOnHosts())
		case !o.HasTrials && in.hasTooManyKinds:
			text := fmt.Sprintf("the cloud has more kinds of VMs than keepone can try, which is %d at most", trial.MaxKinds)
			return because(opennebula.ReasonNotTried, text, "")
		default:
			return because(opennebula.ReasonNotTried, "keepone has not finished a trial start on "+o.Target+" yet", "wait a few seconds. No trial runs during a failure")
		}
	}
	return nil
}
