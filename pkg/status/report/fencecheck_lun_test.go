package report

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// A node that can start a service on a LUN is not listed as one that can cut its holder off, if the target can't.
func TestFenceCheckOfTargetWithoutProof(t *testing.T) {
	for _, canCutOff := range []bool{true, false} {
		s := statustest.Healthy()
		s.State.Spec.Services[0].Volume.LUN = core.LUNPrefix + "1"
		s.Facts.View.Nodes["b"].Report.Ready["front"] = core.Ready{OK: true, CanCutOff: canCutOff}
		listed := false
		for _, node := range status.NewFenceCheck(api.FenceCheck{Look: s}, nil).Nodes {
			for _, by := range node.Results {
				listed = listed || len(by.Storage) > 0
			}
		}
		if listed != canCutOff {
			t.Errorf("the target can cut off: %t; listed: %t", canCutOff, listed)
		}
	}
}
