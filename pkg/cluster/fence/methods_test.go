package fence

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// recorder is a Coordinator whose permission and lease do not change. It records what a method reports.
type recorder struct {
	permitted, leaseEnded bool
	events                []Event
}

func (r *recorder) Tell(_ context.Context, e Event) { r.events = append(r.events, e) }
func (r *recorder) Permitted() bool                 { return r.permitted }
func (r *recorder) LeaseEnded() bool                { return r.leaseEnded }
func (r *recorder) AwaitLease(context.Context) bool { return r.leaseEnded }
func (r *recorder) last() Event                     { return r.events[len(r.events)-1] }

func (r *recorder) AwaitPermit(_ context.Context, most time.Duration) {
	if !r.permitted {
		time.Sleep(most)
	}
}

// plainBMC is a Handle that needs a millisecond for a reading, and never changes its state.
type plainBMC struct {
	guid              string
	state             ipmi.State
	device            string
	readErr, orderErr error
	reads, orders     int
	closed            bool
}

func (b *plainBMC) Identity(context.Context) (string, error) { return b.guid, nil }
func (b *plainBMC) On(ctx context.Context) error             { return b.Off(ctx) }

func (b *plainBMC) Off(context.Context) error {
	b.orders++
	return b.orderErr
}

func (b *plainBMC) Power(context.Context) (ipmi.Reading, error) {
	time.Sleep(time.Millisecond)
	b.reads++
	return ipmi.Reading{State: b.state, Device: b.device, At: bubbleNow()}, b.readErr
}

func (b *plainBMC) Check(ctx context.Context) (ipmi.Report, error) {
	reading, err := b.Power(ctx)
	return ipmi.Report{GUID: b.guid, Power: reading}, err
}

func (b *plainBMC) Close() error {
	b.closed = true
	return nil
}

// bubbleNow is boottime.Now in the time of synctest.
func bubbleNow() boottime.Time { return boottime.Time(time.Now().UnixNano()) }

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestOrdersToAMachineThatStaysOn(t *testing.T) {
	busy := errors.New("busy")
	for name, c := range map[string]struct {
		bmc           plainBMC
		lasts         time.Duration
		orders, taken int
		note          string
	}{
		"one order":           {plainBMC{}, time.Second, 1, 1, "power is on, power-off sent once"},
		"it is repeated":      {plainBMC{}, 3 * time.Second, 2, 1, "power is on, power-off sent 2 times"},
		"the BMC is busy":     {plainBMC{orderErr: busy}, time.Second, 1, 0, "power is on, power-off sent once"},
		"it is not permitted": {plainBMC{orderErr: ErrNotPoweredOff}, time.Millisecond, 1, 0, "not powered off"},
		"a wrong password":    {plainBMC{readErr: ipmi.ErrPassword}, time.Second, 0, 0, "first reading: " + ipmi.ErrPassword.Error()},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.bmc.state = ipmi.On
			g := &recorder{permitted: true}
			Power(within(t, c.lasts-time.Microsecond), Order{}, &c.bmc, g)
			taken := len(slices.DeleteFunc(slices.Clone(g.events), func(e Event) bool { return !e.taken }))
			if c.bmc.orders != c.orders || taken != c.taken || g.last().note != c.note || (taken > 0 && !g.events[0].taken) {
				t.Errorf("%s: %d orders, %d taken, note %q", name, c.bmc.orders, taken, g.last().note)
			}
			if most := int(c.lasts/readPause) + c.orders + 1; c.bmc.reads > most {
				t.Errorf("%s: the BMC was read %d times in %s", name, c.bmc.reads, c.lasts)
			}
		})
	}
}

func TestBMCIsReadAtOnceAfterAnOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bmc := &plainBMC{state: ipmi.On}
		Power(within(t, readPause/2), Order{}, bmc, &recorder{permitted: true})
		if bmc.reads != 2 {
			t.Errorf("%d readings, want one before the order and one after it", bmc.reads)
		}
	})
}

func TestProofNamesTheDevice(t *testing.T) {
	for device, want := range map[string]string{"": "BMC read off twice", "outlet 3": "outlet 3 read off twice"} {
		synctest.Test(t, func(t *testing.T) {
			proof, err := ReadOff(t.Context(), &plainBMC{state: ipmi.Off, device: device}, "", time.Second)
			if err != nil || !strings.HasPrefix(proof.Reading, want) {
				t.Errorf("%q, %v: want %q", proof.Reading, err, want)
			}
		})
	}
}

// twoReadings is a BMC that returns these readings in turn. One without a time is a failed call.
type twoReadings struct {
	plainBMC
	left []ipmi.Reading
}

func (b *twoReadings) Power(context.Context) (ipmi.Reading, error) {
	reading := b.left[0]
	b.left = b.left[1:]
	if reading.At == 0 {
		return reading, ipmi.ErrUnreachable
	}
	return reading, nil
}

