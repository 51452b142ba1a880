package availability

import (
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
)

// Of is its availability over the last 30 days. Missing if it has never answered.
var Of api.Field[*Availability] = "availability"

// Availability says how much of the time a service has answered.
type Availability struct {
	Since   string  `json:"since"`   // 30 days ago, or its first answer that is known
	Percent float64 `json:"percent"` // of that time without outages. Planned times count as available
	Outages int     `json:"outages"` // also one that has not ended
	Down    float64 `json:"downSeconds"`
	// moves, restarts, stops and drills that an operator or Pacemaker asked for
	Planned float64 `json:"plannedSeconds"`

	gaps *countedGaps // a pointer keeps the struct comparable
}

// countedGaps contains the gaps that an Availability sums up. No two of them overlap.
type countedGaps struct {
	first         int64 // see ledger.First
	down, planned []gap
}

// Status is this feature's part of a status.
var Status = status.Feature{ServiceFields: []status.Member{Of}, Describe: describe}

func describe(snapshot api.Snapshot, s *status.Status) {
	records := history.DecodeAll(snapshot.State.History)
	for i := range s.Services {
		svc := &s.Services[i]
		if l := ledgerOf(&snapshot.State, records, core.ServiceName(svc.Name)); l.First != 0 {
			Of.Set(&svc.Extra, l.availability(*svc, snapshot.Facts.At))
		}
	}
}

func (l ledger) availability(svc status.Service, now time.Time) *Availability {
	gaps := slices.Clone(l.Gaps)
	if l.Open != nil {
		gaps = append(gaps, gap{From: l.Open.From, To: now.UnixMilli(), Planned: l.Open.Planned})
	} else if since, err := time.Parse(time.RFC3339, svc.DownSince); err == nil { // the holder is lost, and the outage is only suspected
		gaps = append(gaps, gap{From: since.UnixMilli(), To: now.UnixMilli(), Planned: l.Drill})
	}
	since := time.UnixMilli(max(l.First, now.Add(-window).UnixMilli()))
	counted := &countedGaps{first: l.First, down: union(gaps, false, now)}
	counted.planned = without(union(gaps, true, now), counted.down) // a stop for a low battery is in both
	a := &Availability{Since: terminal.WallTime(since), Percent: 100, gaps: counted}
	var down, planned time.Duration
	for _, g := range counted.down {
		down += g.length()
		a.Outages += 1 + g.Joined
	}
	for _, g := range counted.planned {
		planned += g.length()
	}
	a.Down = status.Seconds(down)
	a.Planned = status.Seconds(planned)
	if all := now.Sub(since); all > 0 {
		a.Percent = math.Floor(max(0, 1-float64(down)/float64(all))*100_000) / 1000 // never rounded up to 100
	}
	return a
}

// Text returns the availability in one line.
func (a Availability) Text(now time.Time) string {
	text := fmt.Sprintf("%g%% in %s", a.Percent, terminal.Style{Now: now}.Ago(a.Since))
	switch a.Outages {
	case 0:
		return text + ", no outage"
	case 1:
		return text + ", 1 outage of " + terminal.Duration(a.Down)
	}
	return fmt.Sprintf("%s, %d outages of %s in total", text, a.Outages, terminal.Duration(a.Down))
}

// Summary is the answer of `keepone history --summary -o json`.
type Summary struct {
	Schema   int       `json:"schema"`
	Services []Service `json:"services"` // the least available first
}

// Service is one service of a Summary.
type Service struct {
	Name         string        `json:"name"`
	Availability *Availability `json:"availability"` // null if it has never answered
}

// NewSummary returns the availability of one service. An empty name means all services.
func NewSummary(s status.Status, name string) Summary {
	sum := Summary{Schema: status.Schema, Services: []Service{}}
	for _, svc := range s.Sorted().Services {
		if name == "" || name == svc.Name {
			sum.Services = append(sum.Services, Service{svc.Name, Of.Of(svc.Extra)})
		}
	}
	slices.SortStableFunc(sum.Services, func(a, b Service) int { return a.rank() - b.rank() })
	return sum
}

func (s Service) rank() int {
	if s.Availability == nil {
		return -1
	}
	return int(s.Availability.Percent * 1000)
}

// SummaryText writes a Summary as text.
func SummaryText(w io.Writer, sum Summary, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	t := terminal.Table{{"SERVICE", "AVAILABLE", "IN THE LAST", "OUTAGES", "DOWN", "PLANNED"}}
	for _, s := range sum.Services {
		row := []string{terminal.Bold.Paint(s.Name), "never ran", "-", "-", "-", "-"}
		if a := s.Availability; a != nil {
			row = []string{row[0], fmt.Sprintf("%.3f%%", a.Percent), style.Ago(a.Since), fmt.Sprint(a.Outages), terminal.Duration(a.Down), terminal.Duration(a.Planned)}
		}
		t = append(t, row)
	}
	p.Table(t)
	p.Line("\nPlanned moves, restarts, stops and drills count as available.")
	return p.Print(w)
}
