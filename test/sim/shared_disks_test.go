package sim

import "testing"

// vm0 on n1 and vm2 on n3 share a disk, as the members of a cluster file system do. vm0 has written last, and so has its lock.
func TestPredictionForAVMWithASharedDisk(t *testing.T) {
	p := play(t, "guests 1\nprefer one n2\nat 40s predicted-pull-plug n3\nrun 150s", func(w *World) {
		peer, lost := w.cloud.vms[0], w.cloud.vms[2]
		peer.Needs.SharedImages = []string{"one/shared"}
		lost.Needs.SharedImages = peer.Needs.SharedImages
		w.cloud.disks["one/shared"] = &vmDisk{owner: peer.copies[0].client}
	})
	if lost := p.cloud.vms[2]; p.cloud.runsWell(lost) {
		t.Errorf("the storage fence has covered %s", lost.Name())
	}
	if p.openPredictions > 0 { // a warning is watched for a short time, and a promise until its deadline
		t.Error("its restart was promised")
	}
}
