// Package fencetest has the tests that a BMC and its machine must pass, the fake as well as the
// real one: what a fence attempt trusts (I3).
package fencetest

import (
	"context"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// Machine is one that is on, with its BMC.
type Machine struct {
	fence.BMC
	GUID     string
	On       func() bool   // by the machine itself
	SetPower func(on bool) // by hand
	Stuck    func()        // from now on it takes orders and does nothing
	Dead     func()        // from now on the BMC does not respond
}

// Run holds the machines that fresh makes to the table.
func Run(t *testing.T, fresh func(t *testing.T) Machine) {
	for name, test := range map[string]func(*testing.T, Machine){
		"ordered off":                        orderedOff,
		"switched by hand":                   byHand,
		"an order that is taken proves none": stuck,
		"a dead one never reads off":         dead,
		"readings are as far apart as asked": apart,
		"it reports its identity each time":  identity,
	} {
		t.Run(name, func(t *testing.T) { test(t, fresh(t)) })
	}
}

func (m Machine) wantPower(t *testing.T, want ipmi.State) {
	t.Helper()
	reading, err := m.Power(t.Context())
	if err != nil || reading.State != want || m.On() != (want == ipmi.On) {
		t.Fatalf("read %s, %v; on %v; want %s", reading.State, err, m.On(), want)
	}
}

func orderedOff(t *testing.T, m Machine) {
	m.wantPower(t, ipmi.On)
	for range 2 { // the second is an order to a machine that is off
		if err := m.Off(t.Context()); err != nil {
			t.Fatalf("off: %v", err)
		}
		m.wantPower(t, ipmi.Off)
	}
}

func byHand(t *testing.T, m Machine) {
	m.SetPower(false)
	m.wantPower(t, ipmi.Off)
	m.SetPower(true)
	m.wantPower(t, ipmi.On)
}

func stuck(t *testing.T, m Machine) {
	m.Stuck()
	if err := m.Off(t.Context()); err != nil {
		t.Fatalf("off: %v", err)
	}
	m.wantPower(t, ipmi.On)
}

// dead: neither silence nor a response that was cut short may look like a machine without power.
func dead(t *testing.T, m Machine) {
	m.wantPower(t, ipmi.On) // there may be a session already
	m.Dead()
	const bound = 300 * time.Millisecond
	for name, ask := range map[string]func(context.Context) (ipmi.State, error){
		"power": func(ctx context.Context) (ipmi.State, error) {
			reading, err := m.Power(ctx)
			return reading.State, err
		},
		"off": func(ctx context.Context) (ipmi.State, error) { return ipmi.Unknown, m.Off(ctx) },
		"identity": func(ctx context.Context) (ipmi.State, error) {
			_, err := m.Identity(ctx)
			return ipmi.Unknown, err
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), bound)
		began := time.Now()
		state, err := ask(ctx)
		cancel()
		if err == nil || state != ipmi.Unknown {
			t.Errorf("%s: %s, %v", name, state, err)
		}
		if took := time.Since(began); took > 4*bound {
			t.Errorf("%s: ended after %s, its context after %s", name, took, bound)
		}
	}
}

// apart: two readings of off count as two by their times.
func apart(t *testing.T, m Machine) {
	const gap = 30 * time.Millisecond
	first, err := m.Power(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(gap) // a fence waits as long
	second, err := m.Power(t.Context())
	if err != nil || second.At.Sub(first.At) < gap {
		t.Errorf("readings %s apart, %v; want %s", second.At.Sub(first.At), err, gap)
	}
}

func identity(t *testing.T, m Machine) {
	for range 2 {
		if guid, err := m.Identity(t.Context()); err != nil || !ipmi.SameGUID(guid, m.GUID) {
			t.Errorf("identity %q, %v; want %q", guid, err, m.GUID)
		}
	}
}
