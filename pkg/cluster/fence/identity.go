package fence

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/ipmi"
)

// Nodes has facts about nodes that their BMCs can't report.
type Nodes interface {
	// Heard is when the node's or host's last heartbeat arrived; zero: never.
	Heard(node core.NodeName) boottime.Time
	// Machines returns the system UUIDs that nodes have read from their own firmware, with the
	// current one of node.
	Machines(ctx context.Context, node core.NodeName) map[core.NodeName]string
}

// acquaintance is what was learned about a node's BMC while the node was running.
type acquaintance struct {
	core.Identity
	made    bool
	alive   bool          // the BMC was compared with the machine while its heartbeats arrived
	odd     error         // why its readings are not trusted; nil: they are
	seenOn  boottime.Time // when the BMC of a machine without heartbeats last reported on; zero: never
	seenOff boottime.Time // the same for off, only of a host
}

const (
	// A heartbeat that was sent before the BMC was read arrives within transit. A running node
	// sends more of them before goesOn is over.
	transit = 500 * time.Millisecond
	goesOn  = time.Second
)

// meet compares a BMC's report with the node's state, if the node is running. Otherwise it learns
// only that the machine is on.
func meet(ctx context.Context, node core.NodeName, k kept, report ipmi.Report, nodes Nodes) acquaintance {
	if nodes.Heard(node) < report.Power.At.Add(-goesOn) {
		if showsOn(report.Power) {
			k.met.seenOn = report.Power.At
		}
		if k.host && report.Power.State == ipmi.Off {
			k.met.seenOff = report.Power.At
		}
		if k.host && !k.met.alive { // I3: a host's silence does not clear a doubt
			return meetHost(ctx, node, k, report, nodes)
		}
		return k.met
	}
	if report.Power.State == ipmi.Off {
		if heardAfter(ctx, nodes, node) {
			k.met.alive = true
			k.met.odd = fmt.Errorf("%w: it says off while the node's heartbeats arrive", ErrIdentity)
		} else if k.host && !k.met.alive {
			return meetHost(ctx, node, k, report, nodes)
		}
		return k.met
	}
	owner := ownerOf(report.GUID, nodes.Machines(ctx, node))
	met := acquaintance{made: true, alive: true, Identity: core.Identity{GUID: report.GUID, Verified: k.spec.GUID != "" || owner == node}}
	if owner != "" && owner != node {
		met.Verified = false
		met.odd = fmt.Errorf("%w: its GUID is the system UUID of %s", ErrIdentity, owner)
	}
	return met
}

// showsOn reports whether a reading is evidence that the machine itself is on.
func showsOn(reading ipmi.Reading) bool { return reading.State == ipmi.On && !reading.SupplyOnly }

// meetHost is meet for a host without heartbeats. The host itself can't tell its system UUID, but
// the BMC must not be that of a node.
func meetHost(ctx context.Context, host core.NodeName, k kept, report ipmi.Report, nodes Nodes) acquaintance {
	met := acquaintance{made: true, Identity: core.Identity{GUID: report.GUID, Verified: k.spec.GUID != ""}, seenOn: k.met.seenOn, seenOff: k.met.seenOff}
	if owner := ownerOf(report.GUID, nodes.Machines(ctx, host)); owner != "" {
		met.Verified = false
		met.odd = fmt.Errorf("%w: its GUID is the system UUID of %s", ErrIdentity, owner)
	}
	return met
}

