package doctor

import (
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// storageKind contains what the checks do differently for an RBD image and for a LUN.
type storageKind struct {
	// problem returns why no node can start the service on the inspected volume, or "" if one can.
	problem func(storage.Image, core.State, core.ServiceSpec) string
	// describe returns the text of `keepone doctor` for a node that could start the service.
	describe func(core.Ready) string
	// inCeph: the volume is part of the survey of Ceph, and the kernel limits its number of snapshots.
	inCeph bool
}

func storageOf(volume core.VolumeSpec) storageKind {
	if volume.LUN != "" {
		return storageKind{problem: lunProblem, describe: describeLUN}
	}
	return storageKind{problem: imageProblem, describe: describeImage, inCeph: true}
}

func describeImage(ready core.Ready) string {
	const text = "image opens, clients can be cut off"
	if ready.FixesBlocklist {
		return text
	}
	return text + "; if an operator put this node on Ceph's blocklist for a limited time, remove that entry yourself " +
		"(/usr/share/doc/keepone/how-to/ceph.md, Ceph maintenance)"
}

// lunProblem returns what the helper process has found in the LUN's header and reservations.
func lunProblem(lun storage.Image, _ core.State, _ core.ServiceSpec) string { return lun.Problem }

func describeLUN(ready core.Ready) string {
	if ready.CanCutOff {
		return "the LUN responds, and its reservations survive a power failure of the target"
	}
	return "the LUN responds. Its target can't cut a holder off, so a failover needs the BMC"
}
