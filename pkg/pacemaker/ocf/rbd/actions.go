// Package rbd is the resource agent ocf:keepone:rbd, a promotable clone in the place of ocf:linbit:drbd. Promoted
// means that this node holds the grant and the storage's lock, and that the volume is a block device here.
package rbd

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node"
)

// memberState is the agent's memory from start to stop. It exists while this node is a member of the clone.
type memberState struct {
	Score node.Score // as it was last set
	Owed  bool       // keeponed was unreachable, and has yet to be asked to publish the score
}

func (a *agent) node() node.Node        { return a.open(string(a.runDir), string(a.socket)) }
func (a *agent) name() core.ServiceName { return core.ServiceName(a.service) }
func (a *agent) memory() string         { return "rbd-" + string(a.service) }
func (a *agent) publish(c ocf.Call) pacemaker.Publish {
	return pacemaker.Publish{Service: a.name(), Promotion: node.Promotion(c.Instance)}
}

// startWait allows for a node that has just booted. It is short, because during a start Pacemaker does nothing
// else, not even a failover, and a dead daemon would delay that.
const startWait = 5 * time.Second

// start makes this node a member of the clone. It waits a while until the node could take the volume, and then
// succeeds anyway: a node without a score is not promoted, and a monitor sets the score later. After repeated
// failed starts Pacemaker would exclude the node, possibly for longer than the problem lasts.
func (a *agent) start(ctx context.Context, c ocf.Call) (ocf.Code, error) {
	n := a.node()
	short, cancel := clock.WithTimeout(ctx, startWait)
	defer cancel()
	p := memberState{Score: node.NoScore}
	h, err := n.Ready(short, func(h pacemaker.Health) (bool, error) { return node.Able(h, a.name()) })
	var f *ocf.Failure
	switch {
	case err == nil:
		p.Score = node.Score(h.Services[a.name()].Score)
		a.setScore(ctx, c, n, p.Score)
	case errors.As(err, &f) && f.Code != ocf.ErrGeneric: // waiting would not help
		return ocf.ErrGeneric, err
	default:
		c.Note("this node is started but can't be promoted yet: %v", err)
	}
	if err := n.Publish(ctx, a.publish(c)); err != nil {
		p.Owed = true
		c.Note("keeponed does not maintain the promotion score yet: %v", err)
	}
	return ocf.Success, n.Remember(a.memory(), p)
}

// stop removes this node from the clone. It also releases a volume that is still mapped here.
func (a *agent) stop(ctx context.Context, c ocf.Call) (ocf.Code, error) {
	n := a.node()
	if err := a.letGo(ctx, c, n); err != nil {
		return ocf.ErrGeneric, err
	}
	off := a.publish(c)
	off.Off = true
	if err := n.Publish(ctx, off); err != nil {
		a.setScore(ctx, c, n, node.NoScore)
	}
	return ocf.Success, n.Forget(a.memory())
}

// promote asks keepone to grant the volume to this node, and to lock and map it. I4: a promotion needs a grant, so
// the agent asks keeponed even if the volume is already mapped here.
func (a *agent) promote(ctx context.Context, _ ocf.Call) (ocf.Code, error) {
	n := a.node()
	if err := n.Links.Free(a.linkPath()); err != nil {
		return ocf.ErrInstalled, err
	}
	claimed, err := n.Claim(ctx, pacemaker.Claim{Service: a.name(), Stage: core.StagePromoted})
	var refusal node.Refusal
	if errors.As(err, &refusal) && refusal.Code == ocf.ErrGeneric {
		// Pacemaker promotes another node as soon as it learns of the failure, so the pause comes before that.
		_ = clock.Pause(ctx, n.Backoff(ctx, a.name())) // the refusal is the result either way
	}
	if err != nil {
		return ocf.ErrGeneric, err
	}
	return ocf.Success, n.Links.Point(a.linkPath(), claimed.Device)
}

// demote releases the volume (I7).
func (a *agent) demote(ctx context.Context, c ocf.Call) (ocf.Code, error) {
	return ocf.Success, a.letGo(ctx, c, a.node())
}

func (a *agent) letGo(ctx context.Context, c ocf.Call, n node.Node) error {
	if err := n.Stop(ctx, c, a.name()); err != nil {
		return err
	}
	return a.unlink(n)
}

