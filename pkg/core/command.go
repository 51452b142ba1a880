package core

import (
	"reflect"
	"slices"
	"time"
)

// Command is one change of State. All commands are in this package. pkg/cluster/wire encodes them
// by their Kind.
type Command interface {
	// Kind returns the name of the command's type. Raft's log and the daemon's log have this name.
	Kind() string
	// apply makes the change to n. After an error, Apply discards n.
	apply(n *nextState) error
}

// Entry is a committed command.
type Entry struct {
	At   Time      // cluster time of the leader that proposed it
	Wall time.Time // wall clock of that leader; for operators, and for State.AgeOf
	By   NodeName  // node that proposed it; for a forwarded command, the name in its certificate
	Command
}

// commands has one command of each kind, for decoding.
var commands = []Command{
	// members and the cluster document
	Init{},
	IssueToken{},
	Join{},
	Leave{},
	Configure{},
	Finalize{},
	SetNodeState{},
	Boot{},
	SetWatchdog{},
	// grants
	GrantService{},
	CommitClient{},
	Started{},
	Promoted{},
	StartContainer{},
	RunFailed{},
	Restart{},
	Release{},
	Vacated{},
	Contained{},
	EndLostGrant{},
	BlockService{},
	RaiseEpoch{},
	NoteDatabase{},
	// fences
	OrderFence{},
	AssignFence{},
	ConfirmLeaseEnd{},
	AddProof{},
	StartPowerOff{},
	PowerOn{},
	EndAttempt{},
	CloseFence{},
	// requests and long operations
	AddRequest{},
	AnswerRequest{},
	EndMaintenance{},
	AcceptMaintenance{},
	BeginOperation{},
	RenewOperation{},
	EndOperation{},
	NoteRollback{},
	TurnBack{},
	Compared{},
	// history, and data of features
	AddEvent{},
	AddOutage{},
	SetRow{},
	// only below level 15, see replay_tables.go
	NoteBackup{},
	NoteDelivery{},
	AddWebToken{},
	RevokeWebToken{},
}

// NewCommand returns a pointer to an empty command of the kind, to decode into. It returns false if
// the kind is unknown.
func NewCommand(kind string) (Command, bool) {
	for _, c := range commands {
		if c.Kind() == kind {
			return reflect.New(reflect.TypeOf(c)).Interface().(Command), true
		}
	}
	return nil, false
}

// Kinds returns every kind of command, sorted.
func Kinds() []string {
	var kinds []string
	for _, c := range commands {
		kinds = append(kinds, c.Kind())
	}
	slices.Sort(kinds)
	return kinds
}
