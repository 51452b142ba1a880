package driver

import (
	"context"
	"path/filepath"
	"testing"
	"time"
)

// waits reports whether a driver has to wait for its turn.
func (s *started) waits(t *testing.T) bool {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // a driver that may load does not notice that
	return s.AwaitTurn(ctx) != nil
}

func TestRarelyUsedDriversLoadLater(t *testing.T) {
	for name, c := range map[string]struct {
		input string
		delay time.Duration
		waits bool
	}{
		"one_tm -t 15 -d ceph":            {request, time.Hour, false},
		"one_vmm_exec -t 15 -r 0 kvm -p":  {request, time.Hour, false},
		"one_im_ssh -r 3 -t 15 -w 90 kvm": {request, time.Hour, false},
		"one_vmm_exec -t 15 -r 0 lxc":     {request, time.Hour, true},
		"one_market -t 15":                {request, time.Hour, true},
		"one_ipam -t 1":                   {request + "GET_ADDRESS 1 -\n", time.Hour, false},
		"one_im_ssh -r 3 lxc":             {request, 0, false},
	} {
		s := start(t, Records(t.TempDir()), "true")
		s.Name = name
		s.Limits.Defer = c.delay
		say(t, s.oned, c.input)
		if s.waits(t) != c.waits {
			t.Errorf("%s: waits is not %v", name, c.waits)
		}
	}
}

func TestDriversWaitForTheStartOfOned(t *testing.T) {
	for name, c := range map[string]struct {
		input      string
		limit      time.Duration
		isReleased bool
		waits      bool
	}{
		"oned starts":         {input: request, limit: time.Hour, waits: true},
		"oned has started":    {input: request, limit: time.Hour, isReleased: true},
		"oned has a request":  {input: request + "TRANSFER 1 -\n", limit: time.Hour},
		"oned takes too long": {input: request},
	} {
		s := start(t, Records(t.TempDir()), "true")
		s.Start = StartLock(filepath.Join(t.TempDir(), "lock"))
		s.Limits.Hold = c.limit
		release, err := s.Start.Hold()
		if err != nil {
			t.Fatal(err)
		}
		if c.isReleased {
			release()
		}
		say(t, s.oned, c.input)
		if s.waits(t) != c.waits {
			t.Errorf("%s: waits is not %v", name, c.waits)
		}
		release()
	}
}
