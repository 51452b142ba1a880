package opennebula

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// byHook leaves the virtual machines of lost hosts to OpenNebula's host hook, and the repairs to an operator.
func byHook(c *harness.Cluster) {
	cloud.WithKVMHost(c)
	c.Document = strings.Replace(c.Document, "\n[[host]]", "\n[service.opennebula]\nrestart_by = \"hook\"\nreconcile = \"report\"\n\n[[host]]", 1)
}

// hostsOfOpenNebula breaks one KVM host after the other, and then the node of the front-end. From the
// beginning, the host without keepone hangs, and its BMC is dead. So the request to fence it is open for
// most of the time.
func hostsOfOpenNebula(ctx context.Context, c *harness.Cluster) error {
	o, err := cloud.AddCloud(ctx, c)
	if err != nil {
		return err
	}
	if err := errors.Join(frontEndSetup(ctx, c), connect(ctx, o)); err != nil {
		return err
	}
	o.Outside.BMC().StopAnswering()
	if err := o.Outside.Isolate(ctx, lab.AllLinks, lab.BothWays); err != nil {
		return err
	}
	for _, step := range []struct {
		name string
		do   func(context.Context, *cloud.Cloud) error
	}{
		{"other requests are refused", otherRequestsRefused},
		{"a hundred requests are one order", hundredRequests},
		{"monitoring fails, the host runs", monitoringFails},
		{"drain with guests", drainedWithVMs},
		{"a host dies", hostDies},
		{"the front-end's node dies", holderDies},
		{"the BMC of a host is dead", deadBMC},
		{"reconcile", reconciled},
	} {
		began := time.Now()
		c.Logf("== %s", step.name)
		if err := errors.Join(step.do(ctx, o), o.RanOnce(ctx)); err != nil {
			return fmt.Errorf("%s: %w\n%s", step.name, err, o.Log(ctx))
		}
		c.Logf("%.1f s: %s", time.Since(began).Seconds(), step.name)
	}
	return nil
}

// connect installs what OpenNebula needs to have its hosts fenced.
func connect(ctx context.Context, o *cloud.Cloud) error {
	out, err := o.Keepone(ctx, o.AnyUp(), "opennebula", "setup", harness.Service)
	if err != nil {
		return err
	}
	_, err = o.Keepone(ctx, o.AnyUp(), "opennebula", "setup", harness.Service, "--check")
	return errors.Join(err, harness.Contains("opennebula setup", out, []string{"hook", "script"}))
}

// otherRequestsRefused sends what is no request to fence or read a host, or is not permitted, to the
// container's socket.
func otherRequestsRefused(ctx context.Context, o *cloud.Cloud) error {
	holder, _, err := o.Holder(ctx, o.AnyUp())
	if err != nil {
		return err
	}
	for line, want := range map[string]string{
		"status":                                                        "the request is not JSON",
		`{"action":"drain","host":"n1"}`:                                "only fence, state and list are possible",
		`{"action":"fence","host":"n1; reboot"}`:                        "no valid host name",
		`{"action":"fence","host":"stranger"}`:                          "does not know the host",
		`{"action":"fence","host":"` + holder.Name + `"}`:               "runs the front-end that requested the fence",
		`{"action":"fence","host":"` + strings.Repeat("n", 5000) + `"}`: "one line of at most",
	} {
		out, err := within(ctx, o, holder, "/usr/bin/"+lab.FrontendProgram, "say", "/dev/keepone/keepone.sock", line)
		if err := errors.Join(err, harness.Contains(line[:min(len(line), 60)], out, []string{want})); err != nil {
			return err
		}
	}
	const outside = "/run/keepone/services/" + harness.Service + "/hosts/keepone.sock"
	out, err := holder.Exec(ctx, filepath.Join(o.BinDir, lab.FrontendProgram), "say", outside, `{"action":"list"}`)
	return errors.Join(err, harness.Contains("a request from outside of the container", out, []string{"refused"}))
}

