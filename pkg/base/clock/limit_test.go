package clock_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// TestLimit: the context ends when nothing has extended its limit for long enough.
func TestLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ctx, limit := clock.WithLimit(t.Context(), time.Minute)
		defer limit.End()
		for range 3 {
			time.Sleep(50 * time.Second)
			limit.Extend(ctx, time.Minute)
			limit.Extend(ctx, time.Second) // does not shorten it
		}
		<-ctx.Done()
		if lasted := time.Since(began); lasted != 210*time.Second {
			t.Errorf("it lasted %s", lasted)
		}
		other, ended := clock.WithLimit(t.Context(), time.Minute)
		ended.End()
		if other.Err() == nil {
			t.Error("it did not end")
		}
	})
}
