package decide

import (
	"testing"
	"time"
)

// keepone has closed the driver's connection because of a proof that was wrong. The driver never reports that.
func TestStartWithAClosedConnectionIsRepeated(t *testing.T) {
	const never = 0
	for name, c := range map[string]struct {
		closed, command time.Duration // so long ago
		want            bool
	}{
		"closed a minute ago":              {time.Minute, never, true},
		"just closed":                      {time.Second, never, false},
		"closed before this start":         {3 * time.Minute, never, false},
		"the start was repeated meanwhile": {time.Minute, 50 * time.Second, false},
	} {
		s := newSurvey()
		vm := s.add("BOOT", n2)
		s.Hosts[n2].LoginsEndedAt = s.Now.Add(-c.closed)
		record := Record{since: s.Now.Add(-2 * time.Minute)}
		if c.command != never {
			record.CommandAt, record.Started = s.Now.Add(-c.command), true
		}
		if got := s.caseOf(Wanted{VM: vm}, record).driverHasStopped(); got != c.want {
			t.Errorf("%s: the driver counts as stopped: %t", name, got)
		}
	}
}
