package observe

import (
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

func TestGapsOfHeartbeats(t *testing.T) {
	const last = 10_000 * ms
	for name, c := range map[string]struct {
		after boottime.Time
		boot  core.BootID
		seq   uint64
		isGap bool
	}{
		"heartbeats were lost":  {20_000 * ms, "b1", 200, true},
		"it has rebooted":       {20_000 * ms, "b2", 1, true},
		"a few packets dropped": {2_000 * ms, "b1", 110, false},
	} {
		o, _ := listening()
		beat(o, last, 0, "b1", 100, 0)
		beat(o, last+c.after, 0, c.boot, c.seq, 0)
		var want []core.Gap
		if c.isGap {
			want = []core.Gap{{Machine: "b", BeganAgo: 21 * time.Second, EndedAgo: time.Second}}
		}
		if got := o.View(core.State{}, last+c.after+1000*ms, nil).Gaps; !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
		if got := o.gaps.recent((last + c.after).Add(core.NetworkEventWait)); got != nil {
			t.Errorf("%s: %v is not forgotten", name, got)
		}
	}
}

func TestFlappingLinkKeepsItsLongestGap(t *testing.T) {
	var log gapLog
	outage := gap{"b", 0, 60_000 * ms}
	log.add(outage)
	for at := 70_000 * ms; at < 200_000*ms; at += 10_000 * ms {
		log.add(gap{"b", at, at + 4000*ms})
	}
	if len(log.gaps) != maxGapsOfMachine || log.gaps[0] != outage {
		t.Errorf("gaps: %v", log.gaps)
	}
}
