package metrics

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// twoNodes is a cluster in which a leads and holds front, and b is down and being fenced.
func twoNodes() api.Snapshot {
	link := func(last byte) []netip.Addr { return []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, last})} }
	return api.Snapshot{
		State: core.State{
			Spec: core.Spec{
				Cluster: "test", Timing: core.Timing{Suspect: time.Second},
				Nodes:    []core.NodeSpec{{Name: "a", Links: link(1), BMC: &core.BMCSpec{}}, {Name: "b", Links: link(2), BMC: &core.BMCSpec{}}},
				Services: []core.ServiceSpec{{Name: "front"}},
			},
			Nodes: map[core.NodeName]core.Node{"a": {Name: "a", State: core.NodeOnline}, "b": {Name: "b", State: core.NodeDown}, "c": {Name: "c", State: core.NodeOnline}},
			Services: map[core.ServiceName]core.Service{"front": {
				Name: "front", Epoch: 7, Grant: &core.Grant{Node: "a", Epoch: 7, Phase: core.PhaseRunning}, Backup: core.LastBackup{Time: time.Unix(0, 0)},
			}},
			Fences:  []core.Fence{{ID: 1, Node: "b", State: core.FenceRequested}},
			History: []core.Event{{ID: 3, Kind: core.EventFailover, Service: "front"}, {ID: 4, Kind: core.EventNode, Node: "b"}},
		},
		Facts: api.Facts{
			Self: "a", Leader: "a", Quorum: true, At: time.Unix(3600, 0),
			View: core.View{Self: "a", Nodes: map[core.NodeName]core.NodeView{
				"a": {Live: core.LiveOnline, Report: &core.Report{
					Uplinks: map[core.ServiceName]core.Uplink{"front": {For: 1}},
					Ready:   map[core.ServiceName]core.Ready{"front": {OK: true}},
					Caches:  map[core.ServiceName]core.Cache{"front": {Problem: "its disk has failed", ReadHits: 30, ReadMisses: 10}},
				}},
				"b": {Live: core.LiveDown},
				"c": {Live: core.LiveOnline, Daemon: true, Report: &core.Report{BMCs: map[core.NodeName]string{"a": ""}}},
			}},
			Own:   map[core.NodeName]api.Own{"a": {Extra: api.Extra{string(volume.OwnUse): map[core.ServiceName]volume.Use{"front": {Size: 2 << 30, Used: 1e9}}}}},
			BMC:   map[core.NodeName]string{"b": "wrong password"},
			Links: map[core.NodeName]map[int]time.Duration{"a": {0: 120 * time.Millisecond}},
		},
	}
}

func scrape(t *testing.T, status func() api.Snapshot) (page func() string) {
	t.Helper()
	return scrapeCounted(t, status, openCounters(t.TempDir()))
}

func openCounters(dataDir string) *counters {
	return loadCounters(dataDir, slog.New(slog.DiscardHandler))
}

func scrapeCounted(t *testing.T, status func() api.Snapshot, counters *counters) (page func() string) {
	t.Helper()
	handler, err := handler(status, features.Views, counters)
	if err != nil {
		t.Fatal(err)
	}
	return func() string { return get(t, handler) }
}

func get(t testing.TB, handler http.Handler) string {
	t.Helper()
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if w.Code != 200 {
		t.Fatalf("scrape: %d %s", w.Code, w.Body)
	}
	return w.Body.String()
}

func TestMetrics(t *testing.T) {
	page := scrape(t, twoNodes)()
	for _, want := range []string{
		`keepone_quorum 1`,
		`keepone_backup_age_seconds{service="front"} 3600`,
		`keepone_cache_working{holder="a",service="front"} 0`,
		`keepone_volume_size_bytes{holder="a",service="front"} 2.147483648e+09`,
		`keepone_volume_used_bytes{holder="a",service="front"} 1e+09`,
		`keepone_cache_reads_total{hit="yes",holder="a",service="front"} 30`,
		`keepone_cache_dirty_bytes{holder="a",service="front"} 0`,
		`keepone_leader{node="a"} 1`, `keepone_leader{node="b"} 0`,
		`keepone_maintenance 0`,
		`keepone_node_state{node="a",state="online"} 1`, `keepone_node_state{node="b",state="down"} 1`, `keepone_node_state{node="b",state="online"} 0`,
		`keepone_service_state{holder="a",service="front",state="running"} 1`, `keepone_service_state{holder="a",service="front",state="promoted"} 0`,
		`keepone_service_epoch{service="front"} 7`,
		`keepone_failovers_total{service="front"} 1`,
		`keepone_heartbeat_silent_seconds{link="1",node="a"} 0.12`,
		`keepone_fence_open 1`,
		`keepone_bmc_ready{node="a"} 1`, `keepone_bmc_ready{node="b"} 0`,
		`keepone_storage_ready{node="a",service="front"} 1`,
		`keepone_service_network{node="a",service="front"} 1`,
	} {
		if !strings.Contains(page, want+"\n") {
			t.Errorf("no %q", want)
		}
	}
	if strings.Contains(page, `keepone_heartbeat_silent_seconds{link="1",node="b"}`) {
		t.Error("a link without a heartbeat has an age")
	}
	if t.Failed() {
		t.Log(page)
	}
}

