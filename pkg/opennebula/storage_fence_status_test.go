package opennebula

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

func TestStatusOfAStorageFence(t *testing.T) {
	for name, c := range map[string]struct {
		machine       string
		fence         StorageFence
		line, problem string
	}{
		"it is cut off":  {"b", StorageFence{Step: FenceBlocked}, "b is cut off from Ceph (192.0.2.7). keepone releases it when it is back.", ""},
		"it is released": {"b", StorageFence{Step: FenceReleased}, "", ""},
		"its release fails": {
			"b", StorageFence{Step: FenceCleaning, Failure: "libvirt hangs"}, "b is cut off from Ceph (192.0.2.7), and is being released.", "can't release it: libvirt hangs",
		},
		"a VM with a TPM was left running": {"b", StorageFence{Step: FenceReleased, Released: core.Time(100 * time.Hour), LeftRunning: []int{3}}, "", "VM 3 may have had I/O errors"},
		"that was days ago":                {"b", StorageFence{Step: FenceReleased, Released: 1, LeftRunning: []int{3}}, "", ""},
		"it was removed": {
			"gone", StorageFence{Step: FenceBlocking}, "gone is being cut off from Ceph (192.0.2.7).", "`ceph osd blocklist rm 192.0.2.7:0/0`",
		},
	} {
		c.fence.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.7")}
		put := func(s *core.State) (core.SetRow, error) { return StorageFences.Put(s, c.machine, c.fence) }
		status := status.NewStatus(withRow(t, put, 0), []status.Feature{Status})
		var p terminal.Printer
		Status.Print(&p, status)
		problem := ""
		for _, found := range status.Problems {
			if found.Kind.ID == "storage-fence" {
				problem = found.Text + found.Next
			}
		}
		if line := written(t, p.Print); line != c.line || !strings.Contains(problem, c.problem) || (problem == "") != (c.problem == "") {
			t.Errorf("%s: line %q, problem %q", name, line, problem)
		}
	}
}

func TestVMThatWaitsForAProofMayBeDown(t *testing.T) {
	loss := Loss{Down: 1, Open: true, Pending: []int{7}, Waits: AddWait(nil, ForProof, "it has a disk on NFS", 7, "db")}
	if got := problemTexts(statusOfLoss(t, loss, 0)); got != "critical: 1 VM may be down: db: VM db: it has a disk on NFS" {
		t.Error(got)
	}
}

func TestStatusNamesTheNextOwnerOfAFencedAddress(t *testing.T) {
	addresses := []netip.Addr{netip.MustParseAddr("192.0.2.7")}
	snapshot := withRow(t, func(s *core.State) (core.SetRow, error) {
		return StorageFences.Put(s, "b", StorageFence{Step: FenceBlocked, Addresses: addresses})
	}, 0)
	snapshot.State.Spec.Nodes[0].Links = addresses
	var texts string
	for _, problem := range status.NewStatus(snapshot, []status.Feature{Status}).Problems {
		texts += problem.Text
	}
	if !strings.Contains(texts, "has the address 192.0.2.7 of b, which is cut off from Ceph") {
		t.Error(texts)
	}
}
