package cases

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("opennebula/hosts", kind{nodes: 4, edit: byHook}, hostsOfOpenNebula)
}

// byHook leaves the virtual machines of lost hosts to OpenNebula's host hook.
func byHook(c *cluster) {
	withKVMHost(c)
	c.document = strings.Replace(c.document, "\n[[host]]", "\n[service.opennebula]\nrestart_by = \"hook\"\n\n[[host]]", 1)
}

// hostsOfOpenNebula breaks one KVM host after the other, and then the node of the front-end. From the
// beginning, the host without keepone hangs, and its BMC is dead. So the request to fence it is open for
// most of the time.
func hostsOfOpenNebula(ctx context.Context, c *cluster) error {
	o, err := addCloud(ctx, c)
	if err != nil {
		return err
	}
	if err := errors.Join(frontEndSetup(ctx, c), o.connect(ctx)); err != nil {
		return err
	}
	o.outside.BMC().StopAnswering()
	if err := o.outside.Isolate(ctx, lab.AllLinks, lab.BothWays); err != nil {
		return err
	}
	for _, step := range []struct {
		name string
		do   func(context.Context, *cloud) error
	}{
		{"other requests are refused", otherRequestsRefused},
		{"a hundred requests are one order", hundredRequests},
		{"monitoring fails, the host runs", monitoringFails},
		{"drain with guests", drainedWithGuests},
		{"a host dies", hostDies},
		{"the front-end's node dies", holderDies},
		{"the BMC of a host is dead", deadBMC},
		{"reconcile", reconciled},
	} {
		began := time.Now()
		c.Logf("== %s", step.name)
		if err := errors.Join(step.do(ctx, o), o.ranOnce(ctx)); err != nil {
			return fmt.Errorf("%s: %w\n%s", step.name, err, o.log(ctx))
		}
		c.Logf("%.1f s: %s", time.Since(began).Seconds(), step.name)
	}
	return nil
}

// connect installs what OpenNebula needs to have its hosts fenced.
func (o *cloud) connect(ctx context.Context) error {
	out, err := o.keepone(ctx, o.anyUp(), "opennebula", "setup", service)
	if err != nil {
		return err
	}
	_, err = o.keepone(ctx, o.anyUp(), "opennebula", "setup", service, "--check")
	return errors.Join(err, contains("opennebula setup", out, []string{"hook", "script"}))
}

// otherRequestsRefused sends what is no request to fence or read a host, or is not permitted, to the
// container's socket.
func otherRequestsRefused(ctx context.Context, o *cloud) error {
	holder, _, err := o.holder(ctx, o.anyUp())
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
		out, err := o.within(ctx, holder, "/usr/bin/"+lab.FrontendProgram, "say", "/dev/keepone/keepone.sock", line)
		if err := errors.Join(err, contains(line[:min(len(line), 60)], out, []string{want})); err != nil {
			return err
		}
	}
	const outside = "/run/keepone/services/" + service + "/hosts/keepone.sock"
	out, err := holder.Exec(ctx, filepath.Join(o.BinDir, lab.FrontendProgram), "say", outside, `{"action":"list"}`)
	return errors.Join(err, contains("a request from outside of the container", out, []string{"refused"}))
}

// monitoringFails ends what answers OpenNebula's monitoring on a node. OpenNebula has its host hook ask
// for a fence. keepone refuses, and the virtual machines continue.
func monitoringFails(ctx context.Context, o *cloud) error {
	n, err := o.idle(ctx)
	if err != nil {
		return err
	}
	ids, err := o.guestsOn(ctx, n)
	if err != nil {
		return err
	}
	if err := n.Stop(ctx, lab.Hypervisor); err != nil {
		return err
	}
	if err := o.awaitLog(ctx, "keepone receives its heartbeats"); err != nil {
		return err
	}
	if orders := n.BMC().OffOrders(); orders > 0 || !n.IsUp() {
		return fmt.Errorf("%s was powered off", n.Name)
	}
	if err := n.Start(ctx, lab.Hypervisor); err != nil {
		return err
	}
	return errors.Join(o.awaitGuests(ctx, ids, nil), o.awaitMonitored(ctx, n))
}

