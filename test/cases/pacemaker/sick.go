package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// quickMonitors has the monitors with higher depths run every other second.
func quickMonitors(cib string) string {
	return strings.NewReplacer(
		`id="container-one-monitor-20" name="monitor" interval="30s"`, `id="container-one-monitor-20" name="monitor" interval="2s"`,
		`id="rbd-one-monitor-promoted" name="monitor" interval="10s"`, `id="rbd-one-monitor-promoted" name="monitor" interval="2s"`,
	).Replace(cib)
}

// quickStop is for a container that can't shut down.
func quickStop(c *harness.Cluster) {
	c.Document = strings.Replace(c.Document, `stop_limit = "10s"`, `stop_limit = "1s"`, 1)
}

// frontEndDead: the front-end hangs in a running container. Only its own probe shows that, and
// Pacemaker's monitor runs it.
func frontEndDead(ctx context.Context, m *pcmk.Managed) error {
	return recovers(ctx, m, func(_ context.Context, s harness.Stand, _ *lab.Client) error {
		return s.Node.SignalProgram(lab.FrontendProgram, syscall.SIGSTOP)
	}, func(before, after harness.Stand) error {
		if after.Init == before.Init && after.Node == before.Node {
			return fmt.Errorf("the container is still the one whose front-end hangs: %s", after)
		}
		return nil
	})
}

// blocklisted: an operator blocklists the volume's client for an hour below a running container.
// That is too short for a safe start of the next one. With the right key the node extends the entry
// itself, and the service returns with another client.
func blocklisted(ctx context.Context, m *pcmk.Managed) error {
	repair := `profile rbd, allow command "osd blocklist" with blocklistop=rm`
	if err := m.SetCaps(ctx, lab.CephUser, "mon", repair, "osd", "profile rbd"); err != nil {
		return err
	}
	return recovers(ctx, m, func(ctx context.Context, s harness.Stand, client *lab.Client) error {
		client.CutOff()
		_, err := m.Ceph(ctx, "osd", "blocklist", "add", s.Client)
		return err
	}, func(before, after harness.Stand) error {
		if after.Client == before.Client || after.Epoch <= before.Epoch {
			return fmt.Errorf("it stood at %s and now at %s: expected another client and epoch", before, after)
		}
		return nil
	})
}

// recovers injects a fault that Pacemaker's monitor has to find, and expects a new start of the
// service with all records.
func recovers(ctx context.Context, m *pcmk.Managed, bad func(context.Context, harness.Stand, *lab.Client) error, changed func(before, after harness.Stand) error) error {
	before, err := m.Stand(ctx)
	if err != nil {
		return err
	}
	client, written, err := m.Writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	began := time.Now()
	if err := bad(ctx, before, client); err != nil {
		return err
	}
	if err := harness.Await(ctx, pcmk.Bound, "a new start of the service", func() error {
		after, err := m.StandNow(ctx)
		if err != nil {
			return err
		}
		return changed(before, after)
	}); err != nil {
		return err
	}
	m.Logf("restarted after %s", time.Since(began))
	return errors.Join(m.AwaitManaged(ctx, pcmk.Bound), written(), pcmk.NothingShot(m.Cluster))
}

// quickFailures moves the service after two failed starts, and forgets failures after a few
// seconds.
func quickFailures(cib string) string {
	return strings.NewReplacer(
		`name="migration-threshold" value="3"`, `name="migration-threshold" value="1"`, `name="attempts" value="3"`, `name="attempts" value="2"`,
	).Replace(cib)
}

// failedStart: the container's configuration needs something that no node has, so every start
// fails. Each node is tried twice. When all have failed, keepone has Pacemaker try again, long before
// the failures would expire.
func failedStart(ctx context.Context, m *pcmk.Managed) error {
	const wanted = "/var/lib/keepone/wanted"
	before, err := m.Stand(ctx)
	if err != nil {
		return err
	}
	client, written, err := m.Writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	more := "lxc.mount.entry = " + wanted + " mnt none bind,create=dir 0 0"
	script := fmt.Sprintf("echo '%s' >>/var/lib/keepone/volumes/%s/config && kill -9 %d", more, harness.Service, before.Init)
	if err := m.CRM(ctx, before.Node, "sh", "-c", script); err != nil {
		return err
	}
	// The first holder may be the last one of the second round, in which each node waits for up to max_backoff.
	const allBackoffs = 3 * 30 * time.Second
	if err := harness.Await(ctx, pcmk.Bound+allBackoffs, "two failed starts on each node", func() error {
		events, err := m.History(ctx, m.AnyUp())
		if err != nil {
			return err
		}
		failed, twice := map[string]int{}, 0
		for _, e := range events {
			if e.Kind == "failed" && e.Service == harness.Service && strings.Contains(e.Reason, "wanted") {
				failed[e.Node]++
				if failed[e.Node] == 2 {
					twice++
				}
			}
		}
		if twice < len(m.Nodes()) {
			return fmt.Errorf("only so often on each: %v", failed)
		}
		return nil
	}); err != nil {
		return err
	}
	for _, n := range m.Nodes() {
		if err := m.CRM(ctx, n, "mkdir", wanted); err != nil {
			return err
		}
	}
	if err := errors.Join(m.AwaitManaged(ctx, pcmk.Bound), written()); err != nil {
		return err
	}
	_, err = m.Stand(ctx)
	return errors.Join(err, pcmk.NothingShot(m.Cluster))
}

