package opennebula

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// OwnUnmonitored lists the front-ends that do not monitor all of their enabled hosts, as reported by their holders.
const OwnUnmonitored api.Field[map[core.ServiceName]Unmonitored] = "Unmonitored"

func monitoringProblems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	for _, svc := range s.Services {
		name := core.ServiceName(svc.Name)
		if svc.State == status.StateRunning {
			OwnUnmonitored.Of(snapshot.Facts.Own[core.NodeName(svc.Holder)].Extra)[name].addProblem(svc.Name, list)
		}
	}
}

// Unmonitored describes the enabled hosts that OpenNebula does not monitor, although keepone knows no reason for that.
type Unmonitored struct {
	Count     int
	Monitored int      // number of the enabled hosts that it does monitor
	Hosts     []string // names of the first ones
	Reason    string   // of the first one, such as "n2 is in state error"
}

// Headline names the hosts. It stays the same while their states change.
func (u Unmonitored) Headline() string {
	switch {
	case u.Monitored == 0:
		return "OpenNebula monitors none of its enabled hosts"
	case u.Count > len(u.Hosts):
		return fmt.Sprintf("OpenNebula does not monitor %d hosts", u.Count)
	}
	return "OpenNebula does not monitor " + terminal.Names(u.Hosts, "and")
}

// UnmonitoredMeans is the sentence that follows a headline.
const UnmonitoredMeans = "VMs may not start there, and one that stops there is not noticed"

// MonitoringAdvice returns advice on how to find out why OpenNebula does not monitor a host.
func MonitoringAdvice(host string) string {
	return fmt.Sprintf("in the container, `onehost show %s` and /var/log/one/monitor.log show the error. After the repair, `onehost forceupdate %[1]s` restarts the monitoring", host)
}

// Steps returns what to do. There must be a host.
func (u Unmonitored) Steps(service string) []string {
	return []string{fmt.Sprintf("`keepone opennebula setup %s --check` tests each host", service), "Then: " + MonitoringAdvice(u.Hosts[0])}
}

func (u Unmonitored) addProblem(service string, list *status.Problems) {
	if len(u.Hosts) == 0 {
		return
	}
	rank := status.RankAtRisk
	if u.Monitored == 0 {
		rank = status.RankServiceDown
	}
	list.AddAs(rank, status.Finding{
		Kind: KindMonitoring, Subject: status.AboutService(service),
		Title:  status.Fact("%s", u.Headline()),
		Cause:  u.Reason,
		Effect: UnmonitoredMeans,
		Steps:  u.Steps(service),
	})
}
