package fence

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/ipmi"
)

// Why two readings were no proof.
var (
	ErrOn             = errors.New("power is on")
	ErrUnsure         = errors.New("power readings contradict each other")
	ErrMayBeSuspended = errors.New("its device reports off, which can also mean suspended. If the machine is off, run `keepone fence confirm`")
	ErrNotPoweredOff  = errors.New("not powered off")
	ErrIdentity       = errors.New("the BMC at this address is not this node's: check for swapped BMC addresses")
)

// Booked has each order of power-off asked for first, within its context: one that ask refuses is never given.
func Booked(bmc BMC, ask func(context.Context) error) BMC { return booked{bmc, ask} }

type booked struct {
	BMC
	ask func(context.Context) error
}

func (b booked) Off(ctx context.Context) error {
	if err := b.ask(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrNotPoweredOff, err)
	}
	return b.BMC.Off(ctx)
}

// ReadOff reads the BMC's identity, then its power twice with a gap between the readings. It
// returns a bmc-off proof if both are off, with Kind and Reading set. It orders nothing, and ends
// with ctx.
func ReadOff(ctx context.Context, bmc BMC, guid string, gap time.Duration) (core.Proof, error) {
	identity, err := identify(ctx, bmc, guid)
	if err != nil {
		return core.Proof{}, err
	}
	first, err := bmc.Power(ctx)
	if err != nil {
		return core.Proof{}, fmt.Errorf("first reading: %w", err)
	}
	if err := isOff(first); err != nil {
		return core.Proof{}, err
	}
	if err := clock.Pause(ctx, gap); err != nil {
		return core.Proof{}, fmt.Errorf("wait for second reading: %w", err)
	}
	second, err := bmc.Power(ctx)
	if err != nil {
		return core.Proof{}, fmt.Errorf("second reading: %w", err)
	}
	if second.State == ipmi.On {
		return core.Proof{}, fmt.Errorf("%w: off, then on", ErrUnsure)
	}
	if err := isOff(second); err != nil {
		return core.Proof{}, err
	}
	// I3: one answer that is handed out twice is one reading.
	apart := second.At.Sub(first.At)
	if apart < gap || apart <= 0 {
		return core.Proof{}, fmt.Errorf("%w: the second is only %s after the first", ErrUnsure, apart)
	}
	reading := fmt.Sprintf("BMC read off twice, %s apart, %s", apart.Round(time.Millisecond), identity)
	if second.Device != "" {
		reading = fmt.Sprintf("%s read off twice, %s apart", second.Device, apart.Round(time.Millisecond))
	}
	return core.Proof{Kind: core.ProofBMCOff, Reading: reading}, nil
}

// identify makes sure that the BMC belongs to this node (I3). With swapped addresses a reading
// proves nothing, and an order would stop the wrong machine. It returns a description of the
// identity.
func identify(ctx context.Context, bmc BMC, guid string) (string, error) {
	if guid == "" {
		return "identity not checked: no guid is configured", nil
	}
	read, err := bmc.Identity(ctx)
	if err != nil {
		return "", fmt.Errorf("check identity: %w", err)
	}
	if !ipmi.SameGUID(read, guid) {
		return "", fmt.Errorf("%w: its GUID is %s, not %s", ErrIdentity, read, guid)
	}
	return "its GUID matches", nil
}

func isOff(reading ipmi.Reading) error {
	switch reading.State {
	case ipmi.Off:
		if reading.MayBeSuspended { // I3: the machine would continue with its VMs
			return ErrMayBeSuspended
		}
		return nil
	case ipmi.On:
		return ErrOn
	}
	return fmt.Errorf("%w: state unknown", ErrUnsure)
}
