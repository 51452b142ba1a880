package observe

import (
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// hostRecord is the newest heartbeat of a host that runs only keepone-guard.
type hostRecord struct {
	heard boottime.Time
	boot  core.BootID
}

// HeardHost takes a verified heartbeat of a host that does not run keeponed. It gets no acknowledgement,
// because such a host has no lease.
func (o *Observer) HeardHost(a guard.Arrival) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.hosts[a.Heartbeat.Node] = hostRecord{heard: a.At, boot: a.Heartbeat.BootID}
}

// hostViews returns the view of each host in the cluster document. As for nodes, a time in which this
// node heard no other node does not count as silence.
func (o *Observer) hostViews(spec core.Spec, now boottime.Time) map[core.NodeName]core.HostView {
	if len(spec.Hosts) == 0 {
		return nil
	}
	all, timing := make(map[core.NodeName]core.HostView, len(spec.Hosts)), spec.Timing.OfHosts()
	for _, host := range spec.Hosts {
		r := o.hosts[host.Name]
		silent := now.Sub(max(r.heard, o.since))
		all[host.Name] = core.HostView{Live: livenessOf(r.heard != 0 && r.heard >= o.since, silent, timing), Silent: silent, BootID: r.boot}
	}
	return all
}
