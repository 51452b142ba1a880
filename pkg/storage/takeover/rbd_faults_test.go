package takeover_test

import (
	"context"
	"errors"
	"fmt"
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
)

const oldClient = "192.0.2.7:0/78"

var (
	errCephAway = errors.New("no response")
	afterOld    = storage.CutOff{Epoch: 2, From: []netip.Addr{netip.MustParseAddr("192.0.2.7")}}
)

// hooked calls before ahead of each operation of a scripted image, and fails the operation with its error.
type hooked struct {
	*scripted
	before func(operation string) error
	stored core.Epoch
}

func (h hooked) RaiseEpoch(_ context.Context, to core.Epoch) (core.Epoch, error) {
	return max(to, h.stored), h.before("epoch")
}

func (h hooked) Clients(ctx context.Context) (takeover.Clients, error) {
	if err := h.before("clients"); err != nil {
		return takeover.Clients{}, err
	}
	return h.scripted.Clients(ctx)
}

func (h hooked) Blocklist(ctx context.Context, addresses []string) (uint64, error) {
	if err := h.before("blocklist"); err != nil {
		return 0, err
	}
	return h.scripted.Blocklist(ctx, addresses)
}

func (h hooked) Break(ctx context.Context, owner string) error {
	if err := h.before("break"); err != nil {
		return err
	}
	return h.scripted.Break(ctx, owner)
}

func (h hooked) Barrier(context.Context) error { return h.before("barrier") }
func (h hooked) Lock(context.Context) error    { return h.before("lock") }
func (h hooked) Unlock(context.Context) error  { return h.before("unlock") }

// A takeover reports the failure of any operation. After it, the takeover only releases a lock that it has taken.
func TestRBDStopsAtAFailedOperation(t *testing.T) {
	all := []string{"epoch", "clients", "blocklist", "break", "clients", "barrier", "ready", "lock", "epoch"}
	for at := 1; at <= len(all); at++ {
		var did []string
		h := hooked{scripted: &scripted{owners: []string{oldClient}}, before: func(operation string) error {
			did = append(did, operation)
			if len(did) == at {
				return errCephAway
			}
			return nil
		}}
		err := takeover.RBD{Image: h, Holder: h}.Take(t.Context(), afterOld, func(context.Context) error { return h.before("ready") })
		want := slices.Clone(all[:at])
		if at == len(all) {
			want = append(want, "unlock")
		}
		if !errors.Is(err, errCephAway) || !slices.Equal(did, want) {
			t.Errorf("operation %d fails: %v after %v", at, err, did)
		}
	}
}

// The caller learns whether the lock may still be held, and the first cause is kept.
func TestAcquireReportsEachFailure(t *testing.T) {
	for failing, wantCode := range map[string]fault.Code{"unlock": fault.CodeEpochAhead, "epoch": ""} {
		h := hooked{stored: 3, before: func(operation string) error {
			if operation == failing {
				return errCephAway
			}
			return nil
		}}
		err := takeover.Acquire(t.Context(), h, 2, proceed)
		if !errors.Is(err, errCephAway) || codeOf(err) != wantCode || strings.Contains(err.Error(), "release lock") != (failing == "unlock") {
			t.Errorf("%s fails: %v", failing, err)
		}
	}
}

// I6: a client can take the lock right after the first check, and after each later one that has found a client.
func TestCutOffChecksAgain(t *testing.T) {
	for name, first := range map[string][]string{"no owner at first": nil, "an owner at first": {oldClient}} {
		const late = "192.0.2.7:0/79"
		s, checks := &scripted{owners: first}, 0
		h := hooked{scripted: s, before: func(operation string) error {
			if operation != "clients" {
				return nil
			}
			checks++
			if checks == 2 {
				s.owners = []string{late}
			}
			return nil
		}}
		did, err := takeover.CutOff(t.Context(), h, afterOld)
		if err != nil || !slices.Contains(did.Blocklisted, late) || checks != 3 {
			t.Errorf("%s: %+v, %v after %d checks", name, did, err, checks)
		}
	}
}

// I6: an image that is locked again after each round gives no proof.
func TestCutOffGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, nonce := &scripted{}, 0
		h := hooked{scripted: s, before: func(operation string) error {
			if operation == "clients" {
				nonce++
				s.owners = []string{fmt.Sprint("192.0.2.7:0/", nonce)}
			}
			return nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := takeover.CutOff(ctx, h, afterOld); codeOf(err) != fault.CodeUnknown {
			t.Errorf("after %d rounds: %v", nonce, err)
		}
	})
}

// A fence waits a moment for a watch, and names one that stays. Without a watch it does not wait.
func TestCutOffAndWatchers(t *testing.T) {
	const bystander = "192.0.2.8:0/1"
	for name, c := range map[string]struct {
		stays time.Duration
		want  []string
	}{
		"dropped at once": {0, nil},
		"dropped soon":    {50 * time.Millisecond, nil},
		"stays":           {time.Hour, []string{oldClient}},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			s := &scripted{owners: []string{oldClient}, watchers: []string{bystander, oldClient}, dropped: began.Add(c.stays - 1)}
			did, err := takeover.CutOff(t.Context(), s, afterOld)
			if err != nil || !slices.Equal(did.Watchers, c.want) || time.Since(began) > min(2*c.stays, time.Second) {
				t.Errorf("%s: %+v, %v after %s", name, did, err, time.Since(began))
			}
			s.want(t, "epoch", "blocklist "+oldClient, "break "+oldClient)
		})
	}
}

func TestCutOffStopsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := takeover.CutOff(ctx, &scripted{watchers: []string{oldClient}}, afterOld); !errors.Is(err, context.Canceled) {
		t.Errorf("CutOff: %v", err)
	}
	// No watch has outlasted a whole CutOff, so none is blamed.
	if err := takeover.Clear(ctx, &scripted{watchers: []string{oldClient}}, afterOld); !errors.Is(err, context.Canceled) {
		t.Errorf("Clear: %v", err)
	}
}

// A failure while a new holder waits for a watch is reported as what it is.
func TestClearReportsFailureWhileWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		h := hooked{scripted: &scripted{watchers: []string{oldClient}}, before: func(string) error {
			if time.Since(began) > 2*time.Second {
				return errCephAway
			}
			return nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := takeover.Clear(ctx, h, afterOld); !errors.Is(err, errCephAway) {
			t.Error(err)
		}
	})
}

// Ceph spells one address in several ways. An address that can't be parsed matches only itself.
func TestCutOffComparesAddresses(t *testing.T) {
	for _, c := range []struct {
		committed, owner string
		isOurs           bool
	}{
		{"v1:198.51.100.1:0/5", "198.51.100.1:0/5", true},
		{"198.51.100.1:0/5", "198.51.100.1:0/6", false},
		{"odd", "odd", true},
		{"odd", "other", false},
	} {
		order := storage.CutOff{Epoch: 2, Addresses: []string{c.committed}, From: []netip.Addr{{}}}
		did, err := takeover.CutOff(t.Context(), &scripted{owners: []string{c.owner}}, order)
		if c.isOurs && (err != nil || len(did.Blocklisted) != 1) {
			t.Errorf("%+v: %+v, %v", c, did, err)
		}
		if !c.isOurs && codeOf(err) != fault.CodeImageStranger {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
