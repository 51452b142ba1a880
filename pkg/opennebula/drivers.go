package opennebula

import (
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// DriverAdvice explains how to find out why a driver in OwnDrivers can't start.
const DriverAdvice = "in the container, set ONE_MAD_DEBUG=1 in /etc/one/defaultrc and run `systemctl restart opennebula`. " +
	"The driver then writes its error to its log in /var/log/one"

func driverProblems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	for _, svc := range s.Services {
		name := core.ServiceName(svc.Name)
		failed := OwnDrivers.Of(snapshot.Facts.Own[core.NodeName(svc.Holder)].Extra)[name]
		if len(failed) > 0 && svc.State == status.StateRunning {
			list.Add(driverProblem(name, failed))
		}
	}
}

// DriverFault describes the drivers in OwnDrivers. It returns "" for none.
func DriverFault(failed []string) string {
	if len(failed) == 0 {
		return ""
	}
	return driverProblem("", failed).Text()
}

func driverProblem(service core.ServiceName, failed []string) status.Finding {
	return status.Finding{
		Kind: KindDriver, Subject: status.AboutService(service),
		Title: status.Fact("a driver of OpenNebula can't start, so operations that need it are not carried out"),
		Cause: andMore(failed[0], len(failed)),
		Steps: []string{DriverAdvice},
	}
}
