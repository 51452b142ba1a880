package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// stuck is a cluster whose holder has been lost with its BMC for a minute.
func stuck() api.Snapshot {
	s := statustest.Lost()
	s.Facts.Now = statustest.At(900)
	s.State.Fences[0].Ordered, s.State.Requests = statustest.At(843), nil
	a := s.State.Nodes["a"]
	a.LastHeartbeat = statustest.At(840)
	s.State.Nodes["a"] = a
	s.Facts.View.Nodes["a"] = core.NodeView{Live: core.LiveDown, Silent: time.Minute}
	return s
}

// large has 15 nodes, of which five have lost power, and 100 hosts whose BMCs do not answer.
func large() api.Snapshot {
	s := statustest.Healthy()
	for i := range 12 {
		name := core.NodeName(fmt.Sprint("n", i+1))
		s.State.Spec.Nodes = append(s.State.Spec.Nodes, core.NodeSpec{Name: name})
		s.State.Nodes[name] = core.Node{Name: name, State: core.NodeOnline, Since: statustest.At(10), BootID: "boot/b"}
		s.Facts.View.Nodes[name] = s.Facts.View.Nodes["b"]
		if i >= 7 {
			s.State.Nodes[name] = core.Node{Name: name, State: core.NodeDown, Since: statustest.At(800)}
			s.Facts.View.Nodes[name] = core.NodeView{Live: core.LiveDown, Silent: 103 * time.Second}
		}
	}
	s.Facts.View.Voters = []core.NodeName{"a", "b", "n1", "n2", "w"}
	for i := range 100 {
		name := core.NodeName(fmt.Sprint("kvm", i+1))
		s.State.Spec.Hosts = append(s.State.Spec.Hosts, core.HostSpec{Name: name})
		s.Facts.BMC[name] = fmt.Sprintf("a says: 10.0.9.%d does not answer", i+1)
	}
	return s
}

// muted returns the cluster with a mute that has begun a minute ago, and lasts for a day.
func muted(t *testing.T, s api.Snapshot, id string) api.Snapshot {
	t.Helper()
	put, err := status.MuteTable.Put(&s.State, id, status.StoredMute{For: 24 * time.Hour, By: "anna (web page) on b"})
	if err != nil {
		t.Fatal(err)
	}
	s.Facts.Now = statustest.At(900)
	s.State.Tables = map[core.TableName]map[string]core.Row{put.Table: {id: {Value: put.Value, At: statustest.At(840), Wall: s.Facts.At.Add(-time.Minute)}}}
	return s
}

func summary(s api.Snapshot) string {
	var lines []string
	for _, c := range status.NewStatus(s, nil).Cards {
		lines = append(lines, fmt.Sprintf("%s wait=%t %s %q", c.ID, c.Wait, c.Title, c.Steps))
	}
	return strings.Join(lines, "\n")
}

func ordered(by string) api.Snapshot {
	s := statustest.Healthy()
	s.Facts.Now = statustest.At(900)
	front := s.State.Services["front"]
	front.Move = &core.Move{From: "a", Epoch: 7, Request: 39, FenceHolder: true}
	s.State.Services["front"] = front
	s.State.Requests = []core.Request{{ID: 39, Kind: core.RequestFailover, Service: "front", By: by, State: core.RequestOpen}}
	s.State.Fences = []core.Fence{{ID: 40, Node: "a", BootID: "boot/a", State: core.FenceRequested, MayPowerOff: true, Ordered: statustest.At(898)}}
	return s
}

func TestCards(t *testing.T) {
	suspect, drained := statustest.Healthy(), statustest.Healthy()
	suspect.State.Nodes["a"] = core.Node{Name: "a", State: core.NodeSuspect, BootID: "boot/a"}
	suspect.Facts.View.Nodes["a"] = core.NodeView{Live: core.LiveSuspect, Silent: 1500 * time.Millisecond}
	drained.State.Nodes["w"] = core.Node{Name: "w", State: core.NodeOnline, BootID: "boot/w", Standby: true}
	for name, c := range map[string]struct {
		cluster api.Snapshot
		want    string
	}{
		"a failover that a person ordered": {ordered("root on b"), "fence/a wait=true Failover requested by root []"},
		"a drill":                          {ordered("anna (web page) on b" + core.DrillSuffix), "fence/a wait=true Drill requested by anna []"},
		"a holder that is silent":          {suspect, "lost/a wait=true Checking whether a has failed []"},
		"a drained node":                   {drained, "drained/w wait=false w is drained, and runs no services [\"When your work on it is done: `keepone undrain w`.\"]"},
		"a fence that is stuck": {stuck(), "lost/a wait=false Front-end is down: a stopped responding " +
			"[\"Go to a.\" \"Pull its power cord, or both if it has two.\" \"Only then, on another node: `keepone fence confirm a`.\"]\n" +
			"storage/b wait=false b can't run front [\"Fix the cause. Until then it is not a candidate.\"]"},
	} {
		if got := summary(c.cluster); got != c.want {
			t.Errorf("%s:\n%s\nwant\n%s", name, got, c.want)
		}
	}
}

