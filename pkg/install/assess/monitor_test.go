package assess

import (
	"context"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// monitorOnFrontEnd is a site as one-deploy's example for hyperconverged Ceph creates it: the OSDs run on the hosts, and the
// only monitor on the machine of the front-end.
type monitorOnFrontEnd struct{ *site }

func (s monitorOnFrontEnd) Run(ctx context.Context, argv ...string) (string, error) {
	responses := map[string]string{
		"quorum_status": `{"quorum": [0], "quorum_names": ["front"], "monmap": {"mons": [{"rank": 0, "name": "front", ` +
			`"public_addrs": {"addrvec": [{"type": "v2", "addr": "10.77.7.6:3300"}]}}]}}`,
		"mon metadata": `[{"name": "front", "hostname": "front"}]`,
	}
	query := cephQuery.FindStringSubmatch(withoutQuotes.Replace(argv[len(argv)-1]))
	if query == nil || responses[query[1]] == "" {
		return s.site.Run(ctx, argv...)
	}
	return cephOutputBegins + "\n" + responses[query[1]] + "\nkeepone-end\n", nil
}

func TestOnlyMonitorOnTheFrontEndIsAnObstacle(t *testing.T) {
	found, err := Run(t.Context(), monitorOnFrontEnd{newSite(t)}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	if err := found.Text(&text, terminal.Style{}); err != nil {
		t.Fatal(err)
	}
	if found.Verdict == Fits || !strings.Contains(text.String(), "monitor") {
		t.Errorf("the verdict is %q, want an obstacle about the monitor:\n%s", found.Verdict, &text)
	}
}
