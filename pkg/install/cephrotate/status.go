package cephrotate

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/status"
)

// ownReport is part of a node's report while it has something to say about a rotation.
var ownReport api.Field[*Report] = "CephKey"

func (n *node) addOwn(own *api.Own) {
	user, _ := n.user.Get()
	if found := n.report(user); found.Problem != "" || len(found.OldMappings) > 0 {
		ownReport.Set(&own.Extra, &found)
	}
}

// Status is the rotation's part of a status.
var Status = status.Feature{Problems: func(snapshot api.Snapshot, _ status.Status, problems *status.Problems) {
	problems.Add(failedSwitches(snapshot)...)
	problems.Add(unfinished(snapshot)...)
}}

// doctorChecks returns the same findings as lines of `keepone doctor`.
func doctorChecks(snapshot api.Snapshot) []api.Check {
	const what = "Ceph key"
	var checks []api.Check
	for _, finding := range failedSwitches(snapshot) {
		checks = append(checks, finding.Check(what))
	}
	for _, finding := range unfinished(snapshot) {
		checks = append(checks, finding.Note(what))
	}
	return checks
}

func failedSwitches(snapshot api.Snapshot) []status.Finding {
	r := load(&snapshot.State)
	var findings []status.Finding
	for _, name := range snapshot.State.NodeNames() {
		found := ownReport.Of(snapshot.Facts.Own[name].Extra)
		if found == nil || found.Problem == "" {
			continue
		}
		findings = append(findings, status.Finding{
			Kind: kindUser, Subject: status.AboutNode(name),
			Title: status.It("can't switch to Ceph's user client.%s", r.Current), Cause: found.Problem,
			Effect: "The node can't take over a service with the old key once the old user is deleted",
			Steps:  []string{"correct the cause, and the node switches by itself"},
		})
	}
	return findings
}

// unfinished returns a finding while a rotation is in progress. No step of a rotation runs without an operator.
func unfinished(snapshot api.Snapshot) []status.Finding {
	r := load(&snapshot.State)
	finding := status.Finding{
		Kind: kindRotation, Subject: status.AboutCluster(), Title: status.Complete("the rotation of the Ceph key is unfinished"),
	}
	switch r.Phase {
	case phaseNone:
		return nil
	case phasePreparing:
		finding.Cause = fmt.Sprintf("the nodes have not switched from client.%s to client.%s", r.From, r.To)
		finding.Steps = []string{"run `keepone ceph rotate-key` again, or cancel it with `keepone ceph rotate-key --cancel`"}
	case phaseCancelling:
		finding.Cause = fmt.Sprintf("it was cancelled, but the unused client.%s may still exist", r.To)
		finding.Steps = []string{"run `keepone ceph rotate-key --cancel` again"}
	case phaseSwitched, phaseRetiring:
		finding.Cause = fmt.Sprintf("Ceph may still accept the old key of client.%s", r.From)
		finding.Steps = []string{finishAdvice(snapshot, r)}
	}
	return []status.Finding{finding}
}

func finishAdvice(snapshot api.Snapshot, r Rotation) string {
	advice := ""
	for _, name := range snapshot.State.NodeNames() {
		found := ownReport.Of(snapshot.Facts.Own[name].Extra)
		if found == nil {
			continue
		}
		for _, service := range found.OldMappings {
			advice += fmt.Sprintf("%s, because its volume is mapped with that key; ", remapAdvice(&snapshot.State, service))
		}
	}
	if advice != "" {
		advice += "then "
	}
	return advice + fmt.Sprintf("run `keepone ceph rotate-key` to delete client.%s", r.From)
}

// The kinds of this feature's problems.
var (
	kindUser = status.Declare(status.Kind{
		ID: "ceph-user", Title: "A node can't switch to the new Ceph key", Rank: status.RankAtRisk,
		Help: "Correct the cause that the status names. The node then switches by itself",
	})
	kindRotation = status.Declare(status.Kind{
		ID: "ceph-key-rotation", Title: "A rotation of the Ceph key is unfinished", Rank: status.RankNotice,
		Help: "Run `keepone ceph rotate-key`, which shows the [next step](../how-to/rotate-ceph-key.md)",
	})
)
