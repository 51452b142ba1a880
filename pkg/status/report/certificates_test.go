package report

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// TestCertificateProblems: a certificate is a problem for 90 days before its end and after it. It is
// never critical, because nothing stops working.
func TestCertificateProblems(t *testing.T) {
	const day = 24 * time.Hour
	snapshot := statustest.Healthy()
	now := snapshot.Facts.At
	for name, row := range map[string]struct {
		node, ca    time.Time
		about, text string // about: empty if there is no problem
	}{
		"an old version": {},
		"years left":     {now.Add(1000 * day), now.Add(9000 * day), "", ""},
		"91 days left":   {now.Add(91 * day), now.Add(9000 * day), "", ""},
		"89 days left":   {now.Add(89 * day), now.Add(9000 * day), "node b", "its certificate expires on " + now.Add(89*day).UTC().Format(time.DateOnly)},
		"ended":          {now.Add(-day), now.Add(9000 * day), "node b", "its certificate expired on "},
		"the CA's ends":  {now.Add(1000 * day), now.Add(day), "cluster", "the certificate of its CA expires on "},
		"the CA's ended": {now.Add(1000 * day), now.Add(-day), "cluster", "no node can join or be replaced"},
	} {
		snapshot.Facts.Own = map[core.NodeName]api.Own{"b": {Certificate: api.Validity{Node: row.node, CA: row.ca}}}
		st := status.NewStatus(snapshot, nil)
		var found []status.Problem
		for _, p := range st.Problems {
			if strings.Contains(p.Text, "certificate") {
				found = append(found, p)
			}
		}
		switch {
		case row.about == "" && len(found) > 0, row.about != "" && len(found) != 1:
			t.Errorf("%s: %+v", name, found)
		case row.about != "" && (found[0].About != row.about || !strings.Contains(found[0].Text, row.text) || found[0].Severity != core.SeverityWarning || found[0].Next == ""):
			t.Errorf("%s: %+v", name, found[0])
		}
		want := ""
		if !row.node.IsZero() {
			want = row.node.UTC().Format(time.RFC3339)
		}
		if got := st.Nodes[1].CertificateEnds; got != want {
			t.Errorf("%s: certificateEnds is %q, want %q", name, got, want)
		}
	}
}
