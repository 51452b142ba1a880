package core

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// LevelOf returns the lowest State.Level at which the command may be committed, or 0 if OldestLevel knows it.
func LevelOf(c Command) int {
	switch c := commandValue(c).(type) {
	case Configure:
		return levelOfSpec(c.Spec)
	case Join:
		if c.Configure != nil {
			return LevelOf(*c.Configure)
		}
	case BeginOperation:
		return levelIf(c.OperationKind == OperationLeave, LevelSafeDefaults)
	case Contained:
		return levelIf(c.SharesWritten, LevelSafeDefaults)
	case SetRow:
		return levelIf(c.Facts != nil && len(c.Facts.Affected) > 0, LevelSafeDefaults)
	case NoteDatabase:
		return LevelSafeDefaults
	}
	return 0
}

func levelIf(uses bool, level int) int {
	if uses {
		return level
	}
	return 0
}

// ErrLevel is returned for commands that need a higher level than the cluster's.
var ErrLevel = errors.New("it needs the new version on every node: upgrade them, then run `keepone upgrade finalize`")

// ErrTooOld is returned for commands in a cluster that IsTooOld.
var ErrTooOld = errors.New("this version changes nothing in a cluster that was not finalized with version " + OldestVersion +
	". Install this version on every node in maintenance mode, then run `keepone upgrade finalize`. " +
	"Or install " + OldestVersion + " node by node, and finalize that upgrade first")

// IsTooOld reports whether the cluster is below OldestLevel. Its data is readable, but its members may run versions that
// this one does not work with. A daemon then only takes part in Raft, and waits for the Finalize.
func (s *State) IsTooOld() bool { return s.Cluster != "" && s.Level < OldestLevel }

// CheckProposal returns an error if a member may not know the command. This is the only check of the upgrade policy.
func CheckProposal(s *State, c Command) error {
	switch commandValue(c).(type) {
	case Init, Finalize, Leave: // a lost member must not prevent the Finalize. See CheckMemberLevels
		return nil
	}
	switch {
	case s.IsTooOld():
		return &ApplyError{Kind: c.Kind(), Err: ErrTooOld}
	case LevelOf(c) > s.Level:
		return &ApplyError{Kind: c.Kind(), Err: ErrLevel}
	}
	return nil
}

// CheckWithView returns an error if the leader's observations forbid committing the command. view
// returns the leader's View.
func CheckWithView(s State, c Command, view func() View) error {
	var err error
	switch c := commandValue(c).(type) {
	case Leave:
		err = c.checkQuorum(view())
	case IssueToken:
		if c.Node != "" { // an invitation may leave the name to the new node
			err = s.checkReplacement(c.Node)
		}
	case Join:
		// Apply checks the token too, but a request without one should not reach the log. A new
		// leader may not know the token yet.
		if len(s.Nodes) > 0 && view().Settled {
			err = s.checkToken(c)
		}
		if err == nil {
			err = s.checkReplacement(c.Node)
		}
	case Configure:
		err = s.checkBMCChanges(c.Spec)
	case AddRequest:
		if c.RequestKind == RequestFenceConfirm {
			err = s.checkNotHeard(c.Node, view())
		}
	case StartPowerOff:
		err = s.checkStillSilent(c, view())
	}
	if err != nil {
		return &ApplyError{Kind: c.Kind(), Err: err}
	}
	return CheckMemberLevels(s, c, view)
}

func (c Leave) checkQuorum(v View) error {
	live, all := v.votesWithout(c.Node), len(v.Voters)
	if slices.Contains(v.Voters, c.Node) {
		all-- // unlike a lost node, a removed one does not count for the majority
	}
	switch {
	case all == 0:
		return fmt.Errorf("%q has the only vote: add another node first, for example a witness: %w", c.Node, ErrRefused)
	case live <= all/2 && !v.Settled:
		return fmt.Errorf("the leader is new and has not received heartbeats from every node yet: try again in a few seconds: %w", ErrRefused)
	case live <= all/2:
		return fmt.Errorf("without %q the cluster would have no quorum: bring the other nodes back, "+
			"or first remove those that are gone: %w", c.Node, ErrRefused)
	}
	return nil
}

