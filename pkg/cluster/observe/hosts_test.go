package observe

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

func beatOfHost(o *Observer, at boottime.Time, boot core.BootID, seq uint64) {
	o.HeardHost(guard.Arrival{At: at, Heartbeat: guard.Heartbeat{Node: "kvm7", BootID: boot, Seq: seq}})
}

func hostAt(o *Observer, at boottime.Time) core.HostView {
	s := state()
	s.Spec.Hosts = []core.HostSpec{{Name: "kvm7"}}
	return o.View(s, at, nil).Hosts["kvm7"]
}

func TestEarlierBootOfAHostIsIgnored(t *testing.T) {
	o, _ := listening()
	beatOfHost(o, 1000*ms, "first", 1)
	beatOfHost(o, 60_000*ms, "second", 1) // and then it hangs
	for range heartbeatsToReturn {
		beatOfHost(o, 120_000*ms, "first", 2)
	}
	if v := hostAt(o, 120_100*ms); v.Live != core.LiveDown || v.BootID != "second" || o.LastHeard("kvm7") != 60_000*ms {
		t.Errorf("a host that has been silent for a minute is %s, with its %s boot", v.Live, v.BootID)
	}
}

// After a restart of keeponed, a replayed heartbeat of an earlier boot looks like a reboot.
func TestReplayDoesNotSilenceAHost(t *testing.T) {
	o, _ := listening()
	beatOfHost(o, 1000*ms, "present", 1)
	beatOfHost(o, 1100*ms, "replayed", 1)
	for i := range heartbeatsToReturn {
		beatOfHost(o, boottime.Time(1500+500*i)*ms, "present", uint64(2+i))
	}
	if v := hostAt(o, 2600*ms); v.Live != core.LiveOnline || v.BootID != "present" {
		t.Errorf("a host that sends heartbeats is %s, with its %s boot", v.Live, v.BootID)
	}
}

func TestLastHeartbeatOutlastsAnOutage(t *testing.T) {
	o, _ := listening()
	if v := hostAt(o, 100*ms); !v.NeverHeard || v.LastHeard != 0 || o.LastHeard("kvm7") != 0 {
		t.Errorf("before the first heartbeat: %+v", v)
	}
	beatOfHost(o, 500*ms, "first", 1)
	beat(o, 500*ms, 0, "b1", 1, 0)
	if v := hostAt(o, 600*ms); v.NeverHeard {
		t.Errorf("after it: %+v", v)
	}
	o.Heard(guard.Arrival{At: 60_000 * ms, Heartbeat: guard.Heartbeat{Node: "c", BootID: "c1"}}, timing) // the network is back
	host, node := hostAt(o, 60_500*ms), b(o, 60_500*ms)
	if !host.NeverHeard || host.LastHeard != time.Minute || node.LastHeard != time.Minute || o.LastHeard("b") != 500*ms {
		t.Errorf("after the outage: %+v, %+v", host, node)
	}
}
