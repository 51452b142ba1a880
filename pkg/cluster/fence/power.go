package fence

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// ReadPower reads the BMC's identity, then its power once. That is no proof of anything: see ReadOff. The state is on or
// off, or there is an error.
func ReadPower(ctx context.Context, bmc BMC, guid string) (ipmi.State, error) {
	reading, err := readOnce(ctx, bmc, guid)
	return reading.State, err
}

// readOnce is ReadPower with the whole reading. With an error the reading is empty.
func readOnce(ctx context.Context, bmc BMC, guid string) (ipmi.Reading, error) {
	if _, err := identify(ctx, bmc, guid); err != nil {
		return ipmi.Reading{}, err
	}
	reading, err := bmc.Power(ctx)
	if err != nil {
		return ipmi.Reading{}, err
	}
	if reading.State == ipmi.Unknown {
		return ipmi.Reading{}, fmt.Errorf("%w: state unknown", ErrUnsure)
	}
	return reading, nil
}

// PowerOn orders power on until the BMC reports it, or ctx is done. It does nothing if the machine is
// on.
func PowerOn(ctx context.Context, bmc interface {
	BMC
	Starter
}, guid string,
) error {
	var last time.Time
	for {
		state, err := ReadPower(ctx, bmc, guid)
		switch {
		case err == nil && state == ipmi.On:
			return nil
		case err != nil && isPermanent(err):
			return err
		case err == nil && clock.Since(ctx, last) >= resend:
			last = clock.Now(ctx)
			err = bmc.On(ctx)
		}
		if wait := clock.Pause(ctx, readPause); wait != nil {
			if err == nil {
				err = wait
			}
			return fmt.Errorf("power is not on yet: %w", err)
		}
	}
}