func TestMetricsWithoutCluster(t *testing.T) {
	page := scrape(t, func() api.Snapshot { return api.Snapshot{} })()
	if !strings.Contains(page, "keepone_quorum 0\n") {
		t.Errorf("a node without a cluster:\n%s", page)
	}
}

func TestFailoversNeverDecrease(t *testing.T) {
	look := twoNodes()
	page := scrape(t, func() api.Snapshot { return look })
	page()
	page()                                                                                 // does not count the same event twice
	look.State.History = []core.Event{{ID: 9, Kind: core.EventFailover, Service: "front"}} // the history no longer has the first one
	if got := page(); !strings.Contains(got, `keepone_failovers_total{service="front"} 2`+"\n") {
		t.Errorf("two failovers happened:\n%s", got)
	}
}

// TestFailoversOverRestarts: a new daemon continues with the counts of the last one, although the
// history has fewer events by then.
func TestFailoversOverRestarts(t *testing.T) {
	dir := t.TempDir()
	look := twoNodes()
	for i, row := range []struct {
		cluster string
		event   uint64 // the one failover that the history has
		want    string
	}{{"c1", 3, "1"}, {"c1", 9, "2"}, {"c1", 9, "2"}, {"c1", 12, "3"}, {"", 12, "3"}, {"c2", 2, "1"}} {
		look.State.Cluster, look.State.History = row.cluster, []core.Event{{ID: row.event, Kind: core.EventFailover, Service: "front"}}
		counters := openCounters(dir) // of a new daemon
		if got := scrapeCounted(t, func() api.Snapshot { return look }, counters)(); !strings.Contains(got, `keepone_failovers_total{service="front"} `+row.want+"\n") {
			t.Errorf("%d: not %s:\n%s", i, row.want, got)
		}
		if err := counters.save(); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, CountersFile), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := openCounters(dir).failovers(look.State)["front"]; got != 1 {
		t.Errorf("with a file that can't be read: %d", got)
	}
}

func TestNoCounterOfARemovedService(t *testing.T) {
	look := twoNodes()
	look.State.Spec.Services = nil
	look.State.Services = map[core.ServiceName]core.Service{"front": {Name: "front", Epoch: 7}}
	if page := scrape(t, func() api.Snapshot { return look })(); strings.Contains(page, `service="front"`) {
		t.Errorf("a removed service has metrics:\n%s", page)
	}
}

// TestProbeMetrics: each probe of a running service has one series, whether it fails or not.
func TestProbeMetrics(t *testing.T) {
	look := twoNodes()
	look.State.Spec.Services[0].Probes = []core.ProbeSpec{
		{Kind: "opennebula", Port: 2633}, {Kind: "http", Port: 2616, Path: "/", Action: core.ActionWarn}, {Kind: "http", Port: 2616, Action: core.ActionWarn},
	}
	look.Facts.Failing = api.FailedProbes{"a": {"front": {{Probe: "http:2616", WarnOnly: true}}}}
	var got []string
	collectProbes(look, func(_ *prometheus.Desc, value float64, labels ...string) {
		got = append(got, strings.Join(labels, " ")+map[float64]string{0: " passes", 1: " fails"}[value])
	})
	if want := []string{"front a opennebula:2633 restart passes", "front a http:2616 warn fails"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	look.Facts.View.Nodes["a"] = core.NodeView{}
	collectProbes(look, func(*prometheus.Desc, float64, ...string) { t.Error("a metric although the holder sends no report") })
}