// monitoringFails ends what answers OpenNebula's monitoring on a node. OpenNebula has its host hook ask
// for a fence. keepone refuses, and the virtual machines continue.
func monitoringFails(ctx context.Context, o *cloud.Cloud) error {
	n, err := idle(ctx, o)
	if err != nil {
		return err
	}
	ids, err := o.VMsOn(ctx, n)
	if err != nil {
		return err
	}
	if err := n.Stop(ctx, lab.Hypervisor); err != nil {
		return err
	}
	if err := o.AwaitLog(ctx, "keepone receives its heartbeats"); err != nil {
		return err
	}
	if orders := n.BMC().OffOrders(); orders > 0 || !n.IsUp() {
		return fmt.Errorf("%s was powered off", n.Name)
	}
	if err := n.Start(ctx, lab.Hypervisor); err != nil {
		return err
	}
	return errors.Join(o.AwaitVMs(ctx, ids, nil), awaitMonitored(ctx, o, n))
}

// awaitMonitored waits until a host has left the state ERROR, which takes longer than its answers.
func awaitMonitored(ctx context.Context, o *cloud.Cloud, n *lab.Node) error {
	return harness.Await(ctx, cloud.RestartLimit, "the monitoring of "+n.Name, func() error {
		state := "host " + n.Name + ": "
		if log := o.Log(ctx); !strings.HasPrefix(log[strings.LastIndex(log, state)+len(state):], "MONITORED") {
			return errors.New("its state is another one")
		}
		return nil
	})
}

// drainedWithVMs has all virtual machines leave a node.
func drainedWithVMs(ctx context.Context, o *cloud.Cloud) error {
	n, err := idle(ctx, o)
	if err != nil {
		return err
	}
	ids, err := o.VMsOn(ctx, n)
	if err != nil {
		return err
	}
	if _, err := o.Keepone(ctx, n, "drain", n.Name, "--guests", "--yes"); err != nil {
		return err
	}
	if left, err := o.VMsOn(ctx, n); err != nil || len(left) > 0 {
		return errors.Join(err, fmt.Errorf("%s has the virtual machines %v", n.Name, left))
	}
	if _, err := o.Keepone(ctx, n, "undrain", n.Name); err != nil {
		return err
	}
	return o.StartedOnce(ids, n)
}

// hostDies cuts the power of a node that runs virtual machines, and not the front-end.
func hostDies(ctx context.Context, o *cloud.Cloud) error {
	n, err := idle(ctx, o)
	if err != nil {
		return err
	}
	return lose(ctx, o, n)
}

// lose cuts the power of a node, and waits until its virtual machines run elsewhere.
func lose(ctx context.Context, o *cloud.Cloud, n *lab.Node) error {
	ids, err := o.VMsOn(ctx, n)
	if err != nil {
		return err
	}
	if len(ids) == 0 {
		return fmt.Errorf("%s has no virtual machine", n.Name)
	}
	if err := n.PowerCut(ctx); err != nil {
		return err
	}
	if err := o.AwaitVMs(ctx, ids, n); err != nil {
		return err
	}
	return o.StartedOnce(ids, n)
}

// hundredRequests has the hanging host fenced by a hundred requests, beside that of the host hook. They
// all follow one request, and one order.
func hundredRequests(ctx context.Context, o *cloud.Cloud) error {
	holder, _, err := o.Holder(ctx, o.AnyUp())
	if err != nil {
		return err
	}
	const (
		ask   = `n=0; while [ $n -lt 100 ]; do n=$((n+1)); /usr/local/lib/keepone/keepone-host fence $0 >>/tmp/answers 2>&1 & done`
		begun = "host-fence requested by front-end " + harness.Service
	)
	if _, err := within(ctx, o, holder, "/bin/sh", "-c", ask, o.Outside.Name); err != nil {
		return err
	}
	if err := harness.Await(ctx, cloud.RestartLimit, "a hundred open requests", func() error {
		out, err := within(ctx, o, holder, "/bin/cat", "/tmp/answers")
		if n := strings.Count(out, begun); n != 100 {
			return errors.Join(err, fmt.Errorf("%d are open: %s", n, out))
		}
		return err
	}); err != nil {
		return err
	}
	return onlyOnce(ctx, o, "request", begun)
}

// onlyOnce checks that the history has one event of a kind with a reason about the host without keepone.
func onlyOnce(ctx context.Context, o *cloud.Cloud, kind, reason string) error {
	events, err := o.History(ctx, o.AnyUp())
	if err != nil {
		return err
	}
	count := 0
	for _, e := range events {
		if e.Node == cloud.KvmHost && e.Kind == kind && strings.HasPrefix(e.Reason, reason) {
			count++
		}
	}
	if count != 1 {
		return fmt.Errorf("the history has %d events %q about %s", count, reason, cloud.KvmHost)
	}
	return nil
}

