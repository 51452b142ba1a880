package replica

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// This file decides whether a leader with a slow disk makes way for another one (decision 0029).

// MethodProbeDisk is the method of the node protocol that HandleProbeDisk serves.
const MethodProbeDisk = "probe-disk"

// writesPerElection is how many writes follow each other until a new leader works. The candidate and then its voter store
// the term, the vote in two parts, and the first entry.
const writesPerElection = 8

// probeKey is the key in the log's file to which a probe writes. Nothing reads it.
var probeKey = []byte("DiskProbe")

// diskProbe is the response to MethodProbeDisk.
type diskProbe struct {
	Written bool
	Took    time.Duration
}

// HandleProbeDisk serves MethodProbeDisk: it measures one write to this node's log.
func (r *Replica) HandleProbeDisk(ctx context.Context, _ core.NodeName, _ json.RawMessage) (any, error) {
	if !r.probing.CompareAndSwap(false, true) {
		return diskProbe{}, nil // the previous probe still waits for the disk
	}
	result := make(chan diskProbe, 1)
	go func() { // a write can't be cancelled
		began := time.Now()
		err := r.disk.writeBeside("probe disk", func() error { return r.stable.SetUint64(probeKey, 0) })
		r.probing.Store(false)
		result <- diskProbe{Written: err == nil, Took: time.Since(began)}
	}()
	select {
	case probe := <-result:
		return probe, nil
	case <-ctx.Done():
		return diskProbe{}, nil
	}
}

// watchSlowWrite runs until a slow write has finished, which cancels ctx. If another node would lead better, heartbeats stop,
// after quorumTimeout at the earliest. One election timeout later this node has yielded. Otherwise a disk that recovers just
// then could leave the cluster with a leader that decides nothing.
func (r *Replica) watchSlowWrite(ctx context.Context, began time.Time) {
	if clock.Pause(ctx, r.electionTimeout()) != nil {
		return
	}
	for warned := false; !r.shouldYield(ctx, began); {
		if !warned && ctx.Err() == nil && time.Since(began) > rpcTimeout {
			warned = true
			// The log may be on the same disk, and must not delay the next check.
			go r.disk.log.Warn(fmt.Sprintf("the disk under %s is slow: a write has taken more than %s", r.disk.dir, rpcTimeout))
		}
		if clock.Pause(ctx, r.electionTimeout()/2) != nil {
			return
		}
	}
	if clock.Pause(ctx, max(0, r.quorumTimeout()-time.Since(began))) != nil {
		return
	}
	r.disk.hanging.Add(1)
	defer r.disk.hanging.Add(-1)
	if clock.Pause(ctx, r.electionTimeout()) != nil {
		return
	}
	r.disk.yield(time.Since(began))
	<-ctx.Done()
}

// shouldYield reports whether this node leads, and should stop doing so because of a write that is still in progress.
func (r *Replica) shouldYield(ctx context.Context, began time.Time) bool {
	if !r.fsm.started.Load() || !r.lead.isActive() || !r.othersVote() {
		return false
	}
	if r.verifyOnce() != nil { // Raft can't step down while it waits for the disk
		return ctx.Err() == nil
	}
	return r.othersCanElectWithin(ctx, max(time.Since(began), r.quorumTimeout()))
}

// othersCanElectWithin reports whether the disks of a majority, without this node, are fast enough for an election in that
// time. Those of all nodes may be slow at once, for example if the nodes are VMs on one storage.
func (r *Replica) othersCanElectWithin(ctx context.Context, limit time.Duration) bool {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	voters := slices.DeleteFunc(r.Members(), func(m Member) bool { return !m.Voter })
	isFast := make(chan bool, len(voters))
	for _, voter := range voters {
		probes.Go(func() { isFast <- voter.id() != r.id && r.writesWithin(ctx, voter.Name, limit/writesPerElection) })
	}
	fast := 0
	for range voters {
		if <-isFast {
			fast++
		}
		if fast > len(voters)/2 {
			return true
		}
	}
	return false
}

// writesWithin reports whether another member finishes a write in that time.
func (r *Replica) writesWithin(ctx context.Context, member core.NodeName, limit time.Duration) bool {
	var probe diskProbe
	err := r.opts.Caller.Call(ctx, member, MethodProbeDisk, struct{}{}, &probe)
	return err == nil && probe.Written && probe.Took <= limit
}