// monitor checks the kernel and the records, and asks the daemon for the rest. It starts a program
// only when the score has changed.
func (a *agent) monitor(ctx context.Context, c ocf.Call) (ocf.Code, error) {
	n := a.node()
	seen, err := n.Look(a.name())
	if err != nil {
		return ocf.ErrGeneric, err
	}
	p, started, err := a.recall(c, n, seen)
	if err != nil {
		return ocf.ErrGeneric, err
	}
	if started {
		a.rescore(ctx, c, n, p, seen.Mapped())
	}
	switch {
	case seen.Facts.Gone() && started:
		return ocf.Success, nil
	case seen.Facts.Gone():
		return ocf.NotRunning, nil
	case !seen.Mapped():
		return ocf.FailedPromoted, ocf.Fail(ocf.FailedPromoted, "%s is only partly active on this node: %s", a.name(), seen.Words())
	}
	return a.monitorMapped(ctx, n, seen)
}

// recall reads whether this node is a member of the clone. If a probe finds the volume mapped, it was started
// before Pacemaker managed it. The node then becomes a member, because without a score it would be demoted.
func (a *agent) recall(c ocf.Call, n node.Node, seen node.Seen) (p memberState, started bool, err error) {
	started, err = n.Recall(a.memory(), &p)
	if err != nil {
		return p, started, err
	}
	ranBeforePacemaker := c.Probe() && seen.Mapped()
	if started || !ranBeforePacemaker {
		return p, started, nil
	}
	p = memberState{Score: node.NoScore, Owed: true}
	return p, true, n.Remember(a.memory(), p)
}

// monitorMapped asks the daemon about a mapped volume. A missing daemon does not count as a failure.
func (a *agent) monitorMapped(ctx context.Context, n node.Node, seen node.Seen) (ocf.Code, error) {
	if p, answered := n.Probe(ctx, a.name(), pacemaker.DepthVolume); answered && !p.OK {
		return ocf.FailedPromoted, ocf.Fail(ocf.FailedPromoted, "the volume of %s is broken: %s", a.name(), p.Reason)
	}
	if err := n.Links.Point(a.linkPath(), seen.Device); err != nil {
		return ocf.FailedPromoted, ocf.Fail(ocf.FailedPromoted, "%v", err)
	}
	return ocf.RunningPromoted, nil
}

// reload makes keeponed publish the attributes again. A running volume does not depend on
// parameters that may change.
func (a *agent) reload(ctx context.Context, c ocf.Call) (ocf.Code, error) {
	return ocf.Success, a.node().Publish(ctx, a.publish(c))
}

// rescore sets the promotion score if it changed, and at a probe, when Pacemaker may have lost it. It never
// deletes the score while the volume is mapped here, because that would demote a running service.
func (a *agent) rescore(ctx context.Context, c ocf.Call, n node.Node, p memberState, mapped bool) {
	h, err := n.Health(ctx)
	if err != nil || !h.Quorum {
		return // there is no newer information
	}
	if p.Owed && n.Publish(ctx, a.publish(c)) == nil {
		p.Owed = false
		if n.Remember(a.memory(), p) != nil {
			return
		}
	}
	score := node.NoScore
	if able := h.Services[a.name()]; able.OK {
		score = node.Score(able.Score)
	}
	pacemakerHasIt := score == p.Score && !c.Probe()
	wouldDemote := score == node.NoScore && mapped
	if pacemakerHasIt || wouldDemote {
		return
	}
	if !a.setScore(ctx, c, n, score) {
		return
	}
	p.Score = score
	if err := n.Remember(a.memory(), p); err != nil {
		c.Note("%v", err)
	}
}

// setScore sets the score in Pacemaker. It returns false if that failed, and the next monitor tries again.
func (a *agent) setScore(ctx context.Context, c ocf.Call, n node.Node, score node.Score) bool {
	err := n.SetScore(ctx, c.Instance, score)
	if err != nil {
		c.Note("promotion score: %v", err)
	}
	return err == nil
}

func (a *agent) linkPath() string {
	if a.device != "" {
		return string(a.device)
	}
	return release.DeviceLink(string(a.runDir), a.name())
}

// unlink removes the device link. It leaves any other kind of file at that path.
func (a *agent) unlink(n node.Node) error {
	if n.Links.Free(a.linkPath()) != nil {
		return nil
	}
	return n.Links.Remove(a.linkPath())
}
