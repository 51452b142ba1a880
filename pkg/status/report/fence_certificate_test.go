package report

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestChangedCertificateIsAProblemWithItsStep(t *testing.T) {
	const cause = "its certificate has changed"
	for name, fail := range map[string]func(*api.Snapshot){
		"for one node": func(s *api.Snapshot) { s.Facts.View.Nodes["a"].Report.BMCs = map[core.NodeName]string{"b": cause} },
		"for all nodes": func(s *api.Snapshot) {
			for _, node := range s.Facts.View.Nodes {
				node.Report.BMCs = map[core.NodeName]string{"b": cause}
			}
		},
		"of one of several devices": func(s *api.Snapshot) {
			s.Facts.View.Nodes["a"].Report.BMCIdentities = map[core.NodeName]core.Identity{"b": {Degraded: cause}}
		},
	} {
		snapshot := statustest.Healthy()
		fail(&snapshot)
		own := snapshot.Facts.Own["a"]
		own.ChangedCertificates = []api.ChangedCertificate{{Device: "fence_redfish 10.0.9.2", Machines: []core.NodeName{"b"}}}
		snapshot.Facts.Own["a"] = own
		problems := fmt.Sprint(status.NewStatus(snapshot, nil).Problems)
		if !strings.Contains(problems, cause) || !strings.Contains(problems, "`keepone fence accept-certificate`") {
			t.Errorf("%s: %s", name, problems)
		}
	}
}
