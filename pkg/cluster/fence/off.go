package fence

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// Errors for readings that are not a proof.
var (
	ErrOn             = errors.New("power is on")
	ErrUnsure         = errors.New("power readings contradict each other")
	ErrMayBeSuspended = errors.New("its device reports off, which can also mean suspended. " +
		"If the machine is off, run `keepone fence confirm`")
	ErrNotPoweredOff = errors.New("not powered off")
	ErrIdentity      = errors.New("the BMC at this address is not this node's: check for swapped BMC addresses")
)

// WithPowerOffCheck returns a BMC that calls check before each power-off, and does not send the command if check returns an error.
func WithPowerOffCheck(bmc BMC, check func(context.Context) error) BMC { return checkedBMC{bmc, check} }

type checkedBMC struct {
	BMC
	check func(context.Context) error
}

func (b checkedBMC) Off(ctx context.Context) error {
	if err := b.check(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrNotPoweredOff, err)
	}
	return b.BMC.Off(ctx)
}

// ReadOff returns a bmc-off proof, with Kind and Reading set, if the BMC has the right identity and reports off twice,
// at least gap apart. It sends no power command, and returns when ctx is done.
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
	// I3: the same response delivered twice counts as one reading.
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