// raftAwayAtStart: Pacemaker starts the service while no keeponed reaches another. The start waits,
// and succeeds when they are connected again.
func raftAwayAtStart(ctx context.Context, m *pcmk.Managed) error {
	before, err := m.Stand(ctx)
	if err != nil {
		return err
	}
	top := m.Resources()[len(m.Resources())-1] // of the promotable style the group: its volume stays
	target := func(role string) error {
		return m.CRM(ctx, m.Node(1), "crm_resource", "--resource", top, "--meta", "--set-parameter", "target-role", "--parameter-value", role)
	}
	if err := errors.Join(target("Stopped"), m.CRM(ctx, m.Node(1), "crm_resource", "--wait", "--timeout", "30s")); err != nil {
		return err
	}
	if _, err := lab.AskVersion(ctx, m.Address, harness.Session); err == nil {
		return errors.New("the front-end answers, though its resource is disabled")
	}
	var errs []error
	for _, n := range m.Nodes() {
		errs = append(errs, n.BlockTraffic(ctx, lab.RaftTraffic))
	}
	if err := errors.Join(append(errs, target("Started"), harness.Pass(ctx, 7*time.Second))...); err != nil {
		return err
	}
	if at := inits(m); len(at) > 0 {
		return fmt.Errorf("a container was started on %v without a leader", at)
	}
	for _, n := range m.Nodes() {
		errs = append(errs, n.Heal(ctx))
	}
	if err := errors.Join(append(errs, m.AwaitManaged(ctx, pcmk.Bound))...); err != nil {
		return err
	}
	status, err := m.Node(1).Exec(ctx, "cibadmin", "--query", "--scope", "status")
	if err == nil && strings.Contains(status, `name="fail-count-`+m.Resource()) {
		err = errors.New("the start failed before it succeeded")
	}
	after, standErr := m.Stand(ctx)
	if after.Node != nil && after.Init == before.Init {
		err = errors.Join(err, fmt.Errorf("it was never stopped: %s", after))
	}
	if err := errors.Join(err, standErr); err != nil {
		return err
	}
	return errors.Join(runsOut(ctx, m), pcmk.NothingShot(m.Cluster))
}

// runsOut: the same for longer than the timeout of a start or a promotion. It fails before
// Pacemaker kills it, so crm_mon shows the reason, and it is tried again when keeponed has a
// leader.
func runsOut(ctx context.Context, m *pcmk.Managed) error {
	id, top, op, off := m.Resource(), m.Resource(), "start", "Stopped"
	if m.Style == pcmk.StylePromotable {
		id, top, op, off = "rbd-"+harness.Service, "rbd-"+harness.Service+"-clone", "promote", "Unpromoted"
	}
	target := func(role string) error {
		return m.CRM(ctx, m.Node(1), "crm_resource", "--resource", top, "--meta", "--set-parameter", "target-role", "--parameter-value", role)
	}
	if err := errors.Join(
		m.Pcs(ctx, "resource", "update", id, "op", op, "timeout=8s"), target(off),
		m.CRM(ctx, m.Node(1), "crm_resource", "--wait", "--timeout", "30s"),
	); err != nil {
		return err
	}
	var errs []error
	for _, n := range m.Nodes() {
		errs = append(errs, n.BlockTraffic(ctx, lab.RaftTraffic))
	}
	errs = append(errs, target("Started"), harness.Await(ctx, pcmk.Bound, "the reason in crm_mon", func() error {
		out, err := m.Node(1).Exec(ctx, "crm_mon", "-1")
		if err != nil {
			return err
		}
		return harness.Contains("crm_mon", out, []string{id + " " + op + " on ", harness.Service + " was not started in time; last progress: "})
	}))
	for _, n := range m.Nodes() {
		errs = append(errs, n.Heal(ctx))
	}
	return errors.Join(append(errs, m.AwaitManaged(ctx, pcmk.Bound))...)
}

// leaseEnded: no keeponed and no guard reaches another, while Pacemaker and corosync work. The
// holder pauses the service when its lease ends. Pacemaker's monitors leave it alone, so that it
// continues with the connections.
func leaseEnded(ctx context.Context, m *pcmk.Managed) error {
	o, err := m.Observe(ctx)
	if err != nil {
		return err
	}
	defer o.Client.Stop()
	holder := o.Before.Node
	block := func(n *lab.Node) error {
		return errors.Join(n.BlockTraffic(ctx, lab.HeartbeatTraffic), n.BlockTraffic(ctx, lab.RaftTraffic))
	}
	return harness.InTurn(
		func() error { return harness.AwaitMark(ctx, holder, "pausable") },
		func() error { return harness.Each(m.Nodes(), block) },
		func() error {
			return errors.Join(harness.AwaitMark(ctx, holder, "paused"), harness.Pass(ctx, harness.Away))
		},
		func() error { return harness.Each(m.Nodes(), func(n *lab.Node) error { return n.Heal(ctx) }) },
		o.Written,
		func() error {
			return errors.Join(m.AwaitManaged(ctx, pcmk.Bound), m.Told(ctx, "outage", "paused for"))
		},
		func() error { return errors.Join(harness.SameInit(holder, o.Before.Init), pcmk.NothingShot(m.Cluster)) },
	)
}

// inits lists the nodes on which the service's container runs.
func inits(m *pcmk.Managed) []string {
	var at []string
	for _, n := range m.Nodes() {
		if _, err := harness.ContainerInit(n); err == nil {
			at = append(at, n.Name)
		}
	}
	return at
}
