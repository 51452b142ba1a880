package guard

import (
	"testing"
	"time"
)

// offerMaintenance sends a heartbeat, and acknowledges it with an hour of maintenance mode.
func offerMaintenance(g *Guard) {
	h := g.NextHeartbeat(testTime)
	g.Acknowledge(Ack{Cluster: h.Cluster, BootID: h.BootID, Seq: h.Seq, Sent: h.Sent, Term: 1, Lease: defaultLease, Maintenance: time.Hour})
}

func TestMaintenanceRevivesNoExpiredLease(t *testing.T) {
	for name, c := range map[string]struct {
		state        ServiceState
		left         time.Duration // of the lease
		wantAccepted bool
	}{
		"the lease is valid":             {ServiceRunning, time.Millisecond, true},
		"the lease has just expired":     {ServiceRunning, 0, false},
		"the service can't be contained": {ServiceStuck, -time.Minute, false},
		"the service is contained":       {ServiceContained, -time.Minute, true},
	} {
		t.Run(name, func(t *testing.T) {
			g := guardWithWatchdog(t, &fakeWatchdog{})
			addService(g, c.state)
			g.leases.until[GrantID{"one", 1}] = testTime.Add(c.left)
			offerMaintenance(g)
			isAccepted := g.NextHeartbeat(testTime).Flags&MaintenanceAccepted != 0
			if isAccepted != c.wantAccepted {
				t.Errorf("maintenance mode is accepted: %t", isAccepted)
			}
			if resets := g.services.overdue(testTime.Add(time.Minute)); resets == c.wantAccepted {
				t.Errorf("the watchdog resets the node: %t", resets)
			}
		})
	}
}

// In maintenance mode a lease may expire, for example while the cluster has no quorum.
func TestMaintenanceIsExtendedWithoutALease(t *testing.T) {
	g := guardWithWatchdog(t, &fakeWatchdog{})
	addService(g, ServiceRunning)
	g.leases.until[GrantID{"one", 1}] = testTime.Add(-time.Minute)
	g.leases.maintenance = testTime.Add(time.Second)
	offerMaintenance(g)
	if !g.leases.InMaintenance(testTime.Add(time.Minute)) {
		t.Error("maintenance mode was not extended")
	}
}
