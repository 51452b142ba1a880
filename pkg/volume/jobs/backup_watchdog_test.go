//go:build cgo

package jobs

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchdogEndsOnlyWorkWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, began := newWatchdog(), time.Now()
		share := make(chan error)
		defer close(share)
		err := w.run(func() error {
			for range 10 {
				time.Sleep(stallTimeout)
				w.feed()
			}
			return <-share
		})
		if took := time.Since(began); !errors.Is(err, errHung) || took != 10*stallTimeout+hangTimeout {
			t.Errorf("got %v after %s", err, took)
		}
	})
}
