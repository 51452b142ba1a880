package hostfence

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/storagefence"
)

// This file connects package storagefence with the daemon, and checks for signs of life outside of Ceph.

// workReachesDevice is the work of any node: it reports whether a fence device of a machine responds to it.
const workReachesDevice = "reaches-fence-device"

// deviceTimeout is how long each node tries that. The device's own timeout has already expired for one node.
const deviceTimeout = 3 * time.Second

// KeepStorageFences checks hosts for a storage fence and releases those that are back, until ctx is done.
func (s *Server) KeepStorageFences(ctx context.Context) {
	keeper := &storagefence.Keeper{
		Node: s.Node, Cluster: s.RestartCluster(), Ceph: s.Fences.Ceph, Leader: s.Cluster.Leader, View: s.OwnView, Local: s.Fences.Local, Log: s.Log,
		Remote: func(ctx context.Context, service core.ServiceName, machine core.NodeName) storagefence.Host {
			return s.Fences.Remote(service, s.nameInOpenNebula(ctx, service, machine))
		},
		Announce: s.announceVMs,
	}
	keeper.Run(ctx)
}

// witness implements storagefence.Witness.
type witness struct {
	*Server
	service core.ServiceName
}

// WitnessFor returns what checks a silent machine before its storage fence.
func (s *Server) WitnessFor(service core.ServiceName) storagefence.Witness {
	return witness{s, service}
}

func signOfLife(format string, args ...any) opennebula.FenceObstacle {
	return opennebula.FenceObstacle{Kind: opennebula.FenceSignOfLife, Detail: fmt.Sprintf(format, args...)}
}

func checkFailed(format string, args ...any) opennebula.FenceObstacle {
	return opennebula.FenceObstacle{Kind: opennebula.FenceFailed, Detail: fmt.Sprintf(format, args...)}
}

func (w witness) Probe(ctx context.Context, machine core.NodeName) opennebula.FenceObstacle {
	// Unlike a power-off, a storage fence does not cure a libvirt that hangs, so the login alone counts.
	login := w.beginLoginWith(w.service, machine, func(ctx context.Context, hostName string) error {
		_, err := w.Login(ctx, w.service, hostName, "true")
		return err
	})
	var reacher core.NodeName
	joinDevices := clock.Go(ctx, func(ctx context.Context) { reacher = w.nodeThatReachesDevice(ctx, machine) })
	// The Fencer pings the clients of the disks itself, see JudgeVMs.
	state := w.Cluster.State()
	var impact core.Impact
	joinImpact := clock.Go(ctx, func(ctx context.Context) { impact = w.impactOn(ctx, &state, machine, nil) })
	began := clock.Now(ctx)
	hasLoggedIn := login.succeedsWithin(ctx, loginTimeout)
	wasPaused := login.wasOverslept(began, clock.Now(ctx))
	joinDevices()
	joinImpact()
	switch err := errors.Join(login.whyNotTried(), ctx.Err()); {
	case hasLoggedIn:
		return signOfLife("the front-end can log in there")
	case reacher != "":
		return opennebula.FenceObstacle{Kind: opennebula.FenceDeviceResponds, Detail: string(reacher)}
	case err != nil:
		return checkFailed("the front-end can't try to log in there: %v", err)
	case wasPaused:
		return checkFailed("%s was paused during the login there", w.Node)
	}
	return w.objectionTo(machine, impact)
}

func (w witness) JudgeVMs(ctx context.Context, machine core.NodeName, workingDisk string, failure error) opennebula.FenceObstacle {
	state := w.Cluster.State()
	impact := failedImpact(failure)
	impact.WorkingDisk = workingDisk
	return w.objectionTo(machine, w.workingVMs.note(w.checkOf(ctx, &state, w.service, machine), impact))
}

// objectionTo returns the gate's verdict on an impact. CheckSilence applies the waits, which may not have expired yet.
func (w witness) objectionTo(machine core.NodeName, impact core.Impact) opennebula.FenceObstacle {
	state := w.Cluster.State()
	verdict := core.Gate(&state, core.View{}, w.Cluster.Now(), storageFenceOf(w.service, machine, impact))
	if verdict.Waits() {
		return opennebula.FenceObstacle{}
	}
	return opennebula.ObstacleOfVerdict(verdict)
}

