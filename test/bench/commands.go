package bench

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// These time the commands that an operator runs on a healthy cluster, at the usual size of a cloud and at ten times that.
func init() {
	for _, size := range []cloudSize{{hosts: 10, vms: 500}, {hosts: harness.ManyHosts, vms: harness.ManyVMs}} {
		benches = append(benches, benchCase{
			name: fmt.Sprint("commands-", size.vms), unit: "s", nodes: 3, runs: 3, mark: mark{Median: 2, Max: 2}, edit: harness.ProbesByDefault, run: size.timeCommands,
			note: "the slowest command that only reads. The phases have each command. The hosts give no login, and their BMCs do not respond",
		})
	}
}

const benchDocument = "/etc/keepone/bench.toml"

var (
	// readingCommands show what keepone knows.
	readingCommands = []string{
		"vm list", "host list", "status", "what-if --lose n1", "history --all", "history --incidents", "node list", "fence list", "config show",
		"config diff " + benchDocument, "volume snapshot list " + harness.Service, "__complete drain n",
	}
	// testingCommands try something on each machine, and show their progress.
	testingCommands = []string{
		"doctor", "fence check", "opennebula reconcile " + harness.Service, "opennebula setup --check " + harness.Service, "support-bundle /tmp/bundle.tgz",
	}
)

// cloudSize counts the standalone hosts and the VMs. They exist only in OpenNebula's lists and as heartbeats.
type cloudSize struct{ hosts, vms int }

func (size cloudSize) timeCommands(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	n, err := harness.Once(c, func() (*lab.Node, error) { return size.fill(ctx, c) })
	if err != nil {
		return harness.Sample{}, err
	}
	stopGuards, err := c.StartHostGuards(ctx, size.hosts)
	if err != nil {
		return harness.Sample{}, err
	}
	defer stopGuards()
	if err := harness.Await(ctx, harness.FormLimit, "the hosts", func() error { return c.ExpectHostsHeard(ctx, size.hosts) }); err != nil {
		return harness.Sample{}, err
	}
	result := harness.Sample{Phases: map[string]float64{}}
	for _, command := range readingCommands {
		if result.Phases[command], err = timeCommand(ctx, c, n, command); err != nil {
			return result, err
		}
		result.Value = max(result.Value, result.Phases[command])
	}
	for _, command := range testingCommands {
		if result.Phases[command], err = timeCommand(ctx, c, n, command); err != nil {
			return result, err
		}
	}
	if result.Phases["assess"], err = timeAssess(ctx, c); err != nil {
		return result, err
	}
	_, err = n.Exec(ctx, "rm", "/tmp/bundle.tgz")
	return result, err
}

// timeAssess returns the seconds that `keepone assess` takes in the front-end.
func timeAssess(ctx context.Context, c *harness.Cluster) (float64, error) {
	estate, err := cloud.EstateOf(ctx, c)
	if err != nil {
		return 0, err
	}
	holder, err := estate.PrepareAssessment(ctx)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	_, err = estate.Assess(ctx, holder)
	return time.Since(began).Seconds(), err
}

// fill adds the hosts and VMs, and returns a node that is not the holder.
func (size cloudSize) fill(ctx context.Context, c *harness.Cluster) (*lab.Node, error) {
	estate, err := cloud.EstateOf(ctx, c) // its setup would try to log in to the hosts
	if err != nil {
		return nil, err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return nil, err
	}
	n := c.AnyUp(holder)
	if err := harness.Write(n, benchDocument, c.Document+harness.HostSections(size.hosts)); err != nil {
		return nil, err
	}
	if _, err := estate.Oned(ctx, "lab.crowd", size.hosts, size.vms); err != nil {
		return nil, err
	}
	_, err = c.Keepone(ctx, n, "config", "apply", "--yes", benchDocument)
	return n, err
}

// timeCommand returns the seconds that a command takes. It may find problems, which is exit code 1.
func timeCommand(ctx context.Context, c *harness.Cluster, n *lab.Node, command string) (float64, error) {
	began := time.Now()
	out, err := n.Exec(ctx, append([]string{c.Program()}, strings.Fields(command)...)...)
	took := time.Since(began)
	c.Logf("keepone %s took %s, and ended with: %s", command, took, out[max(0, len(out)-400):])
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != 1) {
		return 0, fmt.Errorf("keepone %s: %w: %s", command, err, out)
	}
	return took.Seconds(), nil
}
