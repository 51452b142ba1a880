package core

import "time"

// NodeName is the name of a member, as in its certificate.
type NodeName string

// ServiceName is the name of a service: one container that must run exactly once.
type ServiceName string

// BootID identifies one boot of a node. It consists of the kernel's boot ID and a random ID in
// /run.
type BootID string

// Epoch numbers the grants of one service. Only Apply raises it. Every access to storage or to a
// container carries it, so that a holder whose grant has ended is refused (I2).
type Epoch uint64

// Time is cluster time: the age of the cluster, as its leaders counted it on CLOCK_BOOTTIME. Wall
// clocks do not change it, and it never goes back from one entry of the log to the next.
//
// It can be late but never early, because a leader that has just started continues at the last
// entry. The current time of the other nodes then goes back to that leader's. Use State.AgeOf to
// decide whether something is recent.
type Time time.Duration

// Add returns t plus d.
func (t Time) Add(d time.Duration) Time { return t + Time(d) }

// Sub returns the time from u to t.
func (t Time) Sub(u Time) time.Duration { return time.Duration(t - u) }

// Outcome is what is known after an effect. The zero value is Unknown, the safe one.
type Outcome uint8

// The outcomes of an effect.
const (
	Unknown Outcome = iota // lost or timed out: it may have happened
	Done                   // it happened
	Refused                // it did not happen
)

func (o Outcome) String() string {
	return [...]string{"unknown", "done", "refused"}[o]
}

// ClockOffset compares the wall clocks of two machines. Ceph's monitors need equal clocks, and
// State.AgeOf needs clocks that agree within a few seconds.
type ClockOffset struct {
	Ahead     time.Duration // how far the local clock is ahead of the remote one
	Precision time.Duration // maximum error of Ahead; 0: unknown
}

// CompareClocks returns how far the local clock is ahead of the remote time there, which a response contained. The
// request was sent at asked and the response arrived at answered, so the remote clock was read between the two.
func CompareClocks(asked, answered, there time.Time) ClockOffset {
	half := answered.Sub(asked) / 2
	return ClockOffset{Ahead: asked.Add(half).Sub(there), Precision: half + time.Microsecond}
}
