package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	addBothStyles("front-end-dead", managedKind{cib: quickMonitors, edit: quickStop}, frontEndDead)
	addBothStyles("blocklisted", managedKind{cib: quickMonitors, edit: quickStop}, blocklisted)
	addBothStyles("failed-start", managedKind{cib: quickFailures}, failedStart)
	addBothStyles("raft-away-at-start", managedKind{}, raftAwayAtStart)
	addBothStyles("lease-ended", managedKind{cib: quickMonitors}, leaseEnded)
}

// quickMonitors has the monitors with higher depths run every other second.
func quickMonitors(cib string) string {
	return strings.NewReplacer(
		`id="container-one-monitor-20" name="monitor" interval="30s"`, `id="container-one-monitor-20" name="monitor" interval="2s"`,
		`id="rbd-one-monitor-promoted" name="monitor" interval="10s"`, `id="rbd-one-monitor-promoted" name="monitor" interval="2s"`,
	).Replace(cib)
}

// quickStop is for a container that can't shut down.
func quickStop(c *cluster) {
	c.document = strings.Replace(c.document, `stop_limit = "10s"`, `stop_limit = "1s"`, 1)
}

// frontEndDead: the front-end hangs in a running container. Only its own probe shows that, and
// Pacemaker's monitor runs it.
func frontEndDead(ctx context.Context, m *managed) error {
	return m.recovers(ctx, func(_ context.Context, s stand, _ *lab.Client) error {
		return s.node.SignalProgram(lab.FrontendProgram, syscall.SIGSTOP)
	}, func(before, after stand) error {
		if after.init == before.init && after.node == before.node {
			return fmt.Errorf("the container is still the one whose front-end hangs: %s", after)
		}
		return nil
	})
}

// blocklisted: an operator blocklists the volume's client for an hour below a running container.
// That is too short for a safe start of the next one. With the right key the node extends the entry
// itself, and the service returns with another client.
func blocklisted(ctx context.Context, m *managed) error {
	repair := `profile rbd, allow command "osd blocklist" with blocklistop=rm`
	if err := m.SetCaps(ctx, lab.CephUser, "mon", repair, "osd", "profile rbd"); err != nil {
		return err
	}
	return m.recovers(ctx, func(ctx context.Context, s stand, client *lab.Client) error {
		client.CutOff()
		_, err := m.Ceph(ctx, "osd", "blocklist", "add", s.client)
		return err
	}, func(before, after stand) error {
		if after.client == before.client || after.epoch <= before.epoch {
			return fmt.Errorf("it stood at %s and now at %s: expected another client and epoch", before, after)
		}
		return nil
	})
}

// recovers injects a fault that Pacemaker's monitor has to find, and expects a new start of the
// service with all records.
func (m *managed) recovers(ctx context.Context, bad func(context.Context, stand, *lab.Client) error, changed func(before, after stand) error) error {
	before, err := m.stand(ctx)
	if err != nil {
		return err
	}
	client, written, err := m.writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	began := time.Now()
	if err := bad(ctx, before, client); err != nil {
		return err
	}
	if err := await(ctx, managedBound, "a new start of the service", func() error {
		after, err := m.standNow(ctx)
		if err != nil {
			return err
		}
		return changed(before, after)
	}); err != nil {
		return err
	}
	m.Logf("restarted after %s", time.Since(began))
	return errors.Join(m.awaitManaged(ctx, managedBound), written(), m.nothingShot())
}

// quickFailures moves the service after two failed starts, and forgets failures after a few
// seconds.
func quickFailures(cib string) string {
	return strings.NewReplacer(
		`name="migration-threshold" value="3"`, `name="migration-threshold" value="1"`, `name="attempts" value="3"`, `name="attempts" value="2"`,
		`name="failure-timeout" value="600s"`, `name="failure-timeout" value="3s"`,
		`name="cluster-recheck-interval" value="60s"`, `name="cluster-recheck-interval" value="2s"`,
	).Replace(cib)
}

// failedStart: the container's configuration needs something that no node has, so every start
// fails. Each node is tried twice. When all have failed, the service is tried again after the
// failures have expired.
func failedStart(ctx context.Context, m *managed) error {
	const wanted = "/var/lib/keepone/wanted"
	before, err := m.stand(ctx)
	if err != nil {
		return err
	}
	client, written, err := m.writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	more := "lxc.mount.entry = " + wanted + " mnt none bind,create=dir 0 0"
	script := fmt.Sprintf("echo '%s' >>/var/lib/keepone/volumes/%s/config && kill -9 %d", more, service, before.init)
	if err := m.crm(ctx, before.node, "sh", "-c", script); err != nil {
		return err
	}
	if err := await(ctx, managedBound, "a failed start on two nodes", func() error {
		events, err := m.history(ctx, m.anyUp())
		if err != nil {
			return err
		}
		failed, twice := map[string]int{}, false
		for _, e := range events {
			if e.Kind == "failed" && e.Service == service && strings.Contains(e.Reason, "wanted") {
				failed[e.Node]++
				twice = twice || failed[e.Node] == 2
			}
		}
		if len(failed) < 2 || !twice {
			return fmt.Errorf("only so often on each: %v", failed)
		}
		return nil
	}); err != nil {
		return err
	}
	for _, n := range m.Nodes() {
		if err := m.crm(ctx, n, "mkdir", wanted); err != nil {
			return err
		}
	}
	if err := errors.Join(m.awaitManaged(ctx, managedBound), written()); err != nil {
		return err
	}
	_, err = m.stand(ctx)
	return errors.Join(err, m.nothingShot())
}

