package fence

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/ipmi"
	"github.com/keepone-ha/keepone/pkg/node/worker"
)

const (
	// readPause is between two readings of a BMC that reports on: a hard power-off shows within a
	// second.
	readPause = 100 * time.Millisecond
	// resend is when an order of power-off that shows no effect is given again: longer than most servers
	// need, short against the attempt's bound. Ordering off twice is harmless; a power cycle never is.
	resend = 2 * time.Second
	// A cut-off that stayed unknown is tried again after firstRetry, doubling up to lastRetry.
	firstRetry = 100 * time.Millisecond
	lastRetry  = time.Second
)

// Ground is the attempt, as its levels see it.
type Ground interface {
	// Tell reports the state of a level.
	Tell(ctx context.Context, e Event)
	// Permitted reports whether power-off may be ordered; AwaitPermit waits for that, or until most has passed.
	Permitted() bool
	AwaitPermit(ctx context.Context, most time.Duration)
	// LeaseEnded reports whether the leader calls the leases of all targets over; AwaitLease waits for that, and
	// reports whether it came before the attempt's end.
	LeaseEnded() bool
	AwaitLease(ctx context.Context) bool
}

// Power is the BMC's level: it reads until off is proven, and orders power-off once that is permitted.
func Power(ctx context.Context, order Order, bmc BMC, g Ground) {
	var last time.Time // when off was ordered last
	orders, count := "", 0
	for ctx.Err() == nil {
		proof, err := ReadOff(ctx, bmc, order.GUID, order.Gap)
		if err == nil {
			g.Tell(ctx, Event{level: bmcLevel, stage: ended, note: proof.Reading + orders, proof: &proof})
			return
		}
		taken := false
		due := g.Permitted() && !hopeless(err) && clock.Now(ctx).Sub(last) >= resend
		if due {
			err = orderOff(ctx, bmc, order.GUID, err)
			last = clock.Now(ctx)
			if !errors.Is(err, ErrNotPoweredOff) {
				count++
				taken = count == 1 && errors.Is(err, ErrOn)
				orders = ", power-off ordered " + times(count)
			}
		}
		if hopeless(err) {
			g.Tell(ctx, Event{level: bmcLevel, stage: ended, note: err.Error() + orders})
			return
		}
		g.Tell(ctx, Event{level: bmcLevel, stage: trying, note: err.Error() + orders, taken: taken})
		switch {
		case due: // look at once
		case count > 0:
			_ = clock.Pause(ctx, readPause)
		default:
			g.AwaitPermit(ctx, readPause)
		}
	}
}

// orderOff orders power-off of a machine whose identity is certain, and returns the BMC's answer
// for the report. Only a later reading shows the result.
func orderOff(ctx context.Context, bmc BMC, guid string, reading error) error {
	if _, err := identify(ctx, bmc, guid); err != nil {
		return err
	}
	if err := bmc.Off(ctx); err != nil {
		return err
	}
	return reading
}

// hopeless reports whether the BMC would return the same error again within this attempt.
func hopeless(err error) bool {
	for _, known := range []error{
		core.ErrPowerOffLimit, ErrIdentity, ErrMayBeSuspended, ipmi.ErrPassword, ipmi.ErrPrivilege, ipmi.ErrCipher, ipmi.ErrGUID, ipmi.ErrConfig, ipmi.ErrClosed,
	} {
		if errors.Is(err, known) {
			return true
		}
	}
	return false
}

// CutOff is the storage level for target i. Only a cut-off that began after the lease's end is a
// proof (I3): a holder with a live lease may open the image again, from an address that an earlier
// cut-off did not know.
func CutOff(ctx context.Context, order Order, i int, storage Storage, g Ground) {
	target, place := order.Targets[i], i+1
	wait := firstRetry
	// I8: a running service keeps its storage. With WholeNode it keeps it too, because power-off may fail.
	if (order.WholeNode || !target.Stopped) && !untilLeaseEnded(ctx, g, place, "the lease has not ended") {
		return
	}
	for ctx.Err() == nil {
		leaseOver := g.LeaseEnded()
		did, err := storage.CutOff(ctx, target.CutOff)
		if err == nil && len(did.Watchers) > 0 {
			err = fmt.Errorf("watchers of the old holder are left: %s", strings.Join(did.Watchers, ", "))
		}
		switch {
		case err != nil && refused(err):
			g.Tell(ctx, Event{level: place, stage: ended, note: err.Error()})
			return
		case err != nil:
			g.Tell(ctx, Event{level: place, stage: trying, note: err.Error()})
			_ = clock.Pause(ctx, wait)
			wait = min(2*wait, lastRetry)
		case !leaseOver:
			untilLeaseEnded(ctx, g, place, said(did)+", the lease has not ended")
		default:
			reading := said(did) + ", no watcher of the old holder is left, its lease has ended"
			if did.Reserved != "" {
				reading = said(did) + ", the old holder's lease has ended"
			}
			g.Tell(ctx, Event{level: place, stage: ended, note: reading, proof: &core.Proof{
				Kind: core.ProofStorage, Service: target.Service, Epoch: target.Epoch, Reading: reading,
			}})
			return
		}
	}
}

// untilLeaseEnded waits for the lease's end and reports whether it came before the attempt's.
func untilLeaseEnded(ctx context.Context, g Ground, place int, note string) bool {
	if !g.LeaseEnded() {
		g.Tell(ctx, Event{level: place, stage: waiting, note: note})
	}
	if !g.AwaitLease(ctx) {
		return false
	}
	g.Tell(ctx, Event{level: place, stage: trying, note: note + ", then did"})
	return true
}

// refused reports whether a cut-off certainly did not happen and would not the next time either.
func refused(err error) bool {
	var failure *worker.Failure
	if !errors.As(err, &failure) {
		return false
	}
	return failure.Code != worker.CodeUnknown && failure.Code != worker.CodeCephAway
}

func said(did worker.CutOffDid) string {
	if len(did.Preempted) > 0 {
		return fmt.Sprintf("preempted %s, only the key %s is left on each path", strings.Join(did.Preempted, " "), did.Reserved)
	}
	if did.Reserved != "" {
		return fmt.Sprintf("only the key %s is left on each path", did.Reserved)
	}
	broke := ""
	if len(did.Broken) > 0 {
		broke = "broke the lock of " + strings.Join(did.Broken, " ") + ", "
	}
	return fmt.Sprintf("blocklisted %s, %sosdmap epoch %d", strings.Join(did.Blocklisted, " "), broke, did.OSDMapEpoch)
}

func times(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}
