package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	trialHosts      = 10
	trialVMsPerHost = 50
)

// This measures the trial starts with the real libvirt. The VMs themselves are plain processes.
func init() {
	benches = append(benches, benchCase{
		name: "guests-trials", unit: "s", nodes: trialHosts, runs: 1, mark: mark{Median: 120, Max: 120}, edit: harness.ProbesByDefault, run: firstVerdict,
		note:    "from a new holder without any trial until 500 VMs of ten kinds on ten hosts are protected",
		prepare: lab.PrepareVMs,
	})
}

func kindsOfVMs() []string {
	var domains []string
	for _, card := range []string{"virtio", "e1000"} {
		for _, device := range []string{"<input type='tablet' bus='virtio'/>", "<video/>", "<panic model='isa'/>", "<watchdog model='i6300esb'/>", "<serial type='pty'/>"} {
			domains = append(domains, cloud.DomainParts{Devices: device + "<interface type='user'><model type='" + card + "'/></interface>"}.XML())
		}
	}
	return domains
}

// firstVerdict has the phase "daily": the percentage of one core that each host needs if it repeats its trials once a day. That is
// an upper bound, because it counts all that the machine does until every trial has run.
func firstVerdict(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	s, err := harness.Once(c, func() (*cloud.Estate, error) { return addKindsOfVMs(ctx, c) })
	if err != nil {
		return harness.Sample{}, err
	}
	kinds := len(kindsOfVMs())
	countTrials := `echo $(cat /var/log/libvirt/qemu/*-keepone-trial.log 2>/dev/null | grep -c 'starting up')`
	err = harness.Each(c.Nodes(), func(n *lab.Node) error {
		_, err := harness.Sh(ctx, n, "rm -f /var/log/libvirt/qemu/*-keepone-trial.log; touch /etc/libvirt/qemu.conf") // that voids the results
		return err
	})
	if _, notMoved := c.Keepone(ctx, c.AnyUp(), "switchover", harness.Service, "--yes"); err != nil || notMoved != nil {
		return harness.Sample{}, errors.Join(err, notMoved)
	}
	began := time.Now()
	busyBefore, err := busyTime()
	if err := errors.Join(err, awaitAllProtected(ctx, s)); err != nil {
		return harness.Sample{}, err
	}
	took := time.Since(began)
	err = harness.Each(c.Nodes(), func(n *lab.Node) error {
		return harness.Await(ctx, 5*time.Minute, "all trials on "+n.Name, func() error {
			_, err := harness.Sh(ctx, n, fmt.Sprintf("sleep 1; [ $(%s) -ge %d ]", countTrials, kinds))
			return err
		})
	})
	busyAfter, unread := busyTime()
	daily := 100 * (busyAfter - busyBefore).Hours() / trialHosts / 24
	return harness.Sample{Value: took.Seconds(), Phases: map[string]float64{"all": time.Since(began).Seconds(), "daily": daily}}, errors.Join(err, unread)
}

func addKindsOfVMs(ctx context.Context, c *harness.Cluster) (*cloud.Estate, error) {
	if err := errors.Join(c.AddVMPool(ctx), c.UseRealTrials(ctx)); err != nil {
		return nil, err
	}
	s, err := cloud.AddEstate(ctx, c, false, "kvm")
	if err != nil {
		return nil, err
	}
	for _, n := range c.Nodes() {
		if _, err := s.CreateDomains(ctx, n, slices.Repeat(kindsOfVMs(), trialVMsPerHost/len(kindsOfVMs()))...); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func awaitAllProtected(ctx context.Context, s *cloud.Estate) error {
	return harness.Await(ctx, 10*time.Minute, "the protection of all VMs", func() error {
		var list opennebula.VMList
		out, _ := s.AnyUp().Exec(ctx, s.Program(), "vm", "list", "--wait", "-o", "json") // with a problem the exit code is 1
		err := json.Unmarshal([]byte(out), &list)
		lacking := slices.DeleteFunc(slices.Clone(list.VMs), func(vm opennebula.VMProtection) bool { return !vm.Protection.IsLacking() })
		if len(lacking) > 0 || len(list.VMs) < len(s.All) {
			return errors.Join(err, harness.Pass(ctx, 2*time.Second), fmt.Errorf("%d of %d VMs lack it: %+v", len(lacking), len(list.VMs), lacking[:min(len(lacking), 1)]))
		}
		return err
	})
}

// busyTime returns the processor time that this machine has used since its boot.
func busyTime() (time.Duration, error) {
	const tick = 10 * time.Millisecond
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	var user, nice, system time.Duration
	_, err = fmt.Sscanf(string(text), "cpu %d %d %d", &user, &nice, &system)
	return (user + nice + system) * tick, err
}
