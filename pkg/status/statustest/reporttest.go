// Package statustest has clusters and helpers for the tests of a status, also for those of the features.
package statustest

import (
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// StartTime is the wall time at which the cluster time of these clusters is 0.
var StartTime = time.Date(2026, 3, 14, 2, 50, 0, 0, time.UTC)

// At returns a cluster time in seconds.
func At(s float64) core.Time { return core.Time(s * float64(time.Second)) }

// Event returns e with an ID, at a cluster time in seconds.
func Event(id uint64, s float64, e core.Event) core.Event {
	e.ID, e.At = id, At(s)
	e.Wall = StartTime.Add(time.Duration(s * float64(time.Second)))
	return e
}

// Healthy is a cluster of two nodes and a witness, with front on a.
func Healthy() api.Snapshot {
	node := func(name core.NodeName) core.Node {
		return core.Node{Name: name, State: core.NodeOnline, Since: At(10), BootID: core.BootID("boot/" + name)}
	}
	tried := map[core.NodeName]string{"a": "", "b": ""}
	ready := core.Report{Ready: map[core.ServiceName]core.Ready{"front": {OK: true, CanCutOff: true}}, BMCs: tried, DocumentDigest: "d1"}
	seen := func(name string, report core.Report) core.NodeView {
		report.BootID = core.BootID("boot/" + name)
		return core.NodeView{Live: core.LiveOnline, Silent: 120 * time.Millisecond, Daemon: true, BootID: report.BootID, Report: &report}
	}
	links := map[int]time.Duration{0: 120 * time.Millisecond, 1: 90 * time.Millisecond}
	address := func(last byte) []netip.Addr {
		return []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, last}), netip.AddrFrom4([4]byte{10, 0, 1, last})}
	}
	return api.Snapshot{
		State: core.State{
			Cluster: "demo-1", Level: core.OldestLevel, Document: core.Document{Digest: "d1", Version: 3},
			Spec: core.Spec{
				Cluster: "demo", Manager: core.ManagerKeepone, Timing: core.Timing{Suspect: time.Second},
				Fencing: core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}},
				Nodes: []core.NodeSpec{
					{Name: "a", Links: address(1), BMC: &core.BMCSpec{}},
					{Name: "b", Links: address(2), BMC: &core.BMCSpec{}},
					{Name: "w", Links: address(3), Witness: true},
				},
				Services: []core.ServiceSpec{{Name: "front", Network: core.NetworkSpec{Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.2.10/24")}}}},
			},
			Nodes: map[core.NodeName]core.Node{"a": node("a"), "b": node("b"), "w": node("w")},
			Services: map[core.ServiceName]core.Service{"front": {
				Name: "front", Epoch: 7, Grant: &core.Grant{Node: "a", BootID: "boot/a", Epoch: 7, Phase: core.PhaseRunning, Since: At(60)},
			}},
			History: []core.Event{Event(1, 5, core.Event{Kind: core.EventConfig, Reason: "cluster founded"})},
		},
		Facts: api.Facts{
			Self: "a", Leader: "b", Quorum: true, At: StartTime.Add(15 * time.Minute),
			View: core.View{Self: "b", Settled: true, Voters: []core.NodeName{"a", "b", "w"}, Nodes: map[core.NodeName]core.NodeView{
				"a": seen("a", ready), "b": seen("b", ready), "w": seen("w", core.Report{BMCs: tried, DocumentDigest: "d1"}),
			}},
			Own:   map[core.NodeName]api.Own{"a": {Ceph: &api.CephOutlook{Expires: At(1e6)}}},
			BMC:   map[core.NodeName]string{},
			Links: map[core.NodeName]map[int]time.Duration{"a": links, "b": links, "w": links},
		},
	}
}

// Lost is the same cluster after the loss of a and its BMC. b's storage is not ready.
func Lost() api.Snapshot {
	snapshot := Healthy()
	s := &snapshot.State
	a := s.Nodes["a"]
	a.State, a.Since = core.NodeDown, At(893)
	a.Reason = "silent for 3.1s on every link"
	s.Nodes["a"] = a
	s.Fences = []core.Fence{{
		ID: 40, Node: "a", BootID: "boot/a", Attempt: 2, State: core.FenceFailed, Reason: "silent for 3.1s",
		Note: "bmc-off: 10.0.9.1 does not answer; storage: front: Ceph does not answer within 5s",
	}}
	s.Requests = []core.Request{{ID: 41, Kind: core.RequestDrain, Node: "a", By: "root on b", State: core.RequestOpen, Answer: "front is still on a"}}
	snapshot.Facts.View.Nodes["a"] = core.NodeView{Live: core.LiveDown, Silent: 8200 * time.Millisecond}
	snapshot.Facts.Links["a"] = map[int]time.Duration{0: 8200 * time.Millisecond, 1: 8300 * time.Millisecond}
	snapshot.Facts.BMC["a"] = "no answer in time: check the BMC's address, its power and the network to it"
	b := snapshot.Facts.View.Nodes["b"]
	b.Watchdog = 30 * time.Second
	tried := map[core.NodeName]string{"a": "no answer in time: check the BMC's address, its power and the network to it", "b": ""}
	snapshot.Facts.View.Nodes["w"].Report.BMCs = tried
	b.Report = &core.Report{DocumentDigest: "d1", BMCs: tried, Ready: map[core.ServiceName]core.Ready{"front": {Reason: "Ceph does not answer within 5s"}}}
	snapshot.Facts.View.Nodes["b"] = b
	return snapshot
}

// RefuseLogin lets the node by report that the BMC of a machine refuses its password.
func RefuseLogin(snapshot *api.Snapshot, by, machine core.NodeName) {
	if snapshot.Facts.Own == nil {
		snapshot.Facts.Own = map[core.NodeName]api.Own{}
	}
	own := snapshot.Facts.Own[by]
	own.BMCLoginRefused = append(own.BMCLoginRefused, machine)
	snapshot.Facts.Own[by] = own
}

// Golden compares got with a file in testdata. With GOLDEN=write it writes the file.
func Golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if os.Getenv("GOLDEN") == "write" {
		if err := os.WriteFile(path, []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// Style is that of the files in testdata, a quarter of an hour after StartTime.
var Style = terminal.Style{Now: StartTime.Add(15 * time.Minute), Width: 80}

// JSON returns a value as the files in testdata have it.
func JSON(t *testing.T, v any) string {
	t.Helper()
	text, err := json.MarshalIndent(v, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	return string(text) + "\n"
}

// Text returns what a function such as report.StatusText writes about v on a small screen, and then with
// --all if that differs.
func Text[T any](t *testing.T, write func(io.Writer, T, terminal.Style) error, v T) string {
	t.Helper()
	var short, all strings.Builder
	small := Style
	small.Lines = terminal.Screen
	if err := errors.Join(write(&short, v, small), write(&all, v, Style)); err != nil {
		t.Fatal(err)
	}
	if short.String() == all.String() {
		return all.String()
	}
	lines := strings.Split(strings.TrimSuffix(short.String(), "\n"), "\n")
	if len(lines) > terminal.Screen || slices.ContainsFunc(lines, func(line string) bool { return utf8.RuneCountInString(line) > Style.Width }) {
		t.Errorf("this does not fit on a screen:\n%s", short.String())
	}
	return short.String() + "\n-- with --all --\n" + all.String()
}
