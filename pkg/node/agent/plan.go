package agent

import (
	"crypto/sha256"
	"encoding/hex"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/node/sshgate"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// duty is what State requires of this node for one service.
type duty uint8

const (
	dutyNone    duty = iota // nothing of the service may be here
	dutyRun                 // this node has the grant: run the service
	dutyRelease             // this node has the grant and must release it
)

// dutyOf returns this node's duty. Only a committed grant for this boot of the node lets it run the
// service (I4).
func dutyOf(s core.State, self core.NodeName, instance core.BootID, name core.ServiceName) (duty, core.Grant) {
	g := s.Services[name].Grant
	if g == nil || g.Node != self || g.BootID != instance {
		return dutyNone, core.Grant{}
	}
	if g.Phase == core.PhaseReleasing || g.Phase == core.PhaseContained {
		return dutyRelease, *g
	}
	return dutyRun, *g
}

// Step is the runner's next step.
type Step uint8

// The steps.
const (
	StepWait           Step = iota // nothing to do until something changes
	StepActivate                   // start the service from nothing
	StepAdopt                      // it runs as it should: watch it
	StepRestart                    // the volume stays, the container starts again
	StepReportEnded                // report that the container ended
	StepCleanUp                    // take down what is here
	StepReportVacated              // nothing is here: report that
	StepReportPromoted             // the volume is mapped, and no more is wanted: report that
	StepReturnGrant                // nothing is here, and Pacemaker does not wait for it: return the grant
)

// nextStep returns the next step for a service, and this node's grant for it, if any. claimed is true if Pacemaker
// is starting it here. This pure function makes all decisions of the agent.
func nextStep(s core.State, self core.NodeName, instance core.BootID, name core.ServiceName, here LocalService, claimed bool) (Step, core.Grant) {
	d, g := dutyOf(s, self, instance, name)
	step := stepFor(d, g, here)
	awaitsRestart := step == StepWait && d == dutyRun && g.Phase == core.PhaseFailed
	if awaitsRestart && s.Services[name].FailoverRequested() {
		// The leader sends no requests to a holder that it fences. If the policy's proof is unavailable, only this
		// node's report can finish the failover.
		return StepCleanUp, g
	}
	if claimed || s.Spec.Manager != core.ManagerPacemaker {
		return step, g
	}
	switch { // I4: without a claim nothing is started
	case step == StepActivate:
		step = StepReturnGrant
	case step == StepRestart && g.Staged:
		step = StepReportPromoted
	}
	return step, g
}

// declinesStart reports whether a step tells the leader that Pacemaker does not want the start that it has ordered.
func declinesStart(step Step, g core.Grant) bool {
	isContainerOrdered := g.Phase == core.PhaseStarting && g.Stage == core.StageRunning
	return step == StepReturnGrant || (step == StepReportPromoted && isContainerOrdered)
}

// stepFor returns the next step without regard to claims.
func stepFor(d duty, g core.Grant, here LocalService) Step {
	rec, facts := here.Record, here.Facts
	live := rec != nil && !rec.Marks.Vacated
	ours := live && rec.Epoch == g.Epoch && rec.BootID == g.BootID
	ofOtherGrant := live && !ours
	if ofOtherGrant && rec.Marks.Dirty && facts.Gone() {
		// That grant was cut off. Its record can't be vacated, and nothing is left to take down.
		live = false
	}
	switch {
	case d == dutyNone && live, d == dutyRelease && live, d == dutyRun && live && !ours:
		return StepCleanUp
	case d == dutyRelease:
		return StepReportVacated
	case d == dutyNone:
		return StepWait
	case rec != nil && !live && rec.Epoch == g.Epoch:
		return StepReportVacated // I7: stopped on this node; only a new grant can start it again
	case !live:
		return StepActivate
	case g.Staged:
		return stepForStaged(g, here)
	case !facts.Mounted || !facts.MapperAlive:
		return StepCleanUp // an interrupted activation, or lost storage
	case g.Phase == core.PhaseFailed && (!facts.InitAlive || g.Run > rec.Run):
		return StepWait // already reported, the volume stays; the leader decides what follows
	case g.Run > rec.Run && (!here.Stopped || here.StoppedByAgent):
		return StepRestart
	case here.Stopped || rec.Marks.ShutdownRequested || rec.Marks.Contained:
		return StepCleanUp // I5, I7: its lease expired, or it was told to stop
	case !facts.InitAlive:
		return StepReportEnded
	}
	return StepAdopt
}

// stepForStaged is stepFor for a volume that other resources of Pacemaker use. It stays mapped when the container
// exits, until Pacemaker stops the volume's own resource.
func stepForStaged(g core.Grant, here LocalService) Step {
	rec, facts := here.Record, here.Facts
	stopped := here.Stopped || rec.Marks.ShutdownRequested || rec.Marks.Contained
	switch {
	case !facts.MapperAlive || !rec.Storage.ExternalMount:
		return StepCleanUp
	case g.Stage == core.StagePromoted && g.Phase == core.PhaseStarting:
		return StepReportPromoted
	case g.Stage == core.StagePromoted:
		return StepWait
	case g.Run > rec.Run && g.Phase == core.PhaseFailed:
		return StepReportPromoted // the run failed before it started
	case g.Run > rec.Run:
		return StepRestart
	case stopped && facts.InitAlive:
		return StepWait // it is shutting down
	case stopped:
		return StepReportPromoted
	case !facts.InitAlive && g.Phase == core.PhaseFailed:
		return StepWait
	case !facts.InitAlive:
		return StepReportEnded
	}
	return StepAdopt
}

// plan returns the request for the activation helper.
func (r *runner) plan(s core.State, g core.Grant) (helper.Plan, bool) {
	spec := s.Spec.Service(r.name)
	if spec == nil {
		return helper.Plan{}, false
	}
	p := r.cfg.Paths
	cgroup := filepath.Join(p.Cgroups, string(r.name))
	return helper.Plan{
		Run: p.Run, Service: r.name, Epoch: g.Epoch, BootID: g.BootID, Attempt: g.Run,
		Volume: storage.Volume{
			Ceph: p.Ceph, Spec: spec.Volume,
			Mount: filepath.Join(p.Volumes, string(r.name)), RunDir: release.Dir(p.Run, r.name),
		},
		Takeover:  Takeover(s, r.name, g.Epoch),
		Container: helper.Container{Name: string(r.name), Network: spec.Network, Link: linkName(r.name), Shares: spec.Shares, SSHGate: sshGate(s, r.name)},
		Cgroup:    filepath.Join(cgroup, "run"), MapCgroup: filepath.Join(cgroup, "map"),
		Limit: spec.StartLimit, Rollback: s.RollsBack(r.name), StopLimit: spec.StopLimit, Stage: g.Stage,
		CephPatience: min(cephPatience(s), spec.StartLimit/2), // the start itself needs time too
	}, true
}

// sshGate returns the mark of a rollback or restore after which the service must not reach its hosts yet (I3), or "". A
// holder of an older version would never open the gate.
func sshGate(s core.State, name core.ServiceName) string {
	service := s.Services[name]
	if !service.IsTurnedBack() || s.Level < core.LevelSafeDefaults {
		return ""
	}
	return sshgate.Mark(service.TurnedBack)
}

// cephRecovery is how long Ceph needs by its own timeouts after it has lost a node, with some reserve.
const cephRecovery = 45 * time.Second

// cephPatience returns how long a start waits for Ceph. Where Ceph runs on the same nodes, it gives no response
// for a while after one is lost. Then no other node could start the service either, and giving up would only cost
// time. Otherwise the problem may be this node's, and another one should try.
func cephPatience(s core.State) time.Duration {
	for _, node := range s.Nodes {
		if lost := s.Now.Sub(node.Since); node.State != core.NodeOnline && node.State != core.NodeNew && lost < cephRecovery {
			return cephRecovery - lost
		}
	}
	return 0
}

// Takeover lists the storage clients that this holder must cut off before it takes the lock (I6).
func Takeover(s core.State, name core.ServiceName, epoch core.Epoch) helper.Takeover {
	t := helper.Takeover{Epoch: epoch}
	seen := map[netip.Addr]bool{}
	for _, c := range s.Services[name].LostClients {
		t.Addresses = append(t.Addresses, c.Addresses...)
		spec := s.Spec.Node(c.Node)
		if spec == nil {
			continue
		}
		for _, addr := range spec.Links {
			if !seen[addr] {
				seen[addr] = true
				t.From = append(t.From, addr)
			}
		}
	}
	return t
}

// linkName returns the name of the host's end of the service's veth pair. It fits the kernel's
// limit of 15 bytes and is the same on every node.
func linkName(name core.ServiceName) string {
	const most = 12
	if len(name) <= most {
		return "ko-" + string(name)
	}
	sum := sha256.Sum256([]byte(name))
	return "ko-" + string(name[:6]) + hex.EncodeToString(sum[:3])
}