// awaitMonitored waits until a host has left the state ERROR, which takes longer than its answers.
func (o *cloud) awaitMonitored(ctx context.Context, n *lab.Node) error {
	return await(ctx, restartLimit, "the monitoring of "+n.Name, func() error {
		state := "host " + n.Name + ": "
		if log := o.log(ctx); !strings.HasPrefix(log[strings.LastIndex(log, state)+len(state):], "MONITORED") {
			return errors.New("its state is another one")
		}
		return nil
	})
}

// drainedWithGuests has all virtual machines leave a node.
func drainedWithGuests(ctx context.Context, o *cloud) error {
	n, err := o.idle(ctx)
	if err != nil {
		return err
	}
	ids, err := o.guestsOn(ctx, n)
	if err != nil {
		return err
	}
	if _, err := o.keepone(ctx, n, "drain", n.Name, "--guests", "--yes"); err != nil {
		return err
	}
	if left, err := o.guestsOn(ctx, n); err != nil || len(left) > 0 {
		return errors.Join(err, fmt.Errorf("%s has the virtual machines %v", n.Name, left))
	}
	if _, err := o.keepone(ctx, n, "undrain", n.Name); err != nil {
		return err
	}
	return o.startedOnce(ids, n)
}

// hostDies cuts the power of a node that runs virtual machines, and not the front-end.
func hostDies(ctx context.Context, o *cloud) error {
	n, err := o.idle(ctx)
	if err != nil {
		return err
	}
	return o.lose(ctx, n)
}

// lose cuts the power of a node, and waits until its virtual machines run elsewhere.
func (o *cloud) lose(ctx context.Context, n *lab.Node) error {
	ids, err := o.guestsOn(ctx, n)
	if err != nil {
		return err
	}
	if len(ids) == 0 {
		return fmt.Errorf("%s has no virtual machine", n.Name)
	}
	if err := n.PowerCut(ctx); err != nil {
		return err
	}
	if err := o.awaitGuests(ctx, ids, n); err != nil {
		return err
	}
	return o.startedOnce(ids, n)
}

// hundredRequests has the hanging host fenced by a hundred requests, beside that of the host hook. They
// all follow one request, and one order.
func hundredRequests(ctx context.Context, o *cloud) error {
	holder, _, err := o.holder(ctx, o.anyUp())
	if err != nil {
		return err
	}
	const (
		ask   = `n=0; while [ $n -lt 100 ]; do n=$((n+1)); /usr/local/lib/keepone/keepone-host fence $0 >>/tmp/answers 2>&1 & done`
		begun = "host-fence requested by front-end " + service
	)
	if _, err := o.within(ctx, holder, "/bin/sh", "-c", ask, o.outside.Name); err != nil {
		return err
	}
	if err := await(ctx, restartLimit, "a hundred open requests", func() error {
		out, err := o.within(ctx, holder, "/bin/cat", "/tmp/answers")
		if n := strings.Count(out, begun); n != 100 {
			return errors.Join(err, fmt.Errorf("%d are open: %s", n, out))
		}
		return err
	}); err != nil {
		return err
	}
	return o.onlyOnce(ctx, "request", begun)
}

// onlyOnce checks that the history has one event of a kind with a reason about the host without keepone.
func (o *cloud) onlyOnce(ctx context.Context, kind, reason string) error {
	events, err := o.history(ctx, o.anyUp())
	if err != nil {
		return err
	}
	count := 0
	for _, e := range events {
		if e.Node == kvmHost && e.Kind == kind && strings.HasPrefix(e.Reason, reason) {
			count++
		}
	}
	if count != 1 {
		return fmt.Errorf("the history has %d events %q about %s", count, reason, kvmHost)
	}
	return nil
}

