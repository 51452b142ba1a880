package page

import (
	"bytes"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/html"

	"github.com/keepone-ha/keepone/pkg/availability"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/web"
)

// textOfPage returns the words of a page, separated by single spaces.
func textOfPage(t *testing.T, v View) string {
	t.Helper()
	var text strings.Builder
	for n := range parse(t, func(w io.Writer) error { return Document(w, v) }).Descendants() {
		if n.Type == html.TextNode {
			text.WriteString(n.Data + " ")
		}
	}
	return strings.Join(strings.Fields(text.String()), " ")
}

func TestEachSceneHasOneHeadlineAndAtMostOneCard(t *testing.T) {
	for name, c := range map[string]struct {
		scene    func(testing.TB) scene
		headline string
		urgency  urgency
		cards    int
		says     string
		never    []string
	}{
		"healthy":     {cloud, "6 VMs run, all are protected", urgencyNone, 0, "If it fails, 2 VMs would restart elsewhere", nil},
		"unprotected": {unprotected, "6 VMs run, 4 are protected", urgencySoon, 1, "If it fails, 2 VMs would stay down", nil},
		"lost host":   {lostHost, "2 VMs are down: db1, mail", urgencyNow, 1, "Power n2 on", []string{"Nothing is urgent", "tomorrow"}},
		"on battery":  {onBattery, "On battery: 64%, 13 minutes", urgencySoon, 1, "Below 30%", []string{"Nothing is urgent", "keepone power status"}},
		"low battery": {
			lowBattery, "The battery is low, so the cluster is shutting down", urgencyWait, 1, "stopped because the battery was low",
			[]string{"operator", "aintenance mode", "keepone service start"},
		},
		"charging":    {waitingForCharge, "The start waits for the battery", urgencyWait, 1, "keepone power on", []string{"You have to act"}},
		"roll":        {rolling, "A roll is at node 2 of 3: n3", urgencyWait, 1, "This is planned work", []string{"Warning", "Muted", "Undrain n3"}},
		"halted roll": {haltedRoll, "The roll has halted at n3", urgencySoon, 1, "keepone roll resume", []string{"Nothing is urgent", "Undrain n3"}},
	} {
		t.Run(name, func(t *testing.T) {
			v := c.scene(t).view(t, Query{})
			if got := v.Statement(); got.Text != c.headline || got.Urgency != c.urgency {
				t.Errorf("statement %+v, want %q, %s", got, c.headline, c.urgency)
			}
			if cards := v.Cards(); len(cards) != c.cards {
				t.Errorf("%d cards, want %d: %+v", len(cards), c.cards, cards)
			}
			text := textOfPage(t, v)
			if !strings.Contains(text, c.says) {
				t.Errorf("the page does not say %q:\n%s", c.says, text)
			}
			for _, wrong := range c.never {
				if strings.Contains(text, wrong) {
					t.Errorf("the page says %q:\n%s", wrong, text)
				}
			}
		})
	}
}

