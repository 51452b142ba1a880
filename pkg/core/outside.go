package core

import (
	"fmt"
	"slices"
	"strings"
)

// A service may write to more than its volume: to a share, or to a database on another machine. keepone can't cut a node
// off from either, so such a service leaves its holder only when no write of that holder can follow (I3). See
// docs/dev/decisions/0049-outside-writes.md.

// OutsideDatabase is a database on another machine, which a service's configuration names. The zero value means none.
type OutsideDatabase struct {
	Server string
	// Epoch and Run identify the newest run in which it was found.
	Epoch Epoch
	Run   int
}

// NoteDatabase is the holder's report of the database that a run of the service uses.
type NoteDatabase struct {
	Service ServiceName
	Epoch   Epoch
	Run     int
	Server  string // empty if it is inside the container
}

// Kind implements Command.
func (NoteDatabase) Kind() string { return "NoteDatabase" }

func (c NoteDatabase) apply(n *nextState) error {
	if n.Level < LevelSafeDefaults {
		return ErrLevel
	}
	svc, err := n.service(c.Service)
	if err != nil {
		return err
	}
	if !c.IsNews(svc) {
		return ErrStale
	}
	was := svc.Database
	svc.Database = OutsideDatabase{Server: c.Server, Epoch: c.Epoch, Run: c.Run}
	reason := fmt.Sprintf("its database is on %s, so a failover needs a proof that the holder has stopped", c.Server)
	if c.Server == "" {
		svc.Database = OutsideDatabase{}
		reason = fmt.Sprintf("it has stopped using the database on %s", was.Server)
	}
	n.putService(svc)
	if c.Server != was.Server {
		n.addEvent(Event{Kind: EventConfig, Service: c.Service, Reason: reason})
	}
	return nil
}

// IsNews reports whether the command would change what is recorded about the service.
func (c NoteDatabase) IsNews(svc Service) bool {
	g, known := svc.Grant, svc.Database
	if g == nil || g.Epoch != c.Epoch || g.Run != c.Run {
		return false
	}
	isLaterRun := c.Epoch != known.Epoch || c.Run != known.Run
	if c.Server != "" {
		return isLaterRun || c.Server != known.Server
	}
	// I3: a program keeps its connections when its configuration is edited, so only a later run can show that they are gone.
	return known.Server != "" && isLaterRun
}

// WritableShares returns the shares to which the service can write.
func (svc *ServiceSpec) WritableShares() []ShareSpec {
	return slices.DeleteFunc(slices.Clone(svc.Shares), func(share ShareSpec) bool { return share.ReadOnly })
}

// OutsideWrites lists what a service writes to besides its volume.
type OutsideWrites struct {
	Shares   []string // paths in the container
	Database string   // its server
}

// OutsideWrites returns what the service writes to besides its volume. It returns nothing below level 21, because
// older members would end a grant without regard to it.
//
// The current cluster document decides about shares, even if the holder was started with another one. A next holder that
// does not write to a share can't be its second writer.
func (s *State) OutsideWrites(name ServiceName) OutsideWrites {
	spec := s.Spec.Service(name)
	if spec == nil || s.Level < LevelSafeDefaults {
		return OutsideWrites{}
	}
	writes := OutsideWrites{Database: s.Services[name].Database.Server}
	for _, share := range spec.WritableShares() {
		writes.Shares = append(writes.Shares, share.Path)
	}
	return writes
}

// Any reports whether the service writes to anything but its volume.
func (w OutsideWrites) Any() bool { return len(w.Shares) > 0 || w.Database != "" }

// String returns a phrase such as "the share at /data and the database on db1".
func (w OutsideWrites) String() string {
	var parts []string
	switch len(w.Shares) {
	case 0:
	case 1:
		parts = append(parts, "the share at "+w.Shares[0])
	default:
		parts = append(parts, fmt.Sprintf("%d shares", len(w.Shares)))
	}
	if w.Database != "" {
		parts = append(parts, "the database on "+w.Database)
	}
	return strings.Join(parts, " and ")
}

