package progress

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A device that advances keeps its job alive for any time. The job is canceled one timeout after the last request.
func TestOnlyAStalledJobIsCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout, advances = time.Minute, 5 * time.Hour
		ctx, cancel := WithWatchdog(t.Context(), timeout)
		defer cancel()
		began := time.Now()
		slowDevice := func() (Traffic, error) {
			return Traffic{Written: 1000 + uint64(min(time.Since(began), advances)/time.Second)}, nil
		}
		var last Traffic
		report := func(traffic Traffic) {
			last = traffic
			Advance(ctx)
		}
		err := follow(slowDevice, report, func() error {
			<-ctx.Done()
			return context.Cause(ctx)
		})
		if took := time.Since(began); took != advances+timeout || !errors.Is(err, ErrStalled) {
			t.Errorf("the job stopped after %s: %v", took, err)
		}
		if want := uint64(advances / time.Second); last.Written != want {
			t.Errorf("%d bytes were reported, expected %d", last.Written, want)
		}
	})
}

func TestUnwatchedWorkMayTakeAnyTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := WithWatchdog(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		_ = Unwatched(ctx, func() error {
			Advance(ctx)
			time.Sleep(time.Hour)
			return nil
		})
		<-ctx.Done()
		if took := time.Since(began); took != time.Hour+time.Minute {
			t.Errorf("the job was canceled after %s", took)
		}
	})
}

func TestParseStat(t *testing.T) {
	got, err := parseStat("      61        0     2104       12      310       45    18432      920        0      400      950        0        0        0        0        4       18\n")
	if want := (Traffic{Read: 2104 * 512, Written: 18432 * 512}); got != want || err != nil {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, text := range []string{"", "1 2 x 4 5 6 7", "1 2 3 4 5 6 x"} {
		if _, err := parseStat(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestMeter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond, perFile = 1 << 20, 4 << 20
		meter, began := NewMeter(), time.Now()
		var reports []string
		for bytes := uint64(0); time.Since(began) < 13*time.Second; {
			time.Sleep(time.Second)
			bytes = bytes%perFile + perSecond
			if rate, isDue := meter.Count(bytes); isDue {
				reports = append(reports, fmt.Sprint(time.Since(began), " ", uint64(rate)))
			}
		}
		if want := []string{"2s 1048576", "7s 1048576", "12s 1048576"}; !slices.Equal(reports, want) {
			t.Errorf("got %q", reports)
		}
	})
}
