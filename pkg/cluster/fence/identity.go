package fence

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// Nodes provides facts about nodes that their BMCs can't report.
type Nodes interface {
	// Heard returns when the node's or host's last heartbeat arrived, or zero if none did.
	Heard(node core.NodeName) boottime.Time
	// Machines returns the system UUIDs that nodes have read from their own firmware, with the
	// current one of node.
	Machines(ctx context.Context, node core.NodeName) map[core.NodeName]string
}

// identityCheck is the result of comparing a BMC with the machine that it is configured for.
type identityCheck struct {
	core.Identity
	hasIdentity  bool          // Identity is set
	comparedLive bool          // the BMC was compared with the machine while its heartbeats arrived
	distrust     error         // why its readings are not trusted; nil if they are
	seenOn       boottime.Time // when the BMC of a machine without heartbeats last reported on; zero: never
	seenOff      boottime.Time // the same for off
}

const (
	// transit is the time within which a heartbeat arrives that was sent before the BMC was read.
	transit = 500 * time.Millisecond
	// nextHeartbeatWithin is the time within which a running node sends another heartbeat.
	nextHeartbeatWithin = time.Second
)

// checkIdentity returns the entry's identity check, updated by a report of the BMC. It can verify the identity of a node's BMC
// only while the node is running. Otherwise it records only the power state.
func checkIdentity(ctx context.Context, node core.NodeName, entry bmcEntry, report ipmi.Report, nodes Nodes) identityCheck {
	if nodes.Heard(node) < report.Power.At.Add(-nextHeartbeatWithin) {
		if showsOn(report.Power) {
			entry.check.seenOn = report.Power.At
		}
		if report.Power.State == ipmi.Off {
			entry.check.seenOff = report.Power.At
		}
		if entry.host && !entry.check.comparedLive { // I3: a host's silence does not clear a doubt
			return checkHostIdentity(ctx, node, entry, report, nodes)
		}
		return entry.check
	}
	if report.Power.State == ipmi.Off {
		if heardAfter(ctx, nodes, node) {
			entry.check.comparedLive = true
			entry.check.distrust = fmt.Errorf("%w: it reports off while the node's heartbeats arrive", ErrIdentity)
		} else if entry.host && !entry.check.comparedLive {
			return checkHostIdentity(ctx, node, entry, report, nodes)
		}
		return entry.check
	}
	owner := ownerOf(report.GUID, nodes.Machines(ctx, node))
	verified := entry.spec.GUID != "" || owner == node
	check := identityCheck{hasIdentity: true, comparedLive: true, Identity: core.Identity{GUID: report.GUID, Verified: verified}}
	if owner != "" && owner != node {
		check.Verified = false
		check.distrust = fmt.Errorf("%w: its GUID is the system UUID of %s", ErrIdentity, owner)
	}
	return check
}

// showsOn reports whether a reading is evidence that the machine itself is on.
func showsOn(reading ipmi.Reading) bool { return reading.State == ipmi.On && !reading.SupplyOnly }

// checkHostIdentity is checkIdentity for a standalone host without heartbeats. Such a host can't report its system UUID, but
// the BMC must not be that of a node.
func checkHostIdentity(ctx context.Context, host core.NodeName, entry bmcEntry, report ipmi.Report, nodes Nodes) identityCheck {
	check := identityCheck{
		hasIdentity: true,
		Identity:    core.Identity{GUID: report.GUID, Verified: entry.spec.GUID != ""},
		seenOn:      entry.check.seenOn,
		seenOff:     entry.check.seenOff,
	}
	if owner := ownerOf(report.GUID, nodes.Machines(ctx, host)); owner != "" {
		check.Verified = false
		check.distrust = fmt.Errorf("%w: its GUID is the system UUID of %s", ErrIdentity, owner)
	}
	return check
}

// heardAfter reports whether the node's heartbeats continue after its BMC has responded. The beginning of the reading does
// not count, because a machine can lose its power while a slow BMC is being read.
func heardAfter(ctx context.Context, nodes Nodes, node core.NodeName) bool {
	if clock.Pause(ctx, transit) != nil {
		return false
	}
	const step = 100 * time.Millisecond
	last := nodes.Heard(node)
	for range nextHeartbeatWithin / step {
		if clock.Pause(ctx, step) != nil {
			return false
		}
		if nodes.Heard(node) > last {
			return true
		}
	}
	return false
}

// ownerOf returns the node whose machine has that GUID; empty if none or several have it. Some
// boards all have the same GUID.
func ownerOf(guid string, machines map[core.NodeName]string) core.NodeName {
	var owner core.NodeName
	for name, machine := range machines {
		if !ipmi.SameGUID(guid, machine) {
			continue
		}
		if owner != "" {
			return ""
		}
		owner = name
	}
	return owner
}

// remember stores the result of an identity check, unless the BMC's settings have changed meanwhile.
func (r *Reader) remember(node core.NodeName, entry bmcEntry, check identityCheck) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now, ok := r.handles[node]; ok && now.handle == entry.handle {
		if now.check.seenOn != entry.check.seenOn { // another call has seen the machine on meanwhile
			check.seenOn = max(check.seenOn, now.check.seenOn)
		}
		now.check = check
		r.handles[node] = now
	}
}

