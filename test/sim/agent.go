package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/agent"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// agentParts are the parts that the real agent of a keeponed uses.
type agentParts struct{ d *daemon }

// newAgent returns the agent of a keeponed that starts.
func (d *daemon) newAgent() *agent.Agent {
	h := agentParts{d}
	c := agent.Config{
		Self: d.n.name, BootID: d.n.life, Replica: h, Starter: h, Node: h, Net: h, Prober: h, Leased: d.n.leased,
		LeaderView:  func(ctx context.Context) core.View { return d.facts(ctx).LeaderView() },
		Suspended:   func(name core.ServiceName) bool { return d.commands[name] },
		FindWork:    h.findWork,
		Shares:      nodeShares{d.n},
		StartFailed: func() { nudge(d.checkNow); d.stir() },
		Paths:       agent.Paths{Run: "/run/keepone", Volumes: "/var/lib/keepone/volumes", Cgroups: "/sys/fs/cgroup/keepone"},
		Log:         slog.New(traceHandler{d.n}),
	}
	if d.manager != nil {
		c.Claims = d.manager.Claims
	}
	return agent.New(c)
}

// State implements agent.Replica.
func (h agentParts) State() core.State { return *h.d.state() }

// Watch implements agent.Replica.
func (h agentParts) Watch() (core.State, <-chan struct{}) {
	if h.d.newer == nil {
		h.d.newer = make(chan struct{})
	}
	return *h.d.state(), h.d.newer
}

// Propose implements agent.Replica.
func (h agentParts) Propose(ctx context.Context, c core.Command) (core.Outcome, error) {
	outcome, err := h.d.proposeIn(processOf(ctx), spanOf(ctx), c)
	if outcome == core.Done {
		return outcome, nil
	}
	return outcome, fmt.Errorf("apply %s: %w", c.Kind(), err)
}

// Services implements agent.Node.
func (h agentParts) Services() (names []core.ServiceName, _ error) {
	for _, here := range h.d.n.here {
		if here.hasRecord {
			names = append(names, here.name)
		}
	}
	return names, nil
}

// Inspect implements agent.Node.
func (h agentParts) Inspect(name core.ServiceName) (agent.LocalService, error) {
	is := h.d.n.holding(name)
	if !is.hasRecord {
		return agent.LocalService{}, nil
	}
	rec := is.record
	buried := is.hasTombstone(rec.Epoch, rec.Run)
	here := agent.LocalService{Record: &rec, Facts: is.facts(), Stopped: buried, StoppedByGuard: buried && is.stopReason == release.LeaseEnded, StoppedByAgent: buried && is.stopReason == agent.RestartInPlace}
	if is.client != nil && is.client.cut && is.running { // its first write has failed
		here.VolumeError = "4 errors"
	}
	return here, nil
}

// Stop implements agent.Node.
func (h agentParts) Stop(ctx context.Context, r release.Record, graceful time.Duration) release.Result {
	defer func() { nudge(h.d.reportNow) }()
	return h.d.n.holding(r.Service).stop(processOf(ctx), r, stopOptions{reason: "stopped by keeponed", graceful: graceful})
}

// StopContainer implements agent.Node.
func (h agentParts) StopContainer(ctx context.Context, r release.Record, graceful time.Duration) release.Result {
	return h.d.n.holding(r.Service).stop(processOf(ctx), r, stopOptions{reason: agent.RestartInPlace, graceful: graceful, keep: true})
}

// Exited implements agent.Node.
func (h agentParts) Exited(_ context.Context, r release.Record) (<-chan struct{}, error) {
	if is := h.d.n.holding(r.Service); is.running && !is.withoutInit {
		return is.exited, nil
	}
	gone := make(chan struct{})
	close(gone)
	return gone, nil
}

// MarkContested implements agent.Node.
func (agentParts) MarkContested(core.ServiceName, core.Epoch, int) error { return nil }

// VolumeFailure implements agent.Node: it reads a block past every cache.
func (h agentParts) VolumeFailure(ctx context.Context, r release.Record) string {
	is := h.d.n.holding(r.Service)
	wait := hand{processOf(ctx), spanOf(ctx)}
	err := wait.Await(ctx, sickAfter, func() bool { return is.client == nil || !is.client.alive || is.client.cut || is.reads() })
	if cl := is.client; err == nil && (cl == nil || !cl.alive || cl.cut) {
		return "its device can't be read: its storage client may have been cut off"
	}
	return ""
}

// Duplicate implements agent.Net.
func (h agentParts) Duplicate(ctx context.Context, _ core.NetworkSpec) (agent.AddressOwner, error) {
	processOf(ctx).sleep(100 * time.Millisecond)
	return agent.AddressOwner{}, nil
}

// Announce implements agent.Net.
func (agentParts) Announce(context.Context, agent.Announcement, func() bool, func() bool) {}

// Probe implements agent.Prober.
func (h agentParts) Probe(ctx context.Context, svc core.ServiceSpec) error {
	processOf(ctx).sleep(time.Millisecond)
	is := h.d.n.holding(svc.Name)
	if !is.answers() {
		return errors.New("connection refused")
	}
	if !is.reads() { // oned reads its database for each call
		return &agent.ProbeError{Probe: core.ProbeSpec{Kind: "opennebula"}, Cause: core.ProbeTimeout, Reason: "no response"}
	}
	is.works()
	return ctx.Err()
}

// findWork implements agent.FindWork.
func (h agentParts) findWork(_ context.Context, name core.ServiceName) core.Work {
	if !h.d.n.wrong.container.attended || !h.d.n.holding(name).running {
		return core.Work{}
	}
	return core.Work{Kind: core.WorkShell, Name: "bash"}
}

// answers reports whether the service accepts connections. One that
// shuts down closes its ports first, and its init ends seconds later.
func (h *holding) answers() bool {
	return h.executes() && !h.spoilt && !h.withoutInit && h.haltedTurn != h.turn && h.client != nil && !h.client.cut && !h.n.wrong.container.sick && !h.faulty(runFails) && h.n.w.now >= h.startedAt+100*time.Millisecond
}

// Start implements agent.Starter.
func (h agentParts) Start(_ context.Context, plan helper.Plan) (agent.Activation, error) {
	a := &activation{n: h.d.n, d: h.d, h: h.d.n.holding(plan.Service), plan: plan, progress: make(chan helper.Progress, 8)}
	if a.h.running { // its cgroup can't be created again
		return nil, fmt.Errorf("something of %s still runs", plan.Service)
	}
	a.p = h.d.helpers.run(a.run)
	return a, nil
}

// traceHandler writes the agent's log to the trace.
type traceHandler struct{ n *node }

// Enabled implements slog.Handler.
func (t traceHandler) Enabled(_ context.Context, l slog.Level) bool {
	return t.n.w.trace.verbose && l >= slog.LevelInfo
}

// Handle implements slog.Handler.
func (t traceHandler) Handle(_ context.Context, r slog.Record) error {
	words := ""
	r.Attrs(func(a slog.Attr) bool { words += " " + a.String(); return true })
	t.n.w.say("%s: %s%s", t.n.name, r.Message, words)
	return nil
}

// WithAttrs implements slog.Handler.
func (t traceHandler) WithAttrs([]slog.Attr) slog.Handler { return t }

// WithGroup implements slog.Handler.
func (t traceHandler) WithGroup(string) slog.Handler { return t }

// WriteBack implements agent.Node. The simulated volume has every write at once.
func (agentParts) WriteBack(context.Context, release.Record) error { return nil }
