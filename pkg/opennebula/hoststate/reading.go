package hoststate

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	// readAgain is the age at which a proof or reading is renewed. That leaves the BMC the rest of OffValid.
	readAgain = 8 * time.Second
	// slowReadingAge is how old the response of a slow BMC counts as at most. Otherwise the response could expire before
	// it arrives.
	slowReadingAge = 5 * time.Second
)

// IsOff reads a BMC, and waits as long as the machine's devices may take.
type IsOff func(context.Context, core.NodeName) (bool, error)

// reading is the result of a finished call to a BMC.
type reading struct {
	at  core.Time // 0: there was none
	bmc BMCReading
	// switchedOn is true if the machine itself was reported as on, now or before, and not as off since.
	switchedOn bool
	distrusted bool // this node does not believe the device
}

// read returns the reading that follows last.
func (last reading) read(ctx context.Context, isOff IsOff, name core.NodeName, now func() core.Time) reading {
	began := now()
	off, err := isOff(ctx, name)
	next := reading{at: max(began, now().Add(-slowReadingAge)), switchedOn: last.switchedOn}
	switch {
	case err == nil:
		next.bmc, next.switchedOn = BMCReading{On: !off, Off: off}, !off
	case errors.Is(err, fence.ErrSupplyOnly): // its outlets can fence it, and say nothing against a proof
		next.bmc.On = true
	default:
		next.bmc.Failure, next.distrusted = "nothing ("+err.Error()+")", errors.Is(err, fence.ErrIdentity)
	}
	return next
}

// Read classifies one node or host, and waits for its BMC if a proof depends on that. v is a leader's view. BMC of the
// result has that reading. A host without a guard is Off or Unknown.
func Read(ctx context.Context, s *core.State, v core.View, name core.NodeName, isOff IsOff, now func() core.Time) Machine {
	m, hasHeartbeats := Of(s, v, name, now())
	if !hasHeartbeats {
		return readUnguardedHost(ctx, s, v, name, isOff, now)
	}
	m = m.withRealAge(s, now(), clock.Now(ctx))
	if m.State != Off || now().Sub(m.OffAt) < readAgain {
		return m
	}
	last := reading{}.read(ctx, isOff, name, now)
	m.BMC = last.bmc
	if ctx.Err() != nil { // I3: the caller has given up, and the BMC has not failed
		m.State = Unknown
		return m
	}
	return m.confirmedBy(last, now())
}

// readUnguardedHost classifies a host that sends no heartbeats. Only its BMC can show that it was powered on, so its proof
// counts only while the BMC reports off (I3).
func readUnguardedHost(ctx context.Context, s *core.State, v core.View, name core.NodeName, isOff IsOff, now func() core.Time) Machine {
	m := Machine{Name: name}
	proof, proven := s.LastProof(name)
	if !proven {
		return m
	}
	m.Down, m.Proof = proof.At, proof.Kind
	if s.Refutation(v, name) != core.NotRefuted {
		return m
	}
	last := reading{}.read(ctx, isOff, name, now)
	m.BMC = last.bmc
	if last.bmc.Off {
		m.State, m.OffAt = Off, last.at
	}
	return m
}
