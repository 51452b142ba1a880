package page

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/web"
)

// pages are the samples, each as a whole page.
func pages(t testing.TB) map[string]func(io.Writer) error {
	t.Helper()
	all := map[string]func(io.Writer) error{
		"login":        func(w io.Writer) error { return Login(w, "") },
		"login-failed": func(w io.Writer) error { return Login(w, "This token is not valid. It may have expired.") },
	}
	for name, sample := range map[string]func() api.Snapshot{
		"healthy": healthy, "moving": moving, "moved": moved, "stuck": stuck, "alone": alone, "maintenance": maintenance, "large": large, "hostile": hostile, "pacemaker": managed,
		"empty": func() api.Snapshot { return api.Snapshot{Facts: api.Facts{Self: "n2"}} },
	} {
		v := view(t, sample(), web.RoleOperate)
		all[name] = func(w io.Writer) error { return Document(w, v) }
	}
	for name, sample := range map[string]func(testing.TB) scene{
		"cloud": cloud, "lost-host": lostHost, "on-battery": onBattery, "low-battery": lowBattery, "charging": waitingForCharge,
		"roll": rolling, "halted-roll": haltedRoll, "large-cloud": largeCloud,
	} {
		v := sample(t).view(t, Query{})
		all[name] = func(w io.Writer) error { return Document(w, v) }
	}
	selected := unprotected(t).view(t, Query{Host: "n2"})
	all["unprotected"] = func(w io.Writer) error { return Document(w, selected) }
	notice, _ := plan.NoticeOfStart(waitingForCharge(t).Facts.Own["n3"])
	all["login-charging"] = func(w io.Writer) error { return LoginWithNotice(w, "", &notice) }
	looks := view(t, healthy(), web.RoleView)
	all["view"] = func(w io.Writer) error { return Document(w, looks) }
	refused := view(t, healthy(), web.RoleOperate)
	refused.Notice, refused.Refused = "Refused: can't run a drill now: n2 is not healthy, so two nodes would be missing: see `keepone status`", true
	all["refused"] = func(w io.Writer) error { return Document(w, refused) }
	for name, a := range map[string]Action{
		"switchover":     {Kind: Switchover, Service: "one", Text: "one stops on n1, releases its volume, and starts on another node."},
		"maintenance-on": {Kind: MaintenanceOn, Text: "Until its end nothing is started, moved or fenced. Running services continue."},
		"drill-failover": {
			Kind: DrillFailover, Service: "one", Type: "one", Problem: "You typed \"on\". Nothing was done.",
			Text: "one will be taken from n1 as if n1 hung: the storage of one is cut off there. Virtual machines on n1 continue. n1 is powered off, and on again, only if the cut-off fails. one is down until it responds on n2, about 4.1s.",
		},
	} {
		all["confirm-"+name] = func(w io.Writer) error { return Confirm(w, refused, a) }
	}
	return all
}

var assetHash = regexp.MustCompile(`-[0-9a-f]{12}\.`)

// TestGolden compares each page with a file in testdata. GOLDEN=write writes the files.
func TestGolden(t *testing.T) {
	for name, write := range pages(t) {
		t.Run(name, func(t *testing.T) {
			var b bytes.Buffer
			if err := write(&b); err != nil {
				t.Fatal(err)
			}
			got := assetHash.ReplaceAll(b.Bytes(), []byte("-HASH."))
			path := filepath.Join("testdata", name+".html")
			if os.Getenv("GOLDEN") == "write" {
				if err := os.WriteFile(path, got, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(got, want) {
				t.Errorf("%s differs. If the change is wanted: make golden", path)
			}
		})
	}
}

func TestAssets(t *testing.T) {
	for file := range assets {
		path, err := assetPath(file)
		if err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		Assets().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if w.Code != http.StatusOK || w.Header().Get("Content-Type") == "" || !strings.Contains(w.Header().Get("Cache-Control"), "immutable") {
			t.Errorf("%s: %d %v", path, w.Code, w.Header())
		}
	}
	w := httptest.NewRecorder()
	Assets().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/assets/page.css", nil))
	if w.Code != http.StatusNotFound {
		t.Errorf("a name without its hash: %d", w.Code)
	}
}
