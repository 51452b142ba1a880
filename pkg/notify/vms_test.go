package notify

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

func TestMessageAboutVMsNamesAStorageFence(t *testing.T) {
	for proof, want := range map[core.ProofKind]bool{core.ProofStorage: true, core.ProofBMCOff: false} {
		e := core.Event{Kind: core.EventVMs, Node: "n1", Proof: proof, Reason: "1 VM of n1 runs again on n2 after 18 s"}
		n := new(writer).vms(history.Decode(e), false, nil)
		if strings.Contains(n.what, "cut n1 off from Ceph") != want || n.severity != core.SeverityWarning {
			t.Errorf("%s: %+v", proof, n)
		}
	}
}
