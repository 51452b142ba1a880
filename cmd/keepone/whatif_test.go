package main

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
)

func TestPredictionWaitsOnlyForAnElection(t *testing.T) {
	for name, c := range map[string]struct {
		failure error
		lasts   time.Duration
		want    error
		maxWait time.Duration
	}{
		"an election":             {failure: errElection, lasts: 2 * time.Second, maxWait: 3 * time.Second},
		"an election without end": {failure: errElection, lasts: time.Hour, want: console.ErrNoQuorum, maxWait: 6 * time.Second},
		"a lost quorum":           {failure: console.ErrNoQuorum, lasts: time.Second, want: console.ErrNoQuorum},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := retryUntilSettled(t.Context(), func() error {
				if time.Since(began) < c.lasts {
					return c.failure
				}
				return nil
			})
			if waited := time.Since(began); !errors.Is(err, c.want) || waited > c.maxWait {
				t.Errorf("%s: got %v after %s, want %v within %s", name, err, waited, c.want, c.maxWait)
			}
		})
	}
}
