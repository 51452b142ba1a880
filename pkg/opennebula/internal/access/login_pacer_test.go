package access

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
)

func TestOnlyManyLoginsAreSpread(t *testing.T) {
	var p loginPacer
	first := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, now := range []time.Time{first, first.Add(5 * time.Second)} {
		for login := 1; login <= 100; login++ {
			want := time.Duration(max(login-loginBurst, 0)) * loginSpacing
			if got := max(p.reserve(now), 0); got != want || got > 3*time.Second {
				t.Fatalf("login %d waits for %v, want %v", login, got, want)
			}
		}
	}
}

func TestLoginsThatHadToWaitHaveALowPriority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hosts, listing = 100, "keepone-paused\none-7\n"
		var usual, low atomic.Int32
		s := &Daemon{}
		s.FrontEnds.Run = func(context.Context, core.ServiceName, oned.User, []string, io.Reader) (int, string, error) {
			usual.Add(1)
			return 0, listing, nil
		}
		s.FrontEnds.RunLowPriority = func(context.Context, core.ServiceName, []string) (int, string, error) {
			low.Add(1)
			return 0, listing, nil
		}
		var queries sync.WaitGroup
		for range hosts {
			queries.Go(func() {
				if domains, err := s.Domains(t.Context(), "one", "", "kvm"); err != nil || !domains.Has(7) {
					t.Errorf("the host runs %v, %v", domains, err)
				}
			})
		}
		queries.Wait()
		if usual.Load() != loginBurst || low.Load() != hosts-loginBurst {
			t.Errorf("%d logins had the usual priority and %d a low one, expected %d with the usual one", usual.Load(), low.Load(), loginBurst)
		}
	})
}
