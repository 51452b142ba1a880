package agenttest

import (
	"context"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/agent"
)

// Link is a network on which no host has the service's address.
type Link struct {
	agent.Net
	Network   core.NetworkSpec
	Port      string      // the container's port of the bridge
	Stranger  func()      // another host takes the address
	OldHolder func()      // a host with the service's own MAC responds for the address
	Heard     func() bool // whether the address has been announced
}

// RunNet tests the networks that fresh returns: which other host answers for an address, and when it is announced.
func RunNet(t *testing.T, fresh func(t *testing.T) Link) {
	for name, test := range map[string]func(*testing.T, Link){
		"the address is free":        func(t *testing.T, l Link) { l.wantOwner(t, false, false) },
		"another host has it":        func(t *testing.T, l Link) { l.Stranger(); l.wantOwner(t, true, false) },
		"an old holder still has it": func(t *testing.T, l Link) { l.OldHolder(); l.wantOwner(t, false, true) },
		"canceled check":             givenUp,
		"announced until canceled":   announced,
		"no announcement without lease": func(t *testing.T, l Link) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // it would be announced at once
			defer cancel()
			l.Announce(ctx, agent.Announcement{Network: l.Network, Link: l.Port}, func() bool { return false }, func() bool { return false })
			if l.Heard() {
				t.Error("an address that may be another node's was announced") // I5
			}
		},
	} {
		t.Run(name, func(t *testing.T) { test(t, fresh(t)) })
	}
}

func (l Link) wantOwner(t *testing.T, stranger, oldHolder bool) {
	t.Helper()
	who, err := l.Duplicate(t.Context(), l.Network)
	if err != nil || (who.Other != "") != stranger || who.OldHolder != oldHolder {
		t.Errorf("found %+v, %v; want another host: %v, an old holder: %v", who, err, stranger, oldHolder)
	}
}

func givenUp(t *testing.T, l Link) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if who, err := l.Duplicate(ctx, l.Network); err == nil {
		t.Errorf("found %+v although the check was canceled", who)
	}
}

func announced(t *testing.T, l Link) {
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		l.Announce(ctx, agent.Announcement{Network: l.Network, Link: l.Port}, func() bool { return true }, func() bool { return false })
	}()
	select {
	case <-ended:
	case <-time.After(5 * time.Second):
		t.Fatal("announcing continues after its context ended")
	}
	if !l.Heard() {
		t.Error("the address was not announced")
	}
}

// ProbedService is a service that passes its probes.
type ProbedService struct {
	agent.Prober
	Service core.ServiceSpec
	Stop    func() // stops answering
}

// RunProber tests the probers that fresh returns.
func RunProber(t *testing.T, fresh func(t *testing.T) ProbedService) {
	t.Run("healthy while it answers", func(t *testing.T) {
		if a := fresh(t); a.Probe(t.Context(), a.Service) != nil {
			t.Error(a.Probe(t.Context(), a.Service))
		}
	})
	t.Run("not healthy after it ended", func(t *testing.T) {
		a := fresh(t)
		a.Stop()
		if a.Probe(t.Context(), a.Service) == nil {
			t.Error("healthy after it ended")
		}
	})
	t.Run("not healthy after a canceled probe", func(t *testing.T) {
		a := fresh(t)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if a.Probe(ctx, a.Service) == nil {
			t.Error("healthy after a canceled probe")
		}
	})
}
