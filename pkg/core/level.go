package core

import (
	"errors"
	"fmt"
	"strings"
)

// Level is the number of the features that this version knows. It rises by one whenever an older
// version would halt at something that this one may commit: a command, a field of a command, or a
// field of State. New features are not used until State.Level shows that every member knows them.
const Level = level17 + ahead

// The levels, and what each one added.
const (
	levelEvents           = 1
	levelPowerOffs        = 2 // and Finalize
	levelWatchdog         = 3
	levelPowerOn          = 4
	levelCache            = 5
	levelContainedFailure = 6 // field of Contained
	levelNoBMC            = 6 // Pacemaker may request the fence of a node without a BMC
	// a contained grant needs a storage proof or one that its policy accepts; the event of a
	// power-off has its reason
	levelContainedProof = 7
	// probes that only warn, keys of the members' certificates, outages, the next holder in a
	// release
	level8 = 8
	level9 = 9 // a service's own limit for a lost network
	// invitations, and nodes that bring their section of the cluster document
	level10 = 10
	level11 = 11 // volumes: rollback, and snapshots and backups by schedule
	level12 = 12 // notifications, and tokens for the web page
	level13 = 13 // front-ends may fence hosts
	level14 = 14 // long operations on a service, and what a turned back volume leaves behind
	level15 = 15 // format 2 of log entries and snapshots; tables; settings for virtual machines
	level16 = 16 // the settings that Spec.needsLevel16 lists; the rollback of an upgrade after a drain, a failover or a shutdown
	level17 = 17 // the storage fence of KVM hosts, and its setting
)

// LevelFormat2 is the lowest State.Level at which log entries and snapshots are written in format 2.
const LevelFormat2 = level15

// LevelStoppedVMs is the lowest State.Level at which all members shut VMs down by libvirt, and start them from a table.
const LevelStoppedVMs = level16

// LevelUnfinishedUpgrades is the lowest State.Level at which every leader tidies the table of unfinished upgrades.
const LevelUnfinishedUpgrades = level16

// LevelStorageFence is the lowest State.Level at which every node removes its own storage fence when it is back.
const LevelStorageFence = level17

// LevelOf returns the lowest State.Level at which the command may be committed.
func LevelOf(c Command) int {
	switch c := commandValue(c).(type) {
	case AddEvent:
		return max(levelEvents, levelIf(c.EventKind == EventRepair, level13))
	case StartPowerOff, Finalize:
		return levelPowerOffs
	case PowerOn:
		return levelPowerOn
	case SetWatchdog:
		return levelWatchdog
	case IssueToken:
		return levelIf(c.Invites, level10)
	case AddRequest:
		return max(levelIf(c.RequestKind == RequestRollback, level11), levelIf(c.RequestKind == RequestHostFence, level13), levelIf(c.Operation != "", level14),
			levelIf(c.Epoch != 0, level15))
	case Join:
		if c.Configure != nil {
			return max(LevelOf(*c.Configure), level10)
		}
		return levelIf(len(c.PublicKey) > publicKeySize, level8)
	case AddOutage:
		return level8
	case NoteBackup:
		return level11
	case NoteDelivery, AddWebToken, RevokeWebToken:
		return level12
	case TurnBack, Compared, NoteRollback, BeginOperation, RenewOperation, EndOperation:
		return level14
	case SetRow:
		return level15
	case Release:
		return levelIf(c.To != "", level8)
	case Contained:
		return levelIf(c.Failure != "", levelContainedFailure)
	case OrderFence:
		return levelIf(c.RecordsPowerOff, levelPowerOffs)
	case AssignFence:
		return levelIf(c.RecordsPowerOff, levelPowerOffs)
	case Configure:
		return max(levelIf(c.Spec.PowerOffsPerHour != 0, levelPowerOffs), levelIf(c.Spec.UsesWatchdogProof(), levelWatchdog), levelIf(c.Spec.PowerOn, levelPowerOn),
			levelIf(c.Spec.hasCache(), levelCache), levelIf(c.Spec.probesNeedLevel8(), level8), levelIf(c.Spec.movesAfterOwnLimit(), level9),
			levelIf(c.Spec.schedulesSnapshots() || c.Spec.schedulesBackups(), level11), levelIf(c.Spec.notifies(), level12), levelIf(c.Spec.usesHosts(), level13),
			levelIf(c.Spec.sealsPlaces(), level14), levelIf(c.Spec.setsGuests() || c.Spec.usesFenceDevices() || c.Spec.Power != nil || c.Spec.usesLUNs(), level15),
			levelIf(c.Spec.needsLevel16(), level16), levelIf(c.Spec.disablesStorageFence(), level17))
	}
	return 0
}

