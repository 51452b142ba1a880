package netif

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func always() bool { return true }

func TestAnnounceForAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin, sent := time.Now(), 0
		announce(t.Context(), announcePauses, always, nil, func() error { sent++; return nil })
		if took := time.Since(begin); sent != 9 || took < time.Minute || took > 70*time.Second {
			t.Errorf("%d announcements in %s", sent, took)
		}
	})
}

// Announcements outnumber the frames of an old holder's kernel as long as the service runs here.
func TestAnnounceContested(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		sent := 0
		if announce(ctx, contested, always, nil, func() error { sent++; return nil }); sent < 10*60*4 {
			t.Errorf("%d announcements in ten minutes", sent)
		}
	})
}

// I5: after the end of the lease, another node may have the addresses. While the guard restarts,
// the lease is unknown for a moment.
func TestAnnounceOnlyWithLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		begin, before, after := time.Now(), 0, 0
		good := func() bool { return time.Since(begin) < 3*time.Second || time.Since(begin) > 5*time.Second }
		announce(ctx, contested, good, nil, func() error {
			switch {
			case !good():
				t.Error("announced without a lease")
			case time.Since(begin) < 4*time.Second:
				before++
			default:
				after++
			}
			return nil
		})
		if before == 0 || after == 0 {
			t.Errorf("%d announcements before the guard restarted, %d after", before, after)
		}
		announce(t.Context(), announcePauses, func() bool { return false }, nil, func() error { t.Error("sent"); return nil })
	})
}

func TestAnnounceErrorsAndCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		begin, sent, failed := time.Now(), 0, 0
		announce(ctx, announcePauses, always, func(error) { failed++ }, func() error {
			if sent++; sent%2 == 1 { // the first one fails too: a bridge may be down for a moment
				return errors.New("no bridge")
			}
			return nil
		})
		if sent < 4 || failed != (sent+1)/2 || time.Since(begin) != 5*time.Second {
			t.Errorf("%d of %d failed, %s", failed, sent, time.Since(begin))
		}
	})
}

func TestAnnounceWhileTheOldHolderIsSilent(t *testing.T) {
	for isContested, perSecond := range map[bool]int{false: 4, true: 20} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			begin := time.Now()
			isSilent := func() bool { return time.Since(begin) < 100*time.Second }
			sent := map[bool]int{}
			a := Announcement{Contested: isContested, OldHolderIsSilent: isSilent}
			announce(ctx, a.pauses(), always, nil, func() error { sent[isSilent()]++; return nil })
			if sent[true] != 100*perSecond || sent[false] != 9 {
				t.Errorf("contested %t: %d announcements during the silence, and %d after it", isContested, sent[true], sent[false])
			}
		})
	}
}
