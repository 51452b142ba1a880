package takeover_test

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
	"github.com/keepone-ha/keepone/pkg/storage/takeover/takeovertest"
)

func TestFake(t *testing.T) {
	t.Parallel()
	takeovertest.Run(t, netip.MustParseAddr("127.0.0.1"), takeovertest.NewFake)
}

// scripted is a fake image and holder that record their calls.
type scripted struct {
	did      []string
	owners   []string
	watchers []string
	job      string
	dropped  time.Time // when the watchers disappear; zero: never
}

func (s *scripted) do(words ...string) { s.did = append(s.did, strings.Join(words, " ")) }

func (s *scripted) RaiseEpoch(_ context.Context, to core.Epoch) (core.Epoch, error) {
	s.do("epoch")
	return to, nil
}

func (s *scripted) Clients(context.Context) (takeover.Clients, error) {
	if !s.dropped.IsZero() && time.Now().After(s.dropped) {
		s.watchers = nil
	}
	return takeover.Clients{Owners: slices.Clone(s.owners), Watchers: s.watchers, Job: s.job}, nil
}

func (s *scripted) Blocklist(_ context.Context, addresses []string) (uint64, error) {
	s.do(append([]string{"blocklist"}, addresses...)...)
	return 1, nil
}

func (s *scripted) Break(_ context.Context, owner string) error {
	s.do("break", owner)
	s.owners = slices.DeleteFunc(s.owners, func(o string) bool { return o == owner })
	return nil
}

func (s *scripted) Barrier(context.Context) error { s.do("barrier"); return nil }
func (s *scripted) Lock(context.Context) error    { s.do("lock"); return nil }
func (s *scripted) Unlock(context.Context) error  { s.do("unlock"); return nil }

func (s *scripted) want(t *testing.T, did ...string) {
	t.Helper()
	if !slices.Equal(s.did, did) {
		t.Errorf("did %q, want %q", s.did, did)
	}
}

// TestOwnerWithoutWatch: a client that was suspended so long that its watch is gone still owns the
// lock, and may resume. It must be blocklisted before its lock is broken (I6).
func TestOwnerWithoutWatch(t *testing.T) {
	t.Parallel()
	s := &scripted{owners: []string{"192.0.2.7:0/78"}}
	order := storage.CutOff{Epoch: 2, From: []netip.Addr{netip.MustParseAddr("192.0.2.7")}}
	if _, err := takeover.CutOff(t.Context(), s, order); err != nil {
		t.Fatal(err)
	}
	s.want(t, "epoch", "blocklist 192.0.2.7:0/78", "break 192.0.2.7:0/78")
}

// TestClearWaits: a new holder waits for a watch that its OSD drops late, within its limit.
func TestClearWaits(t *testing.T) {
	const old = "192.0.2.7:0/78"
	order := storage.CutOff{Epoch: 2, From: []netip.Addr{netip.MustParseAddr("192.0.2.7")}}
	synctest.Test(t, func(t *testing.T) {
		s := &scripted{watchers: []string{old}}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := takeover.Clear(ctx, s, order); err == nil || !strings.Contains(err.Error(), old) {
			t.Errorf("with a client that stays: %v", err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		s := &scripted{watchers: []string{old}, dropped: began.Add(5 * time.Second)}
		if err := takeover.Clear(t.Context(), s, order); err != nil || time.Since(began) > 7*time.Second {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

// TestAcquireOrder: the osdmap with the blocklist comes before the lock, lease and tombstone are
// checked right before the lock, and the epoch is read again after it (I2, I4, I6).
func TestAcquireOrder(t *testing.T) {
	t.Parallel()
	s := &scripted{}
	err := takeover.Acquire(t.Context(), s, 2, func(context.Context) error { s.do("ready"); return nil })
	if err != nil {
		t.Fatal(err)
	}
	s.want(t, "barrier", "ready", "lock", "epoch")
}

func TestParseAddress(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"10.0.0.1:0/123":            "10.0.0.1:0/123",
		"v1:10.0.0.1:0/123":         "10.0.0.1:0/123",
		"[fd00::1]:0/4294967295":    "[fd00::1]:0/4294967295",
		"any:[::ffff:10.0.0.1]:0/1": "10.0.0.1:0/1",
		"10.0.0.1":                  "",
		"10.0.0.1:0/":               "",
		"10.0.0.1/123":              "",
		"123":                       "",
		"":                          "",
	} {
		got, ok := takeover.ParseAddress(text)
		if ok != (want != "") || (ok && got.String() != want) {
			t.Errorf("parse %q: %v, %v; want %q", text, got, ok, want)
		}
	}
}

func FuzzParseAddress(f *testing.F) {
	f.Add("v2:10.0.0.1:0/123")
	f.Fuzz(func(t *testing.T, text string) {
		a, ok := takeover.ParseAddress(text)
		if !ok {
			return
		}
		if again, ok := takeover.ParseAddress(a.String()); !ok || again != a {
			t.Fatalf("%q reads as %v, that reads as %v", text, a, again)
		}
	})
}

// I6: a monitor that was left out of an election reports its old osdmap until its lease expires.
func TestAwaitOSDMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lease = 5 * time.Second
		began := time.Now()
		leftOut := func() (uint64, error) {
			if time.Since(began) < lease {
				return 6, nil
			}
			return 7, nil
		}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if takeover.AwaitOSDMap(short, 7, leftOut) == nil {
			t.Error("an old osdmap was accepted at the timeout")
		}
		if err := takeover.AwaitOSDMap(t.Context(), 7, leftOut); err != nil || time.Since(began) < lease {
			t.Errorf("returned %v after %v", err, time.Since(began))
		}
		if takeover.AwaitOSDMap(t.Context(), 7, func() (uint64, error) { return 7, context.Canceled }) == nil {
			t.Error("a failed query was accepted")
		}
	})
}

// The lock of a job that was interrupted does not block a start. The mark of a job excuses no other owner.
func TestCutOffTakesTheLockOfAJob(t *testing.T) {
	t.Parallel()
	const job, stranger = "10.0.0.2:0/5", "10.0.0.2:0/6"
	img := &scripted{owners: []string{job}, job: job}
	if _, err := takeover.CutOff(t.Context(), img, storage.CutOff{Epoch: 2}); err != nil {
		t.Fatal(err)
	}
	img.want(t, "epoch", "blocklist "+job, "break "+job)

	img = &scripted{owners: []string{stranger}, job: job}
	if _, err := takeover.CutOff(t.Context(), img, storage.CutOff{Epoch: 2}); !fault.HasCode(err, fault.CodeImageStranger) {
		t.Errorf("with a foreign owner: %v", err)
	}
	img.want(t, "epoch")
}