// needsLevel16 reports whether the document has a setting that members of level 15 would reject.
func (s Spec) needsLevel16() bool {
	if s.Power != nil && s.Power.ShedGuestsBelow != nil {
		return true
	}
	if s.usesSCSINames() {
		return true
	}
	if s.Power.usesThresholds() {
		return true
	}
	if s.usesWakeOnLAN() {
		return true
	}
	if s.usesNeverSuspended() {
		return true
	}
	return false
}

func levelIf(uses bool, level int) int {
	if uses {
		return level
	}
	return 0
}

// ErrLevel is returned for commands that need a higher level than the cluster's.
var ErrLevel = errors.New("it needs the new version on every node: upgrade them, then run `keepone upgrade finalize`")

// CheckWithView returns an error if the leader must not commit the command because of what it
// observes. view returns the leader's View.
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
		return fmt.Errorf("apply %s: %w", c.Kind(), err)
	}
	return CheckMemberLevels(s, c, view)
}

func (c Leave) checkQuorum(v View) error {
	switch live, all := v.votes(c.Node); {
	case all == 0:
		return fmt.Errorf("%q has the only vote: add another node first, for example a witness: %w", c.Node, ErrRefused)
	case live <= all/2 && !v.Settled:
		return fmt.Errorf("the leader is new and has not heard from every node yet: try again in a few seconds: %w", ErrRefused)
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
				return fmt.Errorf("apply %s: this node still runs the older version, and %s a newer one: here run "+
					"`systemctl restart keepone-guard keeponed`, then try again: %w", c.Kind(), name, ErrRefused)
			}
		}
		if behind := MembersBelowLevel(s, v, f.Level); len(behind) > 0 {
			return fmt.Errorf("apply %s: not every node is known to run the new version: %s: %w", c.Kind(), strings.Join(behind, ", "), ErrRefused)
		}
		if name := s.memberWithoutKey(f.Keys); f.Keys != nil && name != "" {
			return fmt.Errorf("apply %s: %s has just joined: try again: %w", c.Kind(), name, ErrRefused)
		}
		return nil
	}
	if LevelOf(c) > s.Level {
		return fmt.Errorf("apply %s: %w", c.Kind(), ErrLevel)
	}
	return nil
}

// MembersBelowLevel returns, with the reason, each member that does not report the level, or whose
// guard runs another version than its daemon.
func MembersBelowLevel(s State, v View, level int) []string {
	var behind []string
	for _, name := range s.NodeNames() {
		switch r := v.Nodes[name].Report; {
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
	return len(s.Nodes) > 0 && len(MembersBelowLevel(s, v, max(s.Level+1, levelPowerOffs))) == 0
}

// CheckLevel returns an error if this version is too old for a cluster of that level.
func CheckLevel(level int) error {
	if level <= Level {
		return nil
	}
	return fmt.Errorf("an upgrade was finalised, and this version is older (it knows level %d, the cluster is at %d)", Level, level)
}

// Finalize raises State.Level. After that the new features are used, and no node can return to an
// older version. The leader commits it only if every member reports the level, see
// MembersBelowLevel.
type Finalize struct {
	Level   int
	Version string // version of the nodes, shown to operators
	By      string
	Keys    map[NodeName][]byte `json:",omitempty"` // public keys of the members' certificates
}

// Kind implements Command.
func (Finalize) Kind() string { return "Finalize" }

func (c Finalize) apply(n *nextState) error {
	if c.Level < n.Level || c.Level == n.Level && !n.lacksCertificateKey(c.Keys) {
		return fmt.Errorf("the last upgrade is finalised already: %w", ErrRefused)
	}
	if !n.HasTables() && c.Level >= level15 {
		n.moveIntoTables()
	}
	n.Level = c.Level
	n.addCertificateKeys(c.Keys)
	n.addEvent(Event{Kind: EventUpgrade, Reason: fmt.Sprintf("upgrade to %s finalised by %s", c.Version, c.By)})
	return nil
}
