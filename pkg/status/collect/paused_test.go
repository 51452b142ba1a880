package collect

import (
	"strconv"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

func TestOutageBeginsWithThePause(t *testing.T) {
	run := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	now := boottime.Now()
	mark := func(kind release.MarkKind, ago time.Duration) {
		must(release.Mark(run, "one", 5, 1, kind, strconv.FormatInt(int64(now.Add(-ago)), 10)))
	}
	var e EndedLeases
	want := func(ago, pausedFor time.Duration) {
		t.Helper()
		e.Read(run, time.Now())
		if end := e.All(time.Now())["one"]; end.Ago.Round(time.Minute) != ago || end.PausedFor != pausedFor {
			t.Errorf("%+v", end)
		}
	}
	must(release.Record{Service: "one", Epoch: 5, Run: 1}.Save(run))
	mark(release.MarkPaused, 5*time.Minute)
	want(0, 0)
	mark(release.MarkResumed, 4*time.Minute)
	want(5*time.Minute, time.Minute)
	mark(release.MarkPaused, 2*time.Minute)
	must(release.WriteTombstone(run, "one", 5, 1, release.LeaseEnded))
	want(2*time.Minute, 0)
}
