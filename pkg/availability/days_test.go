package availability

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/status"
)

func TestDaysSplitAnOutageAtMidnightAndCountItOnce(t *testing.T) {
	zone := time.FixedZone("CET", 3600)
	at := func(day, hour, minute int) int64 {
		return time.Date(2026, 3, day, hour, minute, 0, 0, zone).UnixMilli()
	}
	l := ledger{First: at(10, 12, 0), Gaps: []gap{
		{From: at(12, 23, 50), To: at(13, 0, 20)},
		{From: at(13, 0, 10), To: at(13, 0, 25), Planned: true},
	}}
	now := time.UnixMilli(at(14, 3, 0)).In(zone)
	a := l.availability(status.Service{}, now)
	if a.Down != 1800 || a.Planned != 300 {
		t.Errorf("down for %v s, and planned for %v s", a.Down, a.Planned)
	}
	days := a.Days(now)
	if len(days) != 30 || days[29].Date.Day() != 14 {
		t.Fatalf("the days are %+v", days)
	}
	for i, want := range []Day{
		{},
		{IsKnown: true},
		{IsKnown: true},
		{IsKnown: true, Down: 10 * time.Minute},
		{IsKnown: true, Down: 20 * time.Minute, Planned: 5 * time.Minute},
		{IsKnown: true},
	} {
		got := days[24+i]
		want.Date = got.Date
		if got != want {
			t.Errorf("%d March: %+v, want %+v", 9+i, got, want)
		}
	}
}
