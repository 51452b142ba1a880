package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// `keepone service upgrade` has to roll back an upgrade that fails. An operator repairs the volume
// only after that command has exited.

// failedUpgradeBound is how long keepone may need to notice that the upgraded service does not start.
const failedUpgradeBound = time.Minute

// upgradeRun is one run of that command.
type upgradeRun struct {
	p        *process
	hindered bool // at some time the service could not have run, whatever its volume contained
}

func askUpgrade(w *World, img *image, service core.ServiceName, _ Act) {
	run := &upgradeRun{}
	request := volume.UpgradeRequest{Service: service, Command: []string{"upgrade"}, AutoRollback: true}
	run.p = w.use(volume.MethodUpgrade, request, func(answer any, err error) {
		if result, is := answer.(volume.Upgraded); is && err == nil {
			img.checkUpgrade(run, result)
		}
	})
	if run.p != nil {
		img.past.runs = append(img.past.runs, run)
	}
}

func upgradesFail(w *World, _ *node, _ Act) func() {
	w.faults.upgradesFail = true
	return func() { w.faults.upgradesFail = false }
}

// runsUpgrade reports whether the daemon of a node is carrying out an upgrade.
func (w *World) runsUpgrade(n *node) bool {
	return slices.ContainsFunc(w.ceph.images, func(img *image) bool {
		return slices.ContainsFunc(img.past.runs, func(run *upgradeRun) bool { return !run.p.gone && run.p.n == n })
	})
}

// watchUpgrade notes whether the upgrades of a service are hindered now.
func (img *image) watchUpgrade(i int) {
	img.past.runs = slices.DeleteFunc(img.past.runs, func(run *upgradeRun) bool { return run.p.gone })
	if len(img.past.runs) == 0 {
		return
	}
	w := img.w
	hindered := !w.faults.onlyHarmless() || (w.order() == nil && w.obstacle(i) != "")
	for _, run := range img.past.runs {
		run.hindered = run.hindered || hindered || !run.p.n.prompt()
	}
}

// checkUpgrade checks the result of an upgrade in a cluster that was well all the time.
func (img *image) checkUpgrade(run *upgradeRun, result volume.Upgraded) {
	needsRollback := result.NotRolledBack != "" || (result.Saved == "" && img.spoilt)
	// watchUpgrade looks only every lookEvery, and an operator's stop ends the upgrade at once.
	name := service(slices.Index(img.w.ceph.images, img))
	isStoppedByOperator := img.w.raft.newest().Services[name].Stopped && img.w.order() == nil
	// A node that an operator removes is lost to the cluster. Nothing may refuse that, because it also locks out an intruder.
	isHindered := run.hindered || !img.w.isMember(run.p.n)
	if !needsRollback || isHindered || isStoppedByOperator || img.isLeftToTheStart() {
		return
	}
	img.w.checks.stalls("an upgrade has failed, and was not rolled back: %+v", result)
}

// isLeftToTheStart reports whether the start after an orderly stop has to finish an upgrade of the volume.
func (img *image) isLeftToTheStart() bool {
	name := service(slices.Index(img.w.ceph.images, img))
	_, isUnfinished := volume.UnfinishedUpgrades.Get(img.w.raft.newest(), string(name))
	return isUnfinished && img.w.order() != nil
}

// needsOperator reports whether an upgrade has left the volume spoilt.
func (img *image) needsOperator() bool {
	return img.spoilt && !img.isLeftToTheStart() && !slices.ContainsFunc(img.past.runs, func(run *upgradeRun) bool { return !run.p.gone })
}

// awaitsSilentUpgrade reports whether the volume is spoilt, and the node that would roll it back does not work.
func (img *image) awaitsSilentUpgrade() bool {
	return img.spoilt && slices.ContainsFunc(img.past.runs, func(run *upgradeRun) bool { return !run.p.gone && !run.p.n.answers() })
}

// mend is an operator who repairs what an upgrade has left spoilt.
func (img *image) mend() {
	if !img.needsOperator() || img.awaitsRollback() {
		return
	}
	img.spoilt = false
	for _, n := range img.w.nodes {
		for _, h := range n.here {
			h.spoilt = h.spoilt && (h.client == nil || h.client.img != img)
		}
	}
}
