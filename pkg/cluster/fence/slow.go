package fence

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// callsPerAttempt is how many calls of the BMC must fit into an attempt: two for the reading, two for the order, and a
// margin. The readings that follow the order have their own time, see powerOffThirds.
const callsPerAttempt = 6

// timedBMC reports slow responses to the attempt. A call that fails is not reported, so a BMC that is unreachable does
// not delay the attempt of the next node.
type timedBMC struct {
	bmc     BMC
	attempt Coordinator
}

func (t timedBMC) Power(ctx context.Context) (ipmi.Reading, error) {
	began := clock.Now(ctx)
	reading, err := t.bmc.Power(ctx)
	t.report(ctx, began, err)
	return reading, err
}

func (t timedBMC) Identity(ctx context.Context) (string, error) {
	began := clock.Now(ctx)
	guid, err := t.bmc.Identity(ctx)
	t.report(ctx, began, err)
	return guid, err
}

// Off is not timed, because the call includes the commit of the power-off.
func (t timedBMC) Off(ctx context.Context) error {
	return t.bmc.Off(ctx)
}

func (t timedBMC) report(ctx context.Context, began time.Time, err error) {
	took := clock.Since(ctx, began)
	if err == nil && took > DefaultTimeout/callsPerAttempt {
		t.attempt.Tell(ctx, Event{slowCall: took})
	}
}