// raftAwayAtStart: Pacemaker starts the service while no keeponed reaches another. The start waits,
// and succeeds when they are connected again.
func raftAwayAtStart(ctx context.Context, m *managed) error {
	before, err := m.stand(ctx)
	if err != nil {
		return err
	}
	top := m.resources()[len(m.resources())-1] // of the promotable style the group: its volume stays
	target := func(role string) error {
		return m.crm(ctx, m.Node(1), "crm_resource", "--resource", top, "--meta", "--set-parameter", "target-role", "--parameter-value", role)
	}
	if err := errors.Join(target("Stopped"), m.crm(ctx, m.Node(1), "crm_resource", "--wait", "--timeout", "30s")); err != nil {
		return err
	}
	if _, err := lab.AskVersion(ctx, m.address, session); err == nil {
		return errors.New("the front-end answers, though its resource is disabled")
	}
	var errs []error
	for _, n := range m.Nodes() {
		errs = append(errs, n.BlockTraffic(ctx, lab.RaftTraffic))
	}
	if err := errors.Join(append(errs, target("Started"), pass(ctx, 7*time.Second))...); err != nil {
		return err
	}
	if at := m.inits(); len(at) > 0 {
		return fmt.Errorf("a container was started on %v without a leader", at)
	}
	for _, n := range m.Nodes() {
		errs = append(errs, n.Heal(ctx))
	}
	if err := errors.Join(append(errs, m.awaitManaged(ctx, managedBound))...); err != nil {
		return err
	}
	status, err := m.Node(1).Exec(ctx, "cibadmin", "--query", "--scope", "status")
	if err == nil && strings.Contains(status, `name="fail-count-`+m.resource()) {
		err = errors.New("the start failed before it succeeded")
	}
	after, standErr := m.stand(ctx)
	if after.node != nil && after.init == before.init {
		err = errors.Join(err, fmt.Errorf("it was never stopped: %s", after))
	}
	if err := errors.Join(err, standErr); err != nil {
		return err
	}
	return errors.Join(m.runsOut(ctx), m.nothingShot())
}

// runsOut: the same for longer than the timeout of a start or a promotion. It fails before
// Pacemaker kills it, so crm_mon shows the reason, and it is tried again when keeponed has a
// leader.
func (m *managed) runsOut(ctx context.Context) error {
	id, top, op, off := m.resource(), m.resource(), "start", "Stopped"
	if m.style == stylePromotable {
		id, top, op, off = "rbd-"+service, "rbd-"+service+"-clone", "promote", "Unpromoted"
	}
	target := func(role string) error {
		return m.crm(ctx, m.Node(1), "crm_resource", "--resource", top, "--meta", "--set-parameter", "target-role", "--parameter-value", role)
	}
	if err := errors.Join(
		m.pcs(ctx, "resource", "update", id, "op", op, "timeout=8s"), target(off),
		m.crm(ctx, m.Node(1), "crm_resource", "--wait", "--timeout", "30s"),
	); err != nil {
		return err
	}
	var errs []error
	for _, n := range m.Nodes() {
		errs = append(errs, n.BlockTraffic(ctx, lab.RaftTraffic))
	}
	errs = append(errs, target("Started"), await(ctx, managedBound, "the reason in crm_mon", func() error {
		out, err := m.Node(1).Exec(ctx, "crm_mon", "-1")
		if err != nil {
			return err
		}
		return contains("crm_mon", out, []string{id + " " + op + " on ", service + " was not started in time; last progress: "})
	}))
	for _, n := range m.Nodes() {
		errs = append(errs, n.Heal(ctx))
	}
	return errors.Join(append(errs, m.awaitManaged(ctx, managedBound))...)
}

// leaseEnded: no keeponed and no guard reaches another, while Pacemaker and corosync work. The
// holder pauses the service when its lease ends. Pacemaker's monitors leave it alone, so that it
// continues with the connections.
func leaseEnded(ctx context.Context, m *managed) error {
	o, err := m.observe(ctx)
	if err != nil {
		return err
	}
	defer o.client.Stop()
	holder := o.before.node
	block := func(n *lab.Node) error {
		return errors.Join(n.BlockTraffic(ctx, lab.HeartbeatTraffic), n.BlockTraffic(ctx, lab.RaftTraffic))
	}
	return inTurn(
		func() error { return awaitMark(ctx, holder, "pausable") },
		func() error { return each(m.Nodes(), block) },
		func() error { return errors.Join(awaitMark(ctx, holder, "paused"), pass(ctx, away)) },
		func() error { return each(m.Nodes(), func(n *lab.Node) error { return n.Heal(ctx) }) },
		o.written,
		func() error {
			return errors.Join(m.awaitManaged(ctx, managedBound), m.told(ctx, "outage", "paused for"))
		},
		func() error { return errors.Join(sameInit(holder, o.before.init), m.nothingShot()) },
	)
}

// inits lists the nodes on which the service's container runs.
func (m *managed) inits() []string {
	var at []string
	for _, n := range m.Nodes() {
		if _, err := containerInit(n); err == nil {
			at = append(at, n.Name)
		}
	}
	return at
}
