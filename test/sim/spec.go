package sim

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// policies are the fencing policies of the simulator's clusters.
var policies = map[string]core.Policy{
	"default":  {Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}},
	"bmc-only": {Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff}},
	"storage":  {Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofStorage}},
	"strict":   {Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofWatchdog}},
	"both":     {Require: core.RequireAll, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}},
	"careful":  {Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff}, FenceableOnly: true},
}

const stopLimit = 10 * time.Second

// makeSpec returns the cluster document of a shape, with the timing that a new cluster has.
func makeSpec(shape Shape) core.Spec {
	spec := core.Spec{
		Cluster: "sim", Manager: shape.Manager, Fencing: policies[shape.Policy],
		ClientScope:      shape.Manager == core.ManagerPacemaker && shape.Seed%6 == 2,
		PowerOffsPerHour: shape.PowerOffs, PowerOn: shape.PowerOn,
		Timing: core.Timing{
			Heartbeat: heartbeatEvery, Suspect: time.Second, Lease: 3 * time.Second, LeaseMargin: 300 * time.Millisecond,
			Down: 3 * time.Second, RaftElection: election, OffReadings: 200 * time.Millisecond,
		},
	}
	if shape.Seed > 0 {
		spec.PowerOffsPerHour = 100 // a seed has more faults in minutes than a cluster in years, and no operator
	}
	for i := range shape.Nodes {
		spec.Nodes = append(spec.Nodes, core.NodeSpec{
			Name: core.NodeName(fmt.Sprintf("n%d", i+1)), Links: []netip.Addr{linkAddr(i, 0), linkAddr(i, 1)},
			BMC: deviceSpec(shape, i, fmt.Sprintf("bmc%d", i+1)), Witness: shape.Witness && i == shape.Nodes-1,
			WakeOnLAN: wakeAddress(shape, i),
		})
	}
	if spec.Hosts = hostSpecs(shape); shape.Plans {
		spec.Power = powerSpec(spec.Nodes, shape)
	}
	for i := range shape.listed() {
		spec.Services = append(spec.Services, makeService(shape, i))
	}
	return spec
}

func makeService(shape Shape, i int) core.ServiceSpec {
	s := core.ServiceSpec{
		Name: service(i), Volume: core.VolumeSpec{Pool: "rbd", Image: string(service(i))}, Network: serviceNetworkSpec(i),
		Restart:    core.RestartSpec{Failures: 3, Window: 5 * time.Minute, Backoff: 2 * time.Second, MaxBackoff: 30 * time.Second},
		StartLimit: 20 * time.Second, StopLimit: stopLimit,
		Probes: []core.ProbeSpec{{Kind: "tcp", Interval: 2 * time.Second, Timeout: time.Second, Failures: 3}},
	}
	s.Guests.After = time.Duration(shape.GuestsAfter) * time.Second
	s.Backup.Declined = shape.level() >= core.LevelSafeDefaults // the simulator makes none
	if shape.Share {
		s.Shares = []core.ShareSpec{theShare}
	}
	if shape.LUN {
		s.Volume = lunOf(s.Name)
	}
	if i == 0 && shape.Hosts+shape.Guests > 0 {
		s.Probes = []core.ProbeSpec{frontEndLogin()}
		s.Guests.NoStorageFence = shape.NoStorageFence
	}
	for _, n := range strings.Fields(shape.Prefer[i]) {
		s.Prefer = append(s.Prefer, core.NodeName(n))
	}
	return s
}

// linkAddr is a node's address on a link; its storage clients come from the first.
func linkAddr(node, link int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(link), 0, byte(node + 1)})
}

// strangerAddr is a storage client outside the cluster.
const strangerAddr = "192.0.2.7:0/1"