// EffectivePolicy returns the proofs that end a grant of the service. That is its fencing policy, without the proofs
// that leave its outside writes possible. When keepone powers a node off still follows from the policy in the document.
func (s *State) EffectivePolicy(name ServiceName) Policy {
	policy, writes := s.Spec.PolicyOf(name), s.OutsideWrites(name)
	trustsBMC := slices.Contains(policy.Proofs, ProofBMCOff)
	alwaysNeedsOff := trustsBMC && policy.Require == RequireAll
	if !writes.Any() || alwaysNeedsOff {
		return policy
	}
	effective := Policy{Require: RequireAny, FenceableOnly: policy.FenceableOnly}
	if trustsBMC {
		effective.Proofs = append(effective.Proofs, ProofBMCOff)
	}
	// I3: a service that is paused or killed sends nothing to a database, because its link is down. But its node need not
	// have been reset, and the node's kernel may still have data for a share.
	if policy.Uses(ProofStorage) && len(writes.Shares) == 0 {
		effective.Proofs = append(effective.Proofs, ProofWatchdog)
	}
	if len(effective.Proofs) == 0 {
		effective.Proofs = []ProofKind{ProofHuman}
	}
	return effective
}

// HasStoppedWriting reports whether the holder has reported that the service is contained, and that nothing of it can
// still reach a share. Only the volume remains to be cut off then.
func (s *State) HasStoppedWriting(name ServiceName) bool {
	g := s.Services[name].Grant
	if g == nil || g.Phase != PhaseContained {
		return false
	}
	return g.SharesWritten || len(s.OutsideWrites(name).Shares) == 0
}

// mayWriteOutside reports whether the target's grant has not ended, and its holder may still write to more than the volume.
func (s *State) mayWriteOutside(t Target) bool {
	return s.grantOf(t) != nil && s.OutsideWrites(t.Service).Any() && !s.HasStoppedWriting(t.Service)
}

// AwaitsOutsideProof reports whether the target's volume is cut off, and only its outside writes keep the service from moving.
func (s *State) AwaitsOutsideProof(t Target) bool {
	return s.mayWriteOutside(t) && s.clientsCutOff(s.Services[t.Service])
}

// ServiceWritingOutside returns a service that the node may hold and that writes to more than its volume, or "".
func (s *State) ServiceWritingOutside(node NodeName) ServiceName {
	for _, svc := range s.Spec.Services {
		if s.Spec.MayHold(node, svc.Name) && s.OutsideWrites(svc.Name).Any() {
			return svc.Name
		}
	}
	return ""
}

// outsideWritesReason returns why a service is blocked although its volume is cut off, and what an operator can do.
func (d *decider) outsideWritesReason(f Fence, name ServiceName) string {
	writes := d.s.OutsideWrites(name)
	steps := fmt.Sprintf("power %[1]s off, and run `keepone fence confirm %[1]s`", f.Node)
	if d.s.Spec.hasBMC(f.Node) && slices.Contains(d.s.EffectivePolicy(name).Proofs, ProofBMCOff) {
		steps = fmt.Sprintf("run `keepone fence %[1]s` to power it off, or `keepone fence confirm %[1]s` if it is off", f.Node)
	}
	if d.s.Services[name].Grant.Phase == PhaseContained {
		return fmt.Sprintf("%s has stopped it, but may still have unwritten data for %s. It continues when the share responds there. Otherwise %s",
			f.Node, OutsideWrites{Shares: writes.Shares}, steps)
	}
	return fmt.Sprintf("%s may still write to %s, from which keepone can't cut it off. Bring %[1]s back, or %[3]s", f.Node, writes, steps)
}

// outsideForecast returns why storage proofs are missing from the effective policy of a service, or "".
func (s *State) outsideForecast(name ServiceName) string {
	writes := s.OutsideWrites(name)
	if !writes.Any() {
		return ""
	}
	return fmt.Sprintf("%s: not enough, because %s also writes to %s", ProofStorage, name, writes)
}