// TestEachProblemHasOneCard: no problem is lost in the grouping, and no two cards have one ID.
func TestEachProblemHasOneCard(t *testing.T) {
	for i, snapshot := range []api.Snapshot{stuck(), large(), isolated(), unfenceable(), hanging(), poolFull(), fullVolume(), withHosts()} {
		s, cards := status.NewStatus(snapshot, nil), map[string]int{}
		for _, c := range s.Cards {
			cards[c.ID] += max(len(c.Details), 1)
		}
		if len(cards) != len(s.Cards) {
			t.Errorf("%d: the IDs are %v", i, slices.Collect(maps.Keys(cards)))
		}
		for _, p := range s.Problems {
			if _, has := cards[p.Card]; !has || p.Kind == nil {
				t.Errorf("%d: %+v has no card", i, p)
			}
		}
	}
}

// TestNoQuorumOffersNoRecovery: the first step brings nodes back. Recovery is only in the manual.
func TestNoQuorumOffersNoRecovery(t *testing.T) {
	cards := status.NewStatus(isolated(), nil).Cards
	if len(cards) != 1 || cards[0].Steps[0] != "If they are off, power on b or w. For b: `keepone power on b`." || strings.Contains(fmt.Sprint(cards[0].Steps), "recover") || cards[0].Manual == nil {
		t.Errorf("%+v", cards)
	}
}

// TestLostServiceCountsFromTheLoss: its time is not that of its last start.
func TestLostServiceCountsFromTheLoss(t *testing.T) {
	if got := status.NewStatus(stuck(), nil).Services[0].Since; got != "2026-03-14T03:04:00Z" {
		t.Errorf("since %s", got)
	}
}

// TestBMCThatOthersHaveNotTried: their last success may be older than the failure.
func TestBMCThatOthersHaveNotTried(t *testing.T) {
	for lasts, want := range map[time.Duration]string{20 * time.Second: "Not tried yet by the others", 2 * time.Minute: "but other nodes can"} {
		s := unfenceable()
		s.Facts.Own = map[core.NodeName]api.Own{"w": {BMCFailing: map[core.NodeName]time.Duration{"a": lasts}}}
		if got := status.NewStatus(s, nil); !hasProblem(got, "node a", want) {
			t.Errorf("after %s: %+v", lasts, got.Problems)
		}
	}
}

func TestMute(t *testing.T) {
	ended := muted(t, withHosts(), "bmc/kvm9")
	ended.Facts.Now = ended.Facts.Now.Add(24 * time.Hour)
	for name, c := range map[string]struct {
		cluster api.Snapshot
		want    bool
	}{
		"its ID": {muted(t, withHosts(), "bmc/kvm9"), true}, "its kind": {muted(t, withHosts(), "bmc"), true}, "another one": {muted(t, withHosts(), "bmc/kvm8"), false},
		"it has ended": {ended, false}, "it has become critical": {muted(t, stuck(), "lost/a"), false},
	} {
		if s := status.NewStatus(c.cluster, nil); (s.Cards[0].Muted != nil) != c.want || s.Problems[0].Muted != c.want {
			t.Errorf("%s: %+v", name, s.Cards[0])
		}
	}
}

func TestMuteOfCriticalCard(t *testing.T) {
	const whileCritical, whileWarning = `{"For":86400000000000,"Critical":true}`, `{"For":86400000000000}`
	down := func(host string, mutable bool) status.Finding {
		return status.Finding{Kind: status.KindVMs, Subject: status.AboutHost(host), Title: status.Fact("VM web is down"), Mutable: mutable}
	}
	for name, c := range map[string]struct {
		problems []status.Finding
		id, row  string
		want     bool
	}{
		"by its ID":                      {[]status.Finding{down("k1", true)}, "guests/k1", whileCritical, true},
		"one of several alike":           {[]status.Finding{down("k1", true), down("k2", true), down("k3", true)}, "guests/k1", whileCritical, true},
		"by its kind":                    {[]status.Finding{down("k1", true)}, "guests", whileCritical, false},
		"it has become critical":         {[]status.Finding{down("k1", true)}, "guests/k1", whileWarning, false},
		"another problem is not mutable": {[]status.Finding{down("k1", true), down("k1", false)}, "guests/k1", whileCritical, false},
	} {
		snapshot := statustest.Healthy()
		snapshot.State.Tables = map[core.TableName]map[string]core.Row{status.MuteTable.Name: {c.id: {Value: c.row, At: snapshot.Facts.Now}}}
		feature := status.Feature{Problems: func(_ api.Snapshot, _ status.Status, list *status.Problems) {
			list.AddAs(status.RankServiceDown, c.problems...)
		}}
		card, _ := status.NewStatus(snapshot, []status.Feature{feature}).Card("guests/k1")
		if card.ID != "guests/k1" || (card.Muted != nil) != c.want {
			t.Errorf("%s: %+v", name, card)
		}
	}
}