// CheckMemberLevels returns an error if a member of an older version would halt at the command.
func CheckMemberLevels(s State, c Command, view func() View) error {
	if f, ok := commandValue(c).(Finalize); ok {
		v := view()
		for _, name := range s.NodeNames() {
			if r := v.Nodes[name].Report; r != nil && r.Level > f.Level {
				return &ApplyError{Kind: c.Kind(), Err: fmt.Errorf("this node still runs the older version, and %s a newer one: here run "+
					"`systemctl restart keepone-guard keeponed`, then try again: %w", name, ErrRefused)}
			}
		}
		if behind := MembersBelowLevel(s, v, f.Level); len(behind) > 0 {
			err := fmt.Errorf("not every node is known to run the new version: %s: %w", strings.Join(behind, ", "), ErrRefused)
			return &ApplyError{Kind: c.Kind(), Err: err}
		}
		if name := s.memberWithoutKey(f.Keys); f.Keys != nil && name != "" {
			return &ApplyError{Kind: c.Kind(), Err: fmt.Errorf("%s has just joined: try again: %w", name, ErrRefused)}
		}
		return nil
	}
	if leave, ok := commandValue(c).(Leave); ok && s.IsTooOld() {
		v := view()
		for _, name := range s.NodeNames() {
			if r := v.Nodes[name].Report; name != leave.Node && r != nil && r.Level < Level {
				return &ApplyError{Kind: c.Kind(), Err: ErrTooOld}
			}
		}
	}
	return CheckProposal(&s, c)
}

// MembersBelowLevel returns, with the reason, each member that does not report the level, or whose
// guard runs another version than its daemon.
func MembersBelowLevel(s State, v View, level int) []string {
	var behind []string
	for _, name := range s.NodeNames() {
		r := v.Nodes[name].Report
		switch {
		case r == nil:
			behind = append(behind, fmt.Sprintf("%s sends no report (start it, or `keepone node remove %s`)", name, name))
		case r.Level < level:
			behind = append(behind, fmt.Sprintf("%s runs an older version, %s", name, r.Version))
		case r.GuardVersion != "" && r.GuardVersion != r.Version:
			behind = append(behind, fmt.Sprintf("the guard of %s runs another version, %s (there run `systemctl restart keepone-guard`)", name, r.GuardVersion))
		}
	}
	return behind
}

// FinalizeDue reports whether every member knows a higher level than the cluster's.
func FinalizeDue(s State, v View) bool {
	return len(s.Nodes) > 0 && len(MembersBelowLevel(s, v, max(s.Level, OldestLevel)+1)) == 0
}

// CheckLevel returns an error if this version is too old for a cluster of that level.
func CheckLevel(level int) error {
	if level <= Level {
		return nil
	}
	return fmt.Errorf("an upgrade was finalised, and this version is older (it knows level %d, the cluster is at %d)", Level, level)
}

// Finalize raises State.Level, which enables the new features. No node can be downgraded
// afterwards. The leader commits it only if every member reports the level, see
// MembersBelowLevel.
type Finalize struct {
	Level   int
	Version string // version of the nodes, shown to operators
	By      string
	Keys    map[NodeName][]byte `json:",omitempty"` // public keys of the members' certificates
	// GuestsAfter contains the values of guests_after in the cluster document. Versions below level 20 left a value
	// out of Spec if it was their default, and it must not follow the new default.
	GuestsAfter map[ServiceName]time.Duration `json:",omitempty"`
	// Configure gives the cluster document the defaults of the new level in the same step. Its new version makes each
	// change stale that was read with the former defaults. nil: the defaults are the same.
	Configure *Configure `json:",omitempty"`
}

// Kind implements Command.
func (Finalize) Kind() string { return "Finalize" }

func (c Finalize) apply(n *nextState) error {
	// Repeating the present level is useful only to store certificate keys that are missing.
	changesNothing := c.Level == n.Level && !n.lacksCertificateKey(c.Keys)
	if c.Level < n.Level || changesNothing {
		return fmt.Errorf("the last upgrade is finalised already: %w", ErrRefused)
	}
	if !n.hasTables() && c.Level >= levelTables {
		n.moveIntoTables()
	}
	n.Level = c.Level
	n.addCertificateKeys(c.Keys)
	if c.Configure != nil {
		if err := c.Configure.apply(n); err != nil {
			return err
		}
	}
	n.keepGuestsAfter(c.GuestsAfter)
	n.addEvent(Event{Kind: EventUpgrade, Reason: fmt.Sprintf("upgrade to %s finalised by %s", c.Version, c.By)})
	return nil
}