// I3: only two readings of off that are far enough apart are a proof.
func TestReadingsThatAreNoProof(t *testing.T) {
	first := ipmi.Reading{State: ipmi.Off, At: 1}
	for name, c := range map[string]struct {
		second ipmi.Reading
		gap    time.Duration
		want   error
	}{
		"the second one fails":        {ipmi.Reading{State: ipmi.Off}, time.Second, ipmi.ErrUnreachable},
		"the second one is on":        {ipmi.Reading{State: ipmi.On, At: 2}, 0, ErrUnsure},
		"too close":                   {ipmi.Reading{State: ipmi.Off, At: 2}, time.Second, ErrUnsure},
		"the same one, without a gap": {first, 0, ErrUnsure},
		"the attempt ends in between": {ipmi.Reading{State: ipmi.Off, At: boottime.Time(2 * time.Hour)}, time.Hour, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, err := ReadOff(within(t, time.Minute), &twoReadings{left: []ipmi.Reading{first, c.second}}, "", c.gap)
			if !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", name, err, c.want)
			}
		})
	}
}

type cutOffFunc func() (storage.CutOffDid, error)

func (f cutOffFunc) CutOff(context.Context, storage.CutOff) (storage.CutOffDid, error) { return f() }

func TestStorageProofSaysWhatWasDone(t *testing.T) {
	for want, did := range map[string]storage.CutOffDid{
		"blocklisted x, osdmap epoch 7, no watcher of the old holder is left, its lease has expired": {Blocklisted: []string{"x"}, OSDMapEpoch: 7},
		"blocklisted x, broke the lock of y, osdmap epoch 7":                                         {Blocklisted: []string{"x"}, Broken: []string{"y"}, OSDMapEpoch: 7},
		"found no client to blocklist, no watcher of the old holder is left":                         {},
		"only the key k is left on each path, the old holder's lease has expired":                    {Reserved: "k"},
		"preempted j, only the key k is left on each path":                                           {Reserved: "k", Preempted: []string{"j"}},
	} {
		g := &recorder{leaseEnded: true}
		CutOff(t.Context(), orderWith(onlyStorage), 0, cutOffFunc(func() (storage.CutOffDid, error) { return did, nil }), g)
		if proof := g.last().proof; proof == nil || proof.Kind != core.ProofStorage || !strings.HasPrefix(proof.Reading, want) {
			t.Errorf("got %+v, want %q", proof, want)
		}
		if slices.ContainsFunc(g.events, func(e Event) bool { return e.stage == waiting }) {
			t.Errorf("it waits for a lease that has ended: %+v", g.events)
		}
	}
}

// I8: a service that may run, or whose node may stay on, keeps its storage until its lease has ended.
func TestStorageIsKeptWithinTheLease(t *testing.T) {
	for name, c := range map[string]struct{ stopped, wholeNode, cuts bool }{
		"running":                     {false, false, false},
		"stopped":                     {true, false, true},
		"stopped, for the whole node": {true, true, false},
	} {
		order := orderWith(onlyStorage)
		order.Targets[0].Stopped, order.WholeNode = c.stopped, c.wholeNode
		ctx, cancel := context.WithCancel(t.Context())
		CutOff(ctx, order, 0, cutOffFunc(func() (storage.CutOffDid, error) {
			cancel()
			return storage.CutOffDid{}, nil
		}), &recorder{})
		if cuts := ctx.Err() != nil; cuts != c.cuts {
			t.Errorf("%s: it is cut off: %t", name, cuts)
		}
		cancel()
	}
}

func TestOnlyACertainFailureEndsTheCutOff(t *testing.T) {
	for _, err := range []error{errors.New("lost"), &fault.Failure{Code: fault.CodeUnknown}, &fault.Failure{Code: fault.CodeCephAway}} {
		if refused(err) {
			t.Errorf("%#v is not tried again", err)
		}
	}
}

func TestPowerOnSaysWhyTheMachineIsNotOn(t *testing.T) {
	busy := errors.New("busy")
	for name, c := range map[string]struct {
		bmc    plainBMC
		lasts  time.Duration
		orders int
		want   error
	}{
		"it stays off":       {plainBMC{state: ipmi.Off}, 3 * time.Second, 2, context.DeadlineExceeded},
		"the order fails":    {plainBMC{state: ipmi.Off, orderErr: busy}, readPause / 2, 1, busy},
		"the reading fails":  {plainBMC{state: ipmi.On, readErr: busy}, time.Second, 0, busy},
		"its state is vague": {plainBMC{state: ipmi.Unknown}, time.Second, 0, ErrUnsure},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := PowerOn(within(t, c.lasts), &c.bmc, "")
			if !errors.Is(err, c.want) || c.bmc.orders != c.orders || time.Since(began) < c.lasts {
				t.Errorf("%s: %v after %s and %d orders", name, err, time.Since(began), c.bmc.orders)
			}
		})
	}
}

func TestFailedCutOffIsRepeatedUnlessItWasRefused(t *testing.T) {
	for code, want := range map[fault.Code]int{fault.CodeCephAway: 2, "denied": 1} {
		synctest.Test(t, func(t *testing.T) {
			calls, g := 0, &recorder{leaseEnded: true}
			CutOff(within(t, 2*firstRetry), orderWith(onlyStorage), 0, cutOffFunc(func() (storage.CutOffDid, error) {
				calls++
				return storage.CutOffDid{}, &fault.Failure{Code: code}
			}), g)
			if calls != want || g.last().proof != nil {
				t.Errorf("%s: %d calls, then %+v", code, calls, g.last())
			}
		})
	}
}
