package fence

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// BMC contains the functions of a node's BMC that a fence needs. *ipmi.BMC implements it. Each call returns
// when its context is done.
type BMC interface {
	Power(ctx context.Context) (ipmi.Reading, error)
	Off(ctx context.Context) error // only sends the command: a later call of Power shows the result
	Identity(ctx context.Context) (string, error)
}

// Storage cuts off the clients of a lost holder from a volume. A *fault.Failure with a code other than
// unknown means that the cut-off certainly failed. After any other error the result is unknown. Each call returns
// when its context is done, and may be repeated. Calls for several services may run in parallel.
type Storage interface {
	CutOff(ctx context.Context, order storage.CutOff) (storage.CutOffDid, error)
}

// Target is one grant that the attempt is to cut off.
type Target struct {
	core.Target
	Policy core.Policy
	CutOff storage.CutOff // the order for Storage
	// Stopped: the service can't run on the node any more, so it may be cut off before the leader
	// counts its lease as ended. A running service must not be cut off (I8): it could acknowledge a
	// record whose commit failed, because Linux ignores a failed journal commit in unlink.
	Stopped bool
}

// Order describes one attempt.
type Order struct {
	Node        core.NodeName
	BootID      core.BootID
	By          string       // the node that carries it out
	Targets     []Target     // empty: the attempt needs a proof of node scope
	MayPowerOff bool         // a power-off is allowed, as the last resort
	WholeNode   bool         // a proof of node scope is needed too: power-off comes first, storage after the lease has expired
	GUID        string       // system GUID that the BMC must report; empty: not checked
	Proofs      []core.Proof // from earlier attempts

	// LeaseEnded is closed once the leader considers the node's lease expired. Until then a cut-off
	// proves nothing. A nil channel is never closed.
	LeaseEnded <-chan struct{}

	Gap      time.Duration // between the two readings of off that make a proof: core.Timing.OffReadings
	Patience time.Duration // how long to wait for storage before a power-off; 0: DefaultPatience
	Limit    time.Duration // timeout of the attempt; 0: DefaultTimeout
	// SlowLimit is how far Limit may grow if the BMC responds slowly. 0: Limit does not grow.
	SlowLimit time.Duration
}

const (
	// DefaultPatience is far longer than a successful cut-off takes (tens of milliseconds, 0.6 s with
	// Ceph's default paxos settings), and shorter than the 3 s in which operators expect a fence.
	DefaultPatience = 1500 * time.Millisecond
	// DefaultTimeout allows for a hard power-off, which takes up to 5 s on some servers, and for one
	// repetition of the command.
	DefaultTimeout = 15 * time.Second
	// powerOffThirds is how many thirds of its timeout an attempt continues after the BMC has accepted the first
	// power-off. With DefaultTimeout that is enough for a hard power-off and two readings of a BMC that needs 2 s
	// for each. The attempt still finishes before twice its timeout, when the leader orders the next one.
	powerOffThirds = 2
)

// Parts contains the dependencies of an attempt.
type Parts struct {
	BMC     BMC              // nil if the node has no BMC
	Storage Storage          // nil if storage fencing is unavailable
	Proved  func(core.Proof) // called with each proof at once, one call at a time, before Attempt returns
	Now     func() core.Time // cluster time, for Proof.At
}

// Result is the outcome of an attempt.
type Result struct {
	Confirmed bool   // the proofs satisfy each target's policy
	Note      string // result of each method, for operators
}
