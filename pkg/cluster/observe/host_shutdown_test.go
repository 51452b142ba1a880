package observe

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

func TestHostAnnouncesItsShutdown(t *testing.T) {
	for name, next := range map[string]struct {
		boot core.BootID
		seq  uint64
		want bool
	}{
		"an older heartbeat is late": {"first", 9, true},
		"the guard has restarted":    {"first", 11, false},
		"the host has booted":        {"second", 1, false},
	} {
		o, _ := listening()
		o.HeardHost(guard.Arrival{At: 1000 * ms, Heartbeat: guard.Heartbeat{Node: "kvm7", BootID: "first", Seq: 10, Flags: guard.HostShuttingDown}})
		beatOfHost(o, 2000*ms, next.boot, next.seq)
		if got := hostAt(o, 120_000*ms).ShuttingDown; got != next.want {
			t.Errorf("%s: shutting down is %t", name, got)
		}
	}
}