// noteReading records a reading of on for a machine that sends no heartbeats. SeenOn passes it to the leader, which
// then refutes the machine's proof (I3).
func (r *Reader) noteReading(node core.NodeName, reading ipmi.Reading) {
	isHeard := r.facts != nil && r.facts.Heard(node) >= reading.At.Add(-nextHeartbeatWithin)
	if !showsOn(reading) || isHeard {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if entry, ok := r.handles[node]; ok {
		entry.check.seenOn = max(entry.check.seenOn, reading.At)
		r.handles[node] = entry
	}
}

// recordingBMC is a handle that records its readings in a Reader.
type recordingBMC struct {
	Handle
	reader *Reader
	node   core.NodeName
}

func (n recordingBMC) Power(ctx context.Context) (ipmi.Reading, error) {
	reading, err := n.Handle.Power(ctx)
	if err == nil {
		n.reader.noteReading(n.node, reading)
	}
	return reading, err
}

// Identities returns which node each BMC belongs to, for BMCs that worked while their nodes were
// running.
func (r *Reader) Identities() map[core.NodeName]core.Identity {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[core.NodeName]core.Identity{}
	for name, entry := range r.handles {
		if entry.check.hasIdentity {
			all[name] = entry.check.Identity
		}
	}
	return all
}

// SeenOn returns when the BMCs of machines that send no heartbeats last reported on.
func (r *Reader) SeenOn() map[core.NodeName]boottime.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[core.NodeName]boottime.Time{}
	for name, entry := range r.handles {
		if entry.check.seenOn != 0 {
			all[name] = entry.check.seenOn
		}
	}
	return all
}

// SeenOnAt is SeenOn in cluster time. now is the cluster time at bootNow. The times err on the early side,
// because a reading from before a proof must not refute the proof.
func (r *Reader) SeenOnAt(now core.Time, bootNow boottime.Time) map[core.NodeName]core.Time {
	all := map[core.NodeName]core.Time{}
	for name, at := range r.SeenOn() {
		all[name] = now.Add(-core.WithDrift(bootNow.Sub(at)))
	}
	return all
}

// SeenOffAt is SeenOnAt for the machines whose BMCs reported off at a check. A BMC that is not trusted is left out.
func (r *Reader) SeenOffAt(now core.Time, bootNow boottime.Time) map[core.NodeName]core.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[core.NodeName]core.Time{}
	for name, entry := range r.handles {
		if entry.check.seenOff != 0 && entry.check.distrust == nil {
			all[name] = now.Add(-core.WithDrift(bootNow.Sub(entry.check.seenOff)))
		}
	}
	return all
}

// uncheckedBMC is the BMC of a standalone host that has not been checked yet. Each call checks its identity first, because it
// may be the BMC of a node (I3).
type uncheckedBMC struct {
	reader *Reader
	host   core.NodeName
}

func (u uncheckedBMC) checkIdentity(ctx context.Context) (BMC, error) {
	if err := u.reader.check(ctx, u.host, u.reader.facts); err != nil {
		return nil, err
	}
	entry, err := u.reader.entry(u.host)
	return entry.handle, err
}

func (u uncheckedBMC) Power(ctx context.Context) (ipmi.Reading, error) {
	bmc, err := u.checkIdentity(ctx)
	if err != nil {
		return ipmi.Reading{}, err
	}
	return bmc.Power(ctx)
}

func (u uncheckedBMC) Off(ctx context.Context) error {
	bmc, err := u.checkIdentity(ctx)
	if err != nil {
		return err
	}
	return bmc.Off(ctx)
}

func (u uncheckedBMC) Identity(ctx context.Context) (string, error) {
	bmc, err := u.checkIdentity(ctx)
	if err != nil {
		return "", err
	}
	return bmc.Identity(ctx)
}

// distrustedBMC is a BMC whose readings are not trusted, because it may belong to another machine (I3).
type distrustedBMC struct{ why error }

func (d distrustedBMC) Power(context.Context) (ipmi.Reading, error) { return ipmi.Reading{}, d.why }
func (d distrustedBMC) Off(context.Context) error                   { return d.why }
func (d distrustedBMC) Identity(context.Context) (string, error)    { return "", d.why }

// CheckNew tests the BMC of a node that wants to join and therefore runs. It returns the BMC's GUID
// if that identifies the node, and "" if it does not. machines has the system UUIDs of all nodes,
// with that of the new one. The error is ErrIdentity if the BMC is that of another machine (I3).
func CheckNew(ctx context.Context, bmc Handle, node core.NodeSpec, machines map[core.NodeName]string) (guid string, err error) {
	report, err := bmc.Check(ctx)
	if err != nil {
		return "", err
	}
	owner := ownerOf(report.GUID, machines)
	switch want := node.BMC.GUID; {
	case report.Power.State == ipmi.Off:
		return "", fmt.Errorf("%w: it reports off, and %s runs", ErrIdentity, node.Name)
	case want != "" && !ipmi.SameGUID(report.GUID, want):
		return "", fmt.Errorf("%w: its GUID is %s, and that of the node's own BMC is %s", ErrIdentity, report.GUID, want)
	case owner != "" && owner != node.Name:
		return "", fmt.Errorf("%w: its GUID is the system UUID of %s", ErrIdentity, owner)
	case want == "" && owner == "":
		return "", nil
	}
	return report.GUID, nil
}
