package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	// vmsPerWait is how many VMs must start within RestartLimit.
	vmsPerWait = 50
)

// These measure what a large cloud costs keeponed.
func init() {
	const firstOrder = "the processor time of the holder's keeponed from a host's power cut to the first order, in a cloud of 5,000 VMs"
	benches = append(benches,
		benchCase{
			name: "scale-lost-50", unit: "s", nodes: 3, mark: mark{Median: 0.8, Max: 1.6}, edit: harness.ProbesByDefault, run: lostOfMany(50).measure, note: firstOrder,
			views: []view{{name: "scale-lost-50-elapsed", phase: "elapsed", mark: mark{Median: 4, Max: 8}}},
		},
		benchCase{
			name: "scale-lost-500", unit: "s", nodes: 3, mark: mark{Median: 8, Max: 16}, edit: harness.ProbesByDefault, run: lostOfMany(500).measure, note: firstOrder,
			views: []view{{name: "scale-lost-500-elapsed", phase: "elapsed", mark: mark{Median: 4, Max: 8}}},
		},
		benchCase{name: "scale-idle-hosts", unit: "% of a core", nodes: 3, mark: mark{Median: 2, Max: 4}, edit: withManyHosts, run: idleWithHosts, note: "keeponed at rest with 100 standalone hosts"},
	)
}

// lostOfMany is the number of VMs that are lost with their host. The other VMs and hosts exist only in OpenNebula's lists.
type lostOfMany int

func (count lostOfMany) measure(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	s, err := cloud.EstateOf(ctx, c)
	if err != nil {
		return harness.Sample{}, err
	}
	if err := s.AwaitBack(ctx, s.Node(1)); err != nil {
		return harness.Sample{}, err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return harness.Sample{}, err
	}
	n, ids, err := s.Victim(ctx, make([]string, count)...)
	if err != nil {
		return harness.Sample{}, err
	}
	if _, err := s.Oned(ctx, "lab.crowd", harness.ManyHosts-len(c.Nodes()), harness.ManyVMs-len(ids), 1); err != nil {
		return harness.Sample{}, err
	}
	result, err := timeFirstOrder(ctx, s, holder, n)
	if err != nil {
		return harness.Sample{}, err
	}
	// Only two hosts have room, so 500 VMs need 17 rounds. With the crowd, each would begin with a hundred logins.
	if _, err := s.Oned(ctx, "lab.crowd", 0, 0); err != nil {
		return harness.Sample{}, err
	}
	for some := range slices.Chunk(ids, vmsPerWait) {
		if _, _, err := s.TimeSecondStarts(ctx, some); err != nil {
			return harness.Sample{}, err
		}
	}
	return result, s.FinishRun(ctx, n, ids, nil)
}

// timeFirstOrder cuts the power of a node, and returns the holder's processor time until the first VM moves. The phase
// "logins" is the time of its child processes until then, which query the hosts.
func timeFirstOrder(ctx context.Context, s *cloud.Estate, holder, lost *lab.Node) (harness.Sample, error) {
	// No process is started for the measurement, because that would take long while VMs start.
	stat, err := holder.LivePath(fmt.Sprintf("/proc/%d/stat", holder.PID(ctx, lab.Daemon)))
	if err != nil {
		return harness.Sample{}, err
	}
	var failed error
	used := func() (own, children time.Duration) {
		text, readErr := os.ReadFile(stat)
		own, children, err := parseCPUTime(string(text))
		failed = errors.Join(failed, readErr, err)
		return own, children
	}
	logPath, err := holder.LivePath("/var/log/keepone/keeponed.log")
	if err != nil {
		return harness.Sample{}, err
	}
	orders := func() int {
		log, _ := os.ReadFile(logPath) // without it no order is seen
		return bytes.Count(log, []byte("command=migrate"))
	}
	earlier := orders()
	before, childrenBefore := used()
	began := time.Now()
	if err := lost.PowerCut(ctx); err != nil {
		return harness.Sample{}, err
	}
	for orders() == earlier {
		if err := harness.Pass(ctx, 10*time.Millisecond); err != nil || time.Since(began) > cloud.RestartLimit {
			return harness.Sample{}, errors.Join(err, errors.New("no virtual machine got an order"))
		}
	}
	elapsed := time.Since(began)
	atFirst, children := used()
	phases := map[string]float64{"elapsed": elapsed.Seconds(), "logins": (children - childrenBefore).Seconds()}
	return harness.Sample{Value: (atFirst - before).Seconds(), Phases: phases}, failed
}

// withManyHosts adds standalone hosts to the cluster document. Their BMCs have loopback addresses of the nodes, where nothing responds.
func withManyHosts(c *harness.Cluster) {
	harness.ProbesByDefault(c)
	c.Document += harness.HostSections(harness.ManyHosts)
}

// idleWithHosts sends the heartbeats of the standalone hosts while it measures keeponed.
func idleWithHosts(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	stopGuards, err := c.StartHostGuards(ctx, harness.ManyHosts)
	if err != nil {
		return harness.Sample{}, err
	}
	defer stopGuards()
	result, err := idle(lab.Daemon, cpuShare)(ctx, c)
	if err != nil {
		return harness.Sample{}, err
	}
	return result, c.ExpectHostsHeard(ctx, harness.ManyHosts)
}