func TestForecastIsGreenOnlyIfEveryVMComesBackInBothFailures(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*scene)
		want   label
	}{
		"protected": {func(*scene) {}, label{"If it fails, 2 VMs would restart elsewhere", urgencyNone}},
		"only with the BMC": {
			func(c *scene) {
				c.report.VMs[1].Protection, c.report.VMs[1].UnpluggedTarget = opennebula.ProtectionBMCOnly, ""
			},
			label{"If its plug is pulled, 1 VM would stay down", urgencySoon},
		},
		"only by the storage fence": {
			func(c *scene) {
				c.report.VMs[1].Protection, c.report.VMs[1].Target = opennebula.ProtectionStorageOnly, ""
			},
			label{"If it fails, its VMs would restart only by the storage fence", urgencySoon},
		},
		"the leader sees something else since the reading": {func(c *scene) { c.report.ViewBasis = "other" }, label{Text: "What if it fails? Not known now"}},
		"not checked": {
			func(c *scene) { c.report.VMs[1].Protection = opennebula.ProtectionUnknown },
			label{Text: "What if it fails? Not known now"},
		},
		"the cluster has changed since the reading": {func(c *scene) { c.report.Basis = "other" }, label{Text: "What if it fails? Not known now"}},
	} {
		s := cloud(t)
		c.change(&s)
		if got := s.view(t, Query{}).forecast("n2").summary(); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestForecastIsNotGreenWithoutALoginToOpenNebula(t *testing.T) {
	v := view(t, cloud(t).Snapshot, web.RoleView)
	if got, want := v.forecast("n2").summary(), (label{Text: "If it fails, no service has to restart"}); got != want || v.VMs() != nil {
		t.Errorf("%+v, want %+v and no list of VMs", got, want)
	}
}

func TestPageIsNotCalmWhileCephComplains(t *testing.T) {
	for status, want := range map[string]urgency{"HEALTH_OK": urgencyNone, "HEALTH_WARN": urgencySoon, "HEALTH_ERR": urgencySoon} {
		v := cloud(t).view(t, Query{})
		v.Ceph.Status = status
		if got := v.Statement(); got.Urgency != want || strings.Contains(got.ToDo, "Ceph reports") != (want != urgencyNone) {
			t.Errorf("%s: %+v", status, got)
		}
	}
}

func TestOldReadingIsMarkedAndPredictsNothing(t *testing.T) {
	for name, change := range map[string]func(*scene, *Reading){
		"it is old":             func(_ *scene, r *Reading) { r.Report.At = at(time.Hour) },
		"the newest has failed": func(_ *scene, r *Reading) { r.Problem = "oned does not respond" },
		"no quorum":             func(c *scene, _ *Reading) { c.Facts.Quorum = false },
		"the front-end starts":  func(c *scene, _ *Reading) { c.State.Services["one"].Grant.Phase = core.PhaseStarting },
	} {
		c := cloud(t)
		reading := Reading{Service: "one", Report: c.currentReport(), At: now}
		change(&c, &reading)
		v := c.view(t, Query{})
		v.SetCloud(Cloud{Readings: []Reading{reading}}, c.Snapshot)
		text := textOfPage(t, v)
		if !strings.Contains(text, "may be out of date") {
			t.Errorf("%s: the list is not marked:\n%s", name, text)
		}
		isBlind := name == "no quorum" || name == "the front-end starts"
		if isBlind && (strings.Contains(text, "are protected") || !strings.Contains(text, "6 not known")) {
			t.Errorf("%s: the page counts VMs that keepone can't see:\n%s", name, text)
		}
		if strings.Contains(text, "restarts on") || strings.Contains(text, "would restart") {
			t.Errorf("%s: the page predicts:\n%s", name, text)
		}
	}
}

// OpenNebula lists such a VM as running until its host reports the crash.
func TestCrashedVMIsShownAsDown(t *testing.T) {
	c := cloud(t)
	db1 := c.report.VMs[1].ID
	put(t, &c.Snapshot, opennebula.CrashedVMs, "one", opennebula.Crashed{
		Down:  []opennebula.Crash{{VM: db1, Machine: "n2", Name: "db1"}},
		Waits: opennebula.AddWait(nil, opennebula.ForOperator, "it has reached the limit", db1, "db1"),
	})
	first := c.view(t, Query{}).index().all[0]
	if first.ID != db1 || first.Condition != opennebula.VMDown || first.Now.Reason != "it has reached the limit" {
		t.Errorf("the first VM is %+v", first)
	}
}

// OpenNebula lists such a VM as running until it notices the loss.
func TestExcludedVMIsOffWithItsHost(t *testing.T) {
	for name, c := range map[string]scene{"n2 is up": unprotected(t), "n2 is off": lostHost(t)} {
		c.report.VMs[1].Protection = opennebula.ProtectionExcluded // db1 on n2
		delete(c.State.Tables, opennebula.Losses.Name)
		text := textOfPage(t, c.view(t, Query{}))
		if strings.Contains(text, "off with its host") != (name == "n2 is off") {
			t.Errorf("%s:\n%s", name, text)
		}
	}
}

func TestQuerySelectsVMs(t *testing.T) {
	for query, want := range map[string][]string{
		"":                  {"db1", "mail", "web1", "dns", "web2", "git"},
		"q=WEB":             {"web1", "web2"},
		"q=6":               {"git"},
		"q=n3":              {"dns", "git"},
		"host=n1":           {"web1", "web2"},
		"show=down":         {"db1", "mail"},
		"show=running&q=e":  {"web1", "web2"},
		"show=unknown&q=gi": {"git"},
		"host=nowhere":      nil,
		"page=99&host=n3":   {"dns", "git"},
		"page=-1&host=n3":   {"dns", "git"},
	} {
		values, err := url.ParseQuery(query)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, row := range lostHost(t).view(t, ParseQuery(values)).VMs().Rows {
			got = append(got, row.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", query, got, want)
		}
	}
}

func TestSearchFindsANameAsItIsDisplayed(t *testing.T) {
	c := withVMs(healthy(), "two  spaces", "ΟΔΟΣ")
	for _, search := range []string{"two spaces", "οδος"} {
		if rows := c.view(t, Query{Search: search}).VMs().Rows; len(rows) != 1 {
			t.Errorf("%q finds %+v", search, rows)
		}
	}
}

func TestExtensionOfMaintenanceModeOffersOnlyLaterEnds(t *testing.T) {
	for left, want := range map[time.Duration]string{10 * time.Minute: "1h", 3 * time.Hour: "4h", 3030 * time.Minute: "51h"} {
		c := confirmation{view(t, maintenance(), web.RoleOperate), Action{Kind: MaintenanceOn}}
		c.Status.Maintenance.Until = now.Add(left).Format(time.RFC3339)
		if got := c.usualDuration(); got != want {
			t.Errorf("with %s left: %s, want %s", left, got, want)
		}
	}
}

func TestPagesOfTheListContainEachVMOnce(t *testing.T) {
	names := make([]string, 2*vmsPerPage+1)
	for i := range names {
		names[i] = fmt.Sprint("vm", i)
	}
	c := withVMs(healthy(), names...)
	var got []string
	for link := (Query{}).Link(); link != "" && len(got) <= len(names); {
		address, err := url.Parse(link)
		if err != nil {
			t.Fatal(err)
		}
		table := c.view(t, ParseQuery(address.Query())).VMs()
		for _, row := range table.Rows {
			got = append(got, row.Name)
		}
		link = table.Next
	}
	if !slices.Equal(got, names) {
		t.Errorf("%q, want %q", got, names)
	}
}

func TestSizeOfThePageDoesNotGrowWithTheVMs(t *testing.T) {
	size := func(vms int) int {
		c := largeCloud(t)
		c.report.VMs = c.report.VMs[:vms]
		var b bytes.Buffer
		if err := Document(&b, c.view(t, Query{})); err != nil {
			t.Fatal(err)
		}
		return b.Len()
	}
	if few, many := size(1000), size(5000); many > few+few/100 {
		t.Errorf("%d bytes with 1,000 VMs, and %d with 5,000", few, many)
	}
}

func TestOnlyTheWorstOfManyHostsAreUnfolded(t *testing.T) {
	v := largeCloud(t).view(t, Query{Host: "kvm50"})
	for i := range v.Status.Hosts {
		v.Status.Hosts[i].State = status.HostSilent
	}
	v.Status.Hosts[98].Fenced = true
	machines := v.Machines()
	hosts := machines.Shown[len(v.Status.Nodes):]
	if len(hosts) != 9 || hosts[0].State != "off" || hosts[8].Name != "kvm50" || machines.Fold != "91 more standalone hosts, 91 with a problem" {
		t.Errorf("%d hosts are shown, the first is %s, and the rest are %q", len(hosts), hosts[0].Name, machines.Fold)
	}
}

func TestLinkShowsAllHostsAndKeepsTheSearch(t *testing.T) {
	v := largeCloud(t).view(t, Query{Search: "db"})
	folded := v.Machines()
	address, err := url.Parse(folded.Toggle.URL)
	if err != nil {
		t.Fatal(err)
	}
	v.Query = ParseQuery(address.Query())
	all := v.Machines()
	if want := len(v.Status.Nodes) + len(v.Status.Hosts); len(all.Shown) != want || all.Fold != "" {
		t.Errorf("%d of %d machines are shown, and the rest are %q", len(all.Shown), want, all.Fold)
	}
	if all.Toggle.URL != "/?q=db#machines" {
		t.Errorf("the link back is %s", all.Toggle.URL)
	}
}

func TestDayNamesPlannedDowntimeWithoutAlarm(t *testing.T) {
	date := time.Date(2026, time.March, 2, 0, 0, 0, 0, time.UTC)
	for want, day := range map[label]availability.Day{
		{"2 March: no outage, 3.0 s of planned downtime", urgencyNone}:      {Planned: 3 * time.Second},
		{"2 March: down for 2.0 s, 3.0 s of planned downtime", urgencySoon}: {Down: 2 * time.Second, Planned: 3 * time.Second},
		{"2 March: down for 5 min", urgencyNow}:                             {Down: 5 * time.Minute},
	} {
		day.Date, day.IsKnown = date, true
		if got := dayLabel(day); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

func BenchmarkLargeCloud(b *testing.B) {
	v := largeCloud(b).view(b, Query{})
	b.ReportAllocs()
	for b.Loop() {
		if err := Document(io.Discard, v); err != nil {
			b.Fatal(err)
		}
	}
}