// nodeThatReachesDevice returns a node to which a fence device of the machine responds, or "".
func (w witness) nodeThatReachesDevice(ctx context.Context, machine core.NodeName) core.NodeName {
	ctx, cancel := clock.WithTimeout(ctx, deviceTimeout)
	defer cancel()
	state := w.Cluster.State()
	names := state.NodeNames()
	reaches := make([]bool, len(names))
	var asked clock.Group
	for i, name := range names {
		isOnline := name == w.Node || state.Nodes[name].State == core.NodeOnline
		if name == machine || !isOnline {
			continue
		}
		asked.Go(ctx, func(ctx context.Context) { // a node that does not respond could not power the machine off either
			reaches[i], _ = requests.Ask[bool](ctx, w.Server.Server, requests.Caller{Name: "keepone"}, name, workReachesDevice, machine, func(string) {})
		})
	}
	asked.Wait()
	for i, name := range names {
		if reaches[i] {
			return name
		}
	}
	return ""
}

func (s *Server) reachesDeviceHere(ctx context.Context, _ string, machine core.NodeName, _ func(string)) (bool, error) {
	ctx, cancel := clock.WithTimeout(ctx, deviceTimeout)
	defer cancel()
	_, err := s.IsOff(ctx, machine)
	return err == nil || errors.Is(err, fence.ErrSupplyOnly), nil
}

func (w witness) CheckSilence(ctx context.Context, machine core.NodeName) opennebula.FenceObstacle {
	var hostViews map[core.NodeName]core.HostView
	if state := w.Cluster.State(); state.Spec.Host(machine) != nil {
		hostViews = w.hostViews(ctx, machine)
	}
	view, err := w.LeaderView(ctx)
	if err != nil {
		return checkFailed("the cluster has no leader")
	}
	state := w.Cluster.State()
	if obstacle := w.checkMayFence(&state, view); obstacle.Exists() {
		return obstacle
	}
	return judgeSilence(&state, view, hostViews, w.Cluster.Now(), storageFenceOf(w.service, machine, core.Impact{})) // the Fencer has checked Ceph
}

// checkMayFence returns an obstacle if the cluster has changed since the restart has requested the fence.
func (w witness) checkMayFence(state *core.State, view core.View) opennebula.FenceObstacle {
	service := state.Services[w.service]
	if service.Grant == nil || service.Grant.Node != w.Node || service.TurnedBack.Pending() {
		return checkFailed("the front-end has moved, or was rolled back")
	}
	if lost := core.MaybeCutOff(*state, view, w.service); lost != "" { // its failed login proves nothing then
		return checkFailed("the front-end may have lost its network on %s: %s", w.Node, lost)
	}
	return opennebula.ServiceFenceObstacle(state, w.service)
}

// silenceSlack is how much two nodes may differ about the beginning of a silence.
const silenceSlack = time.Second

func storageFenceOf(service core.ServiceName, machine core.NodeName, impact core.Impact) core.Intervention {
	return core.Intervention{Kind: core.StorageFenceForVMs, Machine: machine, Service: service, Impact: &impact}
}

// judgeSilence returns the gate's verdict on a storage fence. hostViews contains each node's view of a standalone host, and the
// newest heartbeat counts.
func judgeSilence(state *core.State, leader core.View, hostViews map[core.NodeName]core.HostView, now core.Time, i core.Intervention) opennebula.FenceObstacle {
	leader.Hosts = maps.Clone(leader.Hosts)
	for _, name := range state.NodeNames() {
		// A node that has never received a heartbeat from the host may have been listening for only a short time.
		if view := hostViews[name]; view.BootID != "" && view.Silent < leader.Hosts[i.Machine].Silent {
			leader.Hosts[i.Machine] = view
		}
	}
	verdict := core.Gate(state, leader, now, i)
	if verdict.Waits() && verdict.Until.Sub(now) <= silenceSlack {
		return opennebula.FenceObstacle{}
	}
	return opennebula.ObstacleOfVerdict(verdict)
}
