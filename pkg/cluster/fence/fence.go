// Package fence makes one attempt to fence one boot of a node. It runs the levels in parallel, as
// described in docs/safety.md, and reports each proof at once. The daemon and the fence agent both
// use it. It does not decide which node to fence, and a timeout or silence is never a proof (I3).
package fence

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/ipmi"
	"github.com/keepone-ha/keepone/pkg/node/worker"
)

// BMC has the functions of a node's BMC that a fence needs. *ipmi.BMC implements it. Each call ends
// with its context.
type BMC interface {
	Power(ctx context.Context) (ipmi.Reading, error)
	Off(ctx context.Context) error // only an order: a later reading of Power shows the result
	Identity(ctx context.Context) (string, error)
}

// Storage cuts off the clients of a lost holder from a volume. An *worker.Failure with another code
// than unknown means that it certainly failed. After any other error the result is unknown. Each
// call ends with its context and may be repeated. Calls for several services may run in parallel.
type Storage interface {
	CutOff(ctx context.Context, order worker.CutOff) (worker.CutOffDid, error)
}

// Target is one grant that the attempt is to cut off.
type Target struct {
	core.Target
	Policy core.Policy
	CutOff worker.CutOff // the order for Storage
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
	Targets     []Target     // none: the attempt is after a proof of node scope
	MayPowerOff bool         // power-off may be ordered, as the last thing tried
	WholeNode   bool         // a proof of node scope is needed besides: power-off is tried first, storage after the lease's end
	GUID        string       // system GUID that the BMC must report, empty: not checked
	Proofs      []core.Proof // had by earlier attempts

	// LeaseEnded is closed once the leader calls the node's lease ended. Until then nothing that Storage did
	// proves anything. Nil means never.
	LeaseEnded <-chan struct{}

	Gap      time.Duration // between the two readings of off that make a proof: core.Timing.OffReadings
	Patience time.Duration // how long storage is given before power-off is ordered. 0: DefaultPatience
	Limit    time.Duration // bound of the attempt. 0: DefaultLimit
	// SlowLimit is how far Limit may grow if the BMC responds slowly. 0: Limit does not grow.
	SlowLimit time.Duration
}

// DefaultPatience is far longer than a successful cut-off takes (tens of milliseconds, 0.6 s with
// Ceph's default paxos settings), and shorter than the 3 s in which operators expect a fence.
// DefaultLimit allows for a hard power-off, which takes up to 5 s on some servers, and for one
// repetition of the order.
const (
	DefaultPatience = 1500 * time.Millisecond
	DefaultLimit    = 15 * time.Second
	// offShows: after the first accepted power-off order an attempt continues for this many thirds
	// of its time limit. With DefaultLimit that is enough for a hard power-off and two readings of
	// a BMC that needs 2 s for each. The attempt ends before twice its limit, when the leader orders
	// the next one.
	offShows = 2
)

// Parts has what an attempt works with.
type Parts struct {
	BMC     BMC              // nil: the node has none
	Storage Storage          // nil: not to be had
	Proved  func(core.Proof) // called with each proof as soon as it is had, one at a time, before Attempt returns
	Now     func() core.Time // cluster time, for Proof.At
}

// Result is how an attempt ended.
type Result struct {
	Confirmed bool   // the proofs satisfy each target's policy
	Note      string // result of each level, for people
}