// heardAfter reports whether the node's heartbeats continue after its BMC has responded. The beginning of the reading does
// not count, because a machine can lose its power while a slow BMC is being read.
func heardAfter(ctx context.Context, nodes Nodes, node core.NodeName) bool {
	if clock.Pause(ctx, transit) != nil {
		return false
	}
	const step = 100 * time.Millisecond
	last := nodes.Heard(node)
	for range goesOn / step {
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

// remember keeps what was learned, unless the BMC's settings have changed.
func (r *Reader) remember(node core.NodeName, k kept, met acquaintance) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now, ok := r.handles[node]; ok && now.handle == k.handle {
		if now.met.seenOn != k.met.seenOn { // another call has seen the machine on meanwhile
			met.seenOn = max(met.seenOn, now.met.seenOn)
		}
		now.met = met
		r.handles[node] = now
	}
}

// noteReading remembers a reading of on for a machine that sends no heartbeats. The leader learns of it from
// SeenOn, and ends the machine's proof (I3).
func (r *Reader) noteReading(node core.NodeName, reading ipmi.Reading) {
	isHeard := r.facts != nil && r.facts.Heard(node) >= reading.At.Add(-goesOn)
	if !showsOn(reading) || isHeard {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if k, ok := r.handles[node]; ok {
		k.met.seenOn = max(k.met.seenOn, reading.At)
		r.handles[node] = k
	}
}

// noted is a handle whose readings its Reader remembers.
type noted struct {
	Handle
	reader *Reader
	node   core.NodeName
}

func (n noted) Power(ctx context.Context) (ipmi.Reading, error) {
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
	for name, k := range r.handles {
		if k.met.made {
			all[name] = k.met.Identity
		}
	}
	return all
}

// SeenOn returns when the BMCs of machines that send no heartbeats last reported on.
func (r *Reader) SeenOn() map[core.NodeName]boottime.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[core.NodeName]boottime.Time{}
	for name, k := range r.handles {
		if k.met.seenOn != 0 {
			all[name] = k.met.seenOn
		}
	}
	return all
}

// SeenOnAt is SeenOn in cluster time. now is the cluster time at bootNow. The times are rather too early than too late,
// because a reading from before a proof must not refute the proof.
func (r *Reader) SeenOnAt(now core.Time, bootNow boottime.Time) map[core.NodeName]core.Time {
	all := map[core.NodeName]core.Time{}
	for name, at := range r.SeenOn() {
		all[name] = now.Add(-core.WithDrift(bootNow.Sub(at)))
	}
	return all
}

// SeenOffAt is SeenOnAt for the hosts whose BMCs reported off at a check. A BMC that is not trusted is left out.
func (r *Reader) SeenOffAt(now core.Time, bootNow boottime.Time) map[core.NodeName]core.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[core.NodeName]core.Time{}
	for name, k := range r.handles {
		if k.met.seenOff != 0 && k.met.odd == nil {
			all[name] = now.Add(-core.WithDrift(bootNow.Sub(k.met.seenOff)))
		}
	}
	return all
}

// unmet is the BMC of a host without keepone that has not been checked yet. Each call checks it first: it may
// be the BMC of a node (I3).
type unmet struct {
	reader *Reader
	host   core.NodeName
}

func (u unmet) meet(ctx context.Context) (BMC, error) {
	if err := u.reader.Ready(ctx, u.host, u.reader.facts); err != nil {
		return nil, err
	}
	k, err := u.reader.kept(u.host)
	return k.handle, err
}

func (u unmet) Power(ctx context.Context) (ipmi.Reading, error) {
	bmc, err := u.meet(ctx)
	if err != nil {
		return ipmi.Reading{}, err
	}
	return bmc.Power(ctx)
}

func (u unmet) Off(ctx context.Context) error {
	bmc, err := u.meet(ctx)
	if err != nil {
		return err
	}
	return bmc.Off(ctx)
}

func (u unmet) Identity(ctx context.Context) (string, error) {
	bmc, err := u.meet(ctx)
	if err != nil {
		return "", err
	}
	return bmc.Identity(ctx)
}

// doubted is a BMC whose readings are not trusted, because it may belong to another machine (I3).
type doubted struct{ why error }

func (d doubted) Power(context.Context) (ipmi.Reading, error) { return ipmi.Reading{}, d.why }
func (d doubted) Off(context.Context) error                   { return d.why }
func (d doubted) Identity(context.Context) (string, error)    { return "", d.why }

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
		return "", fmt.Errorf("%w: it says off, and %s runs", ErrIdentity, node.Name)
	case want != "" && !ipmi.SameGUID(report.GUID, want):
		return "", fmt.Errorf("%w: its GUID is %s, and that of the node's own BMC is %s", ErrIdentity, report.GUID, want)
	case owner != "" && owner != node.Name:
		return "", fmt.Errorf("%w: its GUID is the system UUID of %s", ErrIdentity, owner)
	case want == "" && owner == "":
		return "", nil
	}
	return report.GUID, nil
}