// holderDies cuts the power of the front-end's node while a virtual machine is deployed elsewhere. The
// next front-end runs its host hook for the lost node. It neither continues the deployment nor the hook
// for the hanging host.
func holderDies(ctx context.Context, o *cloud) error {
	for _, n := range o.Nodes() {
		if err := n.PowerOn(ctx); err != nil {
			return err
		}
	}
	if err := errors.Join(o.awaitOnline(ctx, formLimit), o.awaitCandidates(ctx, formLimit)); err != nil {
		return err
	}
	n, err := o.idle(ctx)
	if err != nil {
		return err
	}
	holder, _, err := o.holder(ctx, n)
	if err != nil {
		return err
	}
	if _, err := o.deploy(ctx, strconv.Itoa(n.Index-1), "COPY = 5s"); err != nil {
		return err
	}
	return o.lose(ctx, holder)
}

// deadBMC waits until the request to fence the hanging host has failed. Its virtual machines still run
// there, so they must not start elsewhere.
func deadBMC(ctx context.Context, o *cloud) error {
	if err := await(ctx, noBMCLimit, "the failure of the request to fence "+kvmHost, func() error {
		return o.onlyOnce(ctx, "request", "host-fence failed")
	}); err != nil {
		return err
	}
	ids, err := o.guestsOn(ctx, o.outside)
	if err != nil {
		return err
	}
	if len(ids) != guestsPerHost || !o.outside.IsUp() {
		return fmt.Errorf("%s has the virtual machines %v, and is on: %t", o.outside.Name, ids, o.outside.IsUp())
	}
	return o.onlyOnce(ctx, "fence", "fence requested")
}

// reconciled repairs the BMC, and has keepone repair what is left: the virtual machines of the hanging
// host, and the interrupted deployment.
func reconciled(ctx context.Context, o *cloud) error {
	if err := o.outside.BMC().Heal(ctx); err != nil {
		return err
	}
	left, err := o.guestsOn(ctx, o.outside)
	if err != nil {
		return err
	}
	all, err := o.guests(ctx)
	if err != nil {
		return err
	}
	interrupted := all[len(all)-1]
	if interrupted.LCM != guestProlog {
		return fmt.Errorf("the interrupted deployment is in LCM state %d", interrupted.LCM)
	}
	if _, err := o.keepone(ctx, o.anyUp(), "opennebula", "reconcile", service, "--apply", "--yes"); err != nil {
		return err
	}
	if err := o.awaitGuests(ctx, append(left, interrupted.ID), o.outside); err != nil {
		return err
	}
	return o.startedOnce(left, o.outside)
}

// within runs a command in the front-end's container and returns its output.
func (o *cloud) within(ctx context.Context, holder *lab.Node, argv ...string) (string, error) {
	return holder.Exec(ctx, append([]string{filepath.Join(o.BinDir, "keeponed"), "helper", "exec", "--service", service, "--"}, argv...)...)
}

// idle returns a node that runs keepone, virtual machines, and not the front-end.
func (o *cloud) idle(ctx context.Context) (*lab.Node, error) {
	holder, _, err := o.holder(ctx, o.anyUp())
	if err != nil {
		return nil, err
	}
	for _, n := range o.Nodes() {
		ids, err := o.guestsOn(ctx, n)
		if err != nil {
			return nil, err
		}
		if n != holder && n.IsUp() && len(ids) > 0 {
			return n, nil
		}
	}
	return nil, errors.New("no node runs only virtual machines")
}

// log returns the log of the stand-in front-end.
func (o *cloud) log(ctx context.Context) string {
	holder, _, err := o.holder(ctx, o.anyUp())
	if err != nil {
		return err.Error()
	}
	text, err := holder.Exec(ctx, "cat", "/var/lib/keepone/volumes/"+service+"/rootfs/var/lib/one/oned.log")
	if err != nil {
		return err.Error()
	}
	return text
}

func (o *cloud) awaitLog(ctx context.Context, text string) error {
	return await(ctx, restartLimit, "a hook with "+text, func() error {
		if !strings.Contains(o.log(ctx), text) {
			return errors.New("the log of the front-end lacks it")
		}
		return nil
	})
}
