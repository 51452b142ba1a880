package fence

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
	"github.com/keepone-ha/keepone/pkg/storage"
)

const (
	// readPause is the time between two readings of a BMC that reports on. A hard power-off shows within a second.
	readPause = 100 * time.Millisecond
	// resend is the time after which a power command without effect is sent again. It is longer than most servers
	// need, and well within the attempt's timeout. A repeated power-off is harmless, unlike a repeated power cycle.
	resend = 2 * time.Second
	// A cut-off with an unknown result is retried after firstRetry. The delay doubles up to lastRetry.
	firstRetry = 100 * time.Millisecond
	lastRetry  = time.Second
)

// Coordinator lets a fence method report progress and wait for permission.
type Coordinator interface {
	// Tell reports the state of a method.
	Tell(ctx context.Context, e Event)
	// Permitted reports whether a power-off may be ordered.
	Permitted() bool
	// AwaitPermit waits until a power-off may be ordered, or until the timeout expires.
	AwaitPermit(ctx context.Context, timeout time.Duration)
	// LeaseEnded reports whether the leader considers the leases of all targets expired.
	LeaseEnded() bool
	// AwaitLease waits until those leases have expired. It returns false if the attempt is cancelled first.
	AwaitLease(ctx context.Context) bool
}

// Power is the fence method of the BMC. It reads the power state until off is proven, and orders a power-off once
// that is permitted.
func Power(ctx context.Context, order Order, bmc BMC, co Coordinator) {
	var last time.Time // when off was ordered last
	orders, count := "", 0
	for ctx.Err() == nil {
		proof, err := ReadOff(ctx, bmc, order.GUID, order.Gap)
		if err == nil {
			co.Tell(ctx, Event{method: bmcMethod, stage: ended, note: proof.Reading + orders, proof: &proof})
			return
		}
		taken := false
		due := co.Permitted() && !isPermanent(err) && clock.Now(ctx).Sub(last) >= resend
		if due {
			err = orderOff(ctx, bmc, order.GUID, err)
			last = clock.Now(ctx)
			if !errors.Is(err, ErrNotPoweredOff) {
				count++
				taken = count == 1 && errors.Is(err, ErrOn)
				orders = ", power-off sent " + times(count)
			}
		}
		if isPermanent(err) {
			co.Tell(ctx, Event{method: bmcMethod, stage: ended, note: err.Error() + orders})
			return
		}
		co.Tell(ctx, Event{method: bmcMethod, stage: trying, note: err.Error() + orders, taken: taken})
		switch {
		case due: // read the result at once
		case count > 0:
			_ = clock.Pause(ctx, readPause)
		default:
			co.AwaitPermit(ctx, readPause)
		}
	}
}

// orderOff verifies the BMC's identity and sends the power-off command. It returns the error of either step, or else
// that of the last reading, because only a later reading shows the result.
func orderOff(ctx context.Context, bmc BMC, guid string, reading error) error {
	if _, err := identify(ctx, bmc, guid); err != nil {
		return err
	}
	if err := bmc.Off(ctx); err != nil {
		return err
	}
	return reading
}

// isPermanent reports whether the BMC would return the same error again within this attempt.
func isPermanent(err error) bool {
	for _, known := range []error{
		core.ErrPowerOffLimit, ErrIdentity, ErrMayBeSuspended,
		ipmi.ErrPassword, ipmi.ErrPrivilege, ipmi.ErrCipher, ipmi.ErrGUID, ipmi.ErrConfig, ipmi.ErrClosed,
	} {
		if errors.Is(err, known) {
			return true
		}
	}
	return false
}

// CutOff is the storage fence method for target i. Only a cut-off that began after the lease has expired is a
// proof (I3): a holder with a valid lease may open the image again, from an address that an earlier
// cut-off did not know.
func CutOff(ctx context.Context, order Order, i int, storage Storage, co Coordinator) {
	target, index := order.Targets[i], i+1
	wait := firstRetry
	// I8: a running service keeps its storage. With WholeNode it keeps it too, because power-off may fail.
	if (order.WholeNode || !target.Stopped) && !untilLeaseEnded(ctx, co, index, "the lease has not expired") {
		return
	}
	for ctx.Err() == nil {
		leaseOver := co.LeaseEnded()
		did, err := storage.CutOff(ctx, target.CutOff)
		if err == nil && len(did.Watchers) > 0 {
			err = fmt.Errorf("watchers of the old holder are left: %s", strings.Join(did.Watchers, ", "))
		}
		switch {
		case err != nil && refused(err):
			co.Tell(ctx, Event{method: index, stage: ended, note: err.Error()})
			return
		case err != nil:
			co.Tell(ctx, Event{method: index, stage: trying, note: err.Error()})
			_ = clock.Pause(ctx, wait)
			wait = min(2*wait, lastRetry)
		case !leaseOver:
			untilLeaseEnded(ctx, co, index, describeCutOff(did)+", the lease has not expired")
		default:
			reading := describeCutOff(did) + ", no watcher of the old holder is left, its lease has expired"
			if did.Reserved != "" {
				reading = describeCutOff(did) + ", the old holder's lease has expired"
			}
			co.Tell(ctx, Event{method: index, stage: ended, note: reading, proof: &core.Proof{
				Kind: core.ProofStorage, Service: target.Service, Epoch: target.Epoch, Reading: reading,
			}})
			return
		}
	}
}

// untilLeaseEnded waits until the lease has expired. It returns false if the attempt is cancelled first.
func untilLeaseEnded(ctx context.Context, co Coordinator, index int, note string) bool {
	if !co.LeaseEnded() {
		co.Tell(ctx, Event{method: index, stage: waiting, note: note})
	}
	if !co.AwaitLease(ctx) {
		return false
	}
	co.Tell(ctx, Event{method: index, stage: trying, note: note + ", then it expired"})
	return true
}

// refused reports whether a cut-off certainly did not happen and would not the next time either.
func refused(err error) bool {
	var failure *fault.Failure
	if !errors.As(err, &failure) {
		return false
	}
	return failure.Code != fault.CodeUnknown && failure.Code != fault.CodeCephAway
}

// describeCutOff returns what a cut-off did, for operators.
func describeCutOff(did storage.CutOffDid) string {
	if len(did.Preempted) > 0 {
		return fmt.Sprintf("preempted %s, only the key %s is left on each path", strings.Join(did.Preempted, " "), did.Reserved)
	}
	if did.Reserved != "" {
		return fmt.Sprintf("only the key %s is left on each path", did.Reserved)
	}
	if len(did.Blocklisted) == 0 && len(did.Broken) == 0 {
		return "found no client to blocklist"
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
