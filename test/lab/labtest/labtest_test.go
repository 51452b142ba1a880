package labtest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func TestSharesAddUpToTheTimeOfTheSuite(t *testing.T) {
	var s shares
	s.begin("a", time.Unix(0, 0))
	s.begin("b", time.Unix(10, 0))
	a, b := s.end("a", time.Unix(30, 0)), s.end("b", time.Unix(35, 0))
	if a != 20*time.Second || b != 15*time.Second {
		t.Errorf("got %s and %s, want 20s and 15s", a, b)
	}
}

func TestRepeatedCaseKeepsItsFirstError(t *testing.T) {
	runs := 0
	flaky := lab.Case{Name: "flaky", Limit: time.Minute, OnHost: func(context.Context, *lab.Host) error {
		runs++
		if runs == 1 {
			return errors.New("too slow")
		}
		return nil
	}}
	s := &suite{t: t, ctx: t.Context(), host: &lab.Host{}, pace: &pace{}}
	s.pace.begun.Store(2)
	t.Run(flaky.Name, func(t *testing.T) { s.runCase(t, flaky, nil, true) })
	s.runAgain()
	if got := s.results.Cases; len(got) != 1 || !got[0].OK || got[0].FirstError != "too slow" {
		t.Errorf("got %+v, want one case that has passed after the error", got)
	}
}