// holderDies cuts the power of the front-end's node while a virtual machine is deployed elsewhere. The
// next front-end runs its host hook for the lost node. It neither continues the deployment nor the hook
// for the hanging host.
func holderDies(ctx context.Context, o *cloud.Cloud) error {
	for _, n := range o.Nodes() {
		if err := n.PowerOn(ctx); err != nil {
			return err
		}
	}
	if err := errors.Join(o.AwaitOnline(ctx, harness.FormLimit), o.AwaitCandidates(ctx, harness.FormLimit)); err != nil {
		return err
	}
	n, err := idle(ctx, o)
	if err != nil {
		return err
	}
	holder, _, err := o.Holder(ctx, n)
	if err != nil {
		return err
	}
	if _, err := beginDeployment(ctx, o, n); err != nil {
		return err
	}
	return lose(ctx, o, holder)
}

// beginDeployment returns the ID of a new virtual machine whose disks are being copied to a host. It returns after
// a second, because OpenNebula records whole seconds, and keepone leaves an operation from the second of a failover
// to the operator.
func beginDeployment(ctx context.Context, o *cloud.Cloud, host *lab.Node) (int, error) {
	id, err := o.Deploy(ctx, strconv.Itoa(host.Index-1), "COPY = 5s")
	if err != nil {
		return 0, err
	}
	return id, harness.Pass(ctx, time.Second)
}

// deadBMC waits until the request to fence the hanging host has failed. Its virtual machines still run
// there, so they must not start elsewhere.
func deadBMC(ctx context.Context, o *cloud.Cloud) error {
	if err := harness.Await(ctx, cloud.NoBMCLimit, "the failure of the request to fence "+cloud.KvmHost, func() error {
		return onlyOnce(ctx, o, "request", "host-fence failed")
	}); err != nil {
		return err
	}
	ids, err := o.VMsOn(ctx, o.Outside)
	if err != nil {
		return err
	}
	if len(ids) != cloud.VMsPerHost || !o.Outside.IsUp() {
		return fmt.Errorf("%s has the virtual machines %v, and is on: %t", o.Outside.Name, ids, o.Outside.IsUp())
	}
	return onlyOnce(ctx, o, "fence", "fence requested")
}

// reconciled repairs the BMC, and has keepone repair what is left: the virtual machines of the hanging
// host, and the interrupted deployment.
func reconciled(ctx context.Context, o *cloud.Cloud) error {
	if err := o.Outside.BMC().Heal(ctx); err != nil {
		return err
	}
	left, err := o.VMsOn(ctx, o.Outside)
	if err != nil {
		return err
	}
	all, err := o.VMs(ctx)
	if err != nil {
		return err
	}
	interrupted := all[len(all)-1]
	if interrupted.LCM != cloud.VMProlog {
		return fmt.Errorf("the interrupted deployment is in LCM state %d", interrupted.LCM)
	}
	if _, err := o.Keepone(ctx, o.AnyUp(), "opennebula", "reconcile", harness.Service, "--apply", "--yes"); err != nil {
		return err
	}
	if err := o.AwaitVMs(ctx, append(left, interrupted.ID), o.Outside); err != nil {
		return err
	}
	return o.StartedOnce(left, o.Outside)
}

// within runs a command in the front-end's container and returns its output.
func within(ctx context.Context, o *cloud.Cloud, holder *lab.Node, argv ...string) (string, error) {
	return holder.Exec(ctx, append([]string{filepath.Join(o.BinDir, "keeponed"), "helper", "exec", "--service", harness.Service, "--"}, argv...)...)
}

// idle returns a node that runs keepone, virtual machines, and not the front-end.
func idle(ctx context.Context, o *cloud.Cloud) (*lab.Node, error) {
	holder, _, err := o.Holder(ctx, o.AnyUp())
	if err != nil {
		return nil, err
	}
	for _, n := range o.Nodes() {
		ids, err := o.VMsOn(ctx, n)
		if err != nil {
			return nil, err
		}
		if n != holder && n.IsUp() && len(ids) > 0 {
			return n, nil
		}
	}
	return nil, errors.New("no node runs only virtual machines")
}
