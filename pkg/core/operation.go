package core

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// OperationKind is a kind of long-running work on a service, with which other operations may conflict.
type OperationKind string

// The kinds of operation.
const (
	OperationRollback  OperationKind = "rollback"  // of the volume, from its request until the service has started
	OperationUpgrade   OperationKind = "upgrade"   // an operator's command in the container, and the restart after it
	OperationSnapshot  OperationKind = "snapshot"  // until it is taken
	OperationBackup    OperationKind = "backup"    // it reads a snapshot of its own
	OperationGrow      OperationKind = "grow"      // of the volume and its file system
	OperationRehearsal OperationKind = "rehearsal" // in a clone of a snapshot
	OperationRestore   OperationKind = "restore"   // the volume is created, also from a backup
	OperationAdoption  OperationKind = "adoption"  // the volume is filled from another machine
	OperationLeave     OperationKind = "leave"     // the volume is copied into a plain container, or retired
	OperationMove      OperationKind = "move"      // a switchover, a failover drill or a restart
	OperationDrain     OperationKind = "drain"     // of the node that runs the service
)

// excluded lists, for each running operation, the operations that may not begin on the same service. docs/reference/commands.md
// contains the same table with the reasons. A stop, a start, and a failover that an operator requests may
// begin at any time.
var excluded = map[OperationKind][]OperationKind{
	OperationRollback: {
		OperationRollback, OperationUpgrade, OperationSnapshot, OperationBackup, OperationGrow, OperationRehearsal, OperationRestore,
		OperationAdoption, OperationLeave, OperationMove,
	},
	OperationUpgrade: {
		OperationRollback, OperationUpgrade, OperationSnapshot, OperationBackup, OperationRehearsal, OperationRestore,
		OperationAdoption, OperationLeave, OperationMove,
	},
	OperationSnapshot:  {OperationRollback, OperationRestore, OperationAdoption},
	OperationBackup:    {OperationRestore, OperationAdoption},
	OperationGrow:      {OperationRollback, OperationGrow, OperationRestore, OperationAdoption},
	OperationRehearsal: {OperationRestore, OperationAdoption},
	OperationRestore: {
		OperationRollback, OperationUpgrade, OperationSnapshot, OperationBackup, OperationGrow, OperationRehearsal, OperationRestore,
		OperationAdoption, OperationLeave,
	},
	OperationAdoption: {
		OperationRollback, OperationUpgrade, OperationSnapshot, OperationBackup, OperationGrow, OperationRehearsal, OperationRestore,
		OperationAdoption, OperationLeave,
	},
	OperationLeave: {OperationRestore, OperationAdoption, OperationLeave},
	OperationMove:  {OperationRollback, OperationUpgrade, OperationRestore, OperationAdoption},
	OperationDrain: {OperationRollback},
}

// OperationKinds returns every kind, in the order of the table in the docs.
func OperationKinds() []OperationKind {
	return []OperationKind{
		OperationRollback, OperationUpgrade, OperationSnapshot, OperationBackup, OperationGrow, OperationRehearsal, OperationRestore,
		OperationAdoption, OperationLeave, OperationMove, OperationDrain,
	}
}

// MayBegin reports whether an operation may begin on a service while another one runs.
func (k OperationKind) MayBegin(running OperationKind) bool {
	return !slices.Contains(excluded[running], k)
}

// progress returns the words that follow the service's name in a message about a running operation.
func (k OperationKind) progress() string {
	return map[OperationKind]string{
		OperationRollback:  "is being rolled back",
		OperationUpgrade:   "is being upgraded",
		OperationSnapshot:  "is having a snapshot taken",
		OperationBackup:    "is being backed up",
		OperationGrow:      "is having its volume enlarged",
		OperationRehearsal: "is used by a rehearsal",
		OperationRestore:   "is getting its volume",
		OperationAdoption:  "is being adopted",
		OperationLeave:     "is leaving keepone",
		OperationMove:      "is being moved or restarted",
		OperationDrain:     "is on a drained node",
	}[k]
}

// TimeInName formats a time as the suffix of a snapshot's name. It includes milliseconds, so that an operation
// can be repeated within a second.
func TimeInName(t time.Time) string { return t.UTC().Format("20060102-150405.000") }

// OperationLease is how long an operation counts as running if its node does not renew it.
const OperationLease = 2 * time.Minute

// Operation is a running operation on a service.
type Operation struct {
	Kind    OperationKind
	Service ServiceName
	Node    NodeName // that carries it out
	BootID  BootID
	By      string // who requested it, as text
	Token   string // random value of the node
	Within  string `json:",omitempty"` // token of the operation that this one is a part of
	Began   Time
	Renewed Time
}

func (o Operation) String() string {
	text := fmt.Sprintf("%s %s", o.Service, o.Kind.progress())
	if o.By != "" {
		text += ", requested by " + o.By
	}
	return text
}

// suspended reports whether the operation is an unfinished rollback that no node carries out, and that
// no request waits for.
func (o Operation) suspended() bool { return o.Kind == OperationRollback && o.Node == "" && o.By == "" }

// runs reports whether the operation may still be running: its node has not rebooted, is not fenced, and has
// renewed the operation within OperationLease.
func (s *State) runs(o Operation) bool {
	node := s.Nodes[o.Node]
	return node.BootID == o.BootID && node.State != NodeFenced && s.Now.Sub(o.Renewed) < OperationLease
}

// endExpiredOperations ends the operations whose lease has expired. State.Now advances only with a command, so in a quiet
// cluster the operation of a node that hangs would count as running forever.
func (d *decider) endExpiredOperations() {
	for _, o := range d.s.Operations {
		if d.now.Sub(o.Renewed) >= OperationLease {
			d.propose(EndOperation{Token: o.Token})
		}
	}
}

// RunningOperations returns the operations that are running on a service. Rollbacks, moves and drains are also derived
// from the service's own state, because they continue without the node that requested them.
func (s *State) RunningOperations(service ServiceName) []Operation {
	var all []Operation
	for _, o := range s.Operations {
		if o.Service == service && s.runs(o) {
			all = append(all, o)
		}
	}
	has := func(kind OperationKind) bool {
		return slices.ContainsFunc(all, func(o Operation) bool { return o.Kind == kind })
	}
	svc := s.Services[service]
	switch request, open := s.openMove(svc); {
	case open && request.Kind == RequestRollback:
		if !has(OperationRollback) {
			all = append(all, Operation{Kind: OperationRollback, Service: service, By: request.By, Began: request.At})
		}
	case open:
		all = append(all, Operation{Kind: OperationMove, Service: service, By: request.By, Began: request.At})
	}
	if svc.Rollback.Unfinished() && !has(OperationRollback) { // also after its request has failed or was given up
		o := Operation{Kind: OperationRollback, Service: service, Began: svc.Rollback.At}
		if svc.Grant != nil {
			o.Node = svc.Grant.Node
		}
		all = append(all, o)
	}
	if g := svc.Grant; g != nil && s.Nodes[g.Node].Standby {
		all = append(all, Operation{Kind: OperationDrain, Service: service, Node: g.Node})
	}
	return all
}

// openMove returns the request that moves a service or rolls it back.
func (s *State) openMove(svc Service) (Request, bool) {
	if svc.Move == nil {
		return Request{}, false
	}
	i := slices.IndexFunc(s.Requests, func(r Request) bool { return r.ID == svc.Move.Request && r.State == RequestOpen })
	if i < 0 {
		return Request{}, false
	}
	return s.Requests[i], true
}

// Excluding returns a running operation that prevents one of the given kind from beginning on the service, or false.
// within is the token of the operation that the new one is a part of.
func (s *State) Excluding(service ServiceName, kind OperationKind, within string) (Operation, bool) {
	own := s.ancestors(within)
	for _, o := range s.RunningOperations(service) {
		// These create a new image, and refuse an existing one. They are the way out of a rollback that
		// can't be completed, because its image or its snapshots are lost.
		if o.suspended() && (kind == OperationRestore || kind == OperationAdoption) {
			continue
		}
		if kind == OperationRollback && s.includesUpgrade(own) && s.yieldsToUpgrade(o) {
			continue
		}
		if !kind.MayBegin(o.Kind) && (o.Token == "" || !slices.Contains(own, o.Token)) {
			return o, true
		}
	}
	return Operation{}, false
}

// includesUpgrade reports whether one of the tokens is that of an upgrade.
func (s *State) includesUpgrade(tokens []string) bool {
	return slices.ContainsFunc(s.Operations, func(o Operation) bool {
		return o.Kind == OperationUpgrade && slices.Contains(tokens, o.Token)
	})
}

// yieldsToUpgrade reports whether the rollback of a failed upgrade may begin during an operation that excludes other
// rollbacks. A drain or a failover would otherwise leave the service with a half upgraded volume.
func (s *State) yieldsToUpgrade(running Operation) bool {
	if !s.rollsBackInterruptedUpgrades() {
		return false
	}
	if running.Kind == OperationDrain {
		return slices.ContainsFunc(s.NodeNames(), func(name NodeName) bool {
			node := s.Nodes[name]
			return node.State == NodeOnline && !node.Standby && s.Spec.MayHold(name, running.Service)
		})
	}
	return running.Kind == OperationMove && s.hasFailedOver(s.Services[running.Service])
}

// hasFailedOver reports whether an operator's failover has taken the service from its holder, and only waits for its start.
func (s *State) hasFailedOver(svc Service) bool {
	request, open := s.openMove(svc)
	return open && request.Kind == RequestFailover && !svc.movePending()
}

// ancestors returns the token and those of the operations that it is a part of.
func (s *State) ancestors(token string) (own []string) {
	for token != "" && !slices.Contains(own, token) {
		own = append(own, token)
		i := slices.IndexFunc(s.Operations, func(o Operation) bool { return o.Token == token })
		if i < 0 {
			break
		}
		token = s.Operations[i].Within
	}
	return own
}

// checkExcluded returns an error if the operation may not begin now.
func (s *State) checkExcluded(service ServiceName, kind OperationKind, within string) error {
	if o, excluded := s.Excluding(service, kind, within); excluded {
		return fmt.Errorf("%w: %w", ExcludedBy(o, kind), ErrRefused)
	}
	return nil
}

// ExcludedBy returns the reason for which an operation may not begin.
func ExcludedBy(running Operation, kind OperationKind) error {
	if running.Kind == OperationDrain {
		return fmt.Errorf("%s runs on %s, which is drained. A %s could leave it without a node: `keepone undrain %[2]s` first",
			running.Service, running.Node, kind)
	}
	if running.suspended() {
		return fmt.Errorf("the volume of %s is only partly rolled back: `keepone service start %[1]s` completes that first",
			running.Service)
	}
	if kind == OperationRestore { // `keepone volume create` has this kind too
		return fmt.Errorf("%s: the creation of the volume has to wait until that has finished", running)
	}
	return fmt.Errorf("%s: the %s has to wait until that has finished", running, kind)
}

// checkOperations returns an error if a running operation excludes the request.
func (n *nextState) checkOperations(c AddRequest) error {
	if !n.recordsOperations() {
		return nil
	}
	switch c.RequestKind {
	case RequestRollback:
		return n.checkRollback(c.Service, c.Operation)
	case RequestSwitchover, RequestRestart:
		return n.checkExcluded(c.Service, OperationMove, c.Operation)
	case RequestFailover:
		if strings.HasSuffix(c.By, DrillSuffix) {
			return n.checkExcluded(c.Service, OperationMove, c.Operation)
		}
	case RequestDrain, RequestUndrain, RequestMaintenance, RequestMaintenanceOff, RequestStart, RequestStop,
		RequestFence, RequestFenceConfirm, RequestHostFence:
	}
	return nil
}

// checkRollback returns an error if the volume may not be rolled back now. A rollback within another operation is the
// automatic response to that operation's failure, and must not start a service that an operator has stopped.
func (s *State) checkRollback(service ServiceName, operation string) error {
	own := s.ancestors(operation)
	automatic := slices.ContainsFunc(s.Operations, func(o Operation) bool {
		return o.Kind != OperationRollback && slices.Contains(own, o.Token)
	})
	if automatic && s.Services[service].Stopped {
		return fmt.Errorf("an operator has stopped %s meanwhile: %w", service, ErrRefused)
	}
	return s.checkExcluded(service, OperationRollback, operation)
}

// runsCommand reports whether an operator's command runs in the service's container. A planned move
// would interrupt it.
func (s *State) runsCommand(service ServiceName) bool {
	return slices.ContainsFunc(s.Operations, func(o Operation) bool {
		return o.Service == service && o.Kind == OperationUpgrade && s.runs(o)
	})
}

// BeginOperation records that a node begins an operation on a service. It is refused while another
// operation excludes it.
type BeginOperation struct {
	OperationKind OperationKind
	Service       ServiceName
	Node          NodeName
	By            string
	Token         string
	Within        string `json:",omitempty"`
}

// RenewOperation keeps an operation for another OperationLease.
type RenewOperation struct{ Token string }

// EndOperation records that an operation has ended.
type EndOperation struct{ Token string }

// Kind implements Command.
func (BeginOperation) Kind() string { return "BeginOperation" }

// Kind implements Command.
func (RenewOperation) Kind() string { return "RenewOperation" }

// Kind implements Command.
func (EndOperation) Kind() string { return "EndOperation" }

func (c BeginOperation) apply(n *nextState) error {
	if !n.recordsOperations() || n.Level < LevelOf(c) {
		return ErrLevel // a member of an older version does not know the command, or its kind
	}
	node, member := n.Nodes[c.Node]
	switch {
	case n.Spec.Service(c.Service) == nil:
		return fmt.Errorf("service %q: %w; `keepone service list` shows them", c.Service, ErrUnknown)
	case !member:
		return fmt.Errorf("node %q: %w", c.Node, ErrUnknown)
	case c.Token == "" || !slices.Contains(OperationKinds(), c.OperationKind):
		return fmt.Errorf("operation %q: %w", c.OperationKind, ErrUnknown)
	case slices.ContainsFunc(n.Operations, func(o Operation) bool { return o.Token == c.Token }):
		return nil // a retry after a lost response
	}
	err := n.checkExcluded(c.Service, c.OperationKind, c.Within)
	if c.OperationKind == OperationRollback {
		err = n.checkRollback(c.Service, c.Within)
	}
	if err != nil {
		return err
	}
	left := slices.DeleteFunc(slices.Clone(n.Operations), func(o Operation) bool { return !n.runs(o) })
	n.Operations = append(left, Operation{
		Kind: c.OperationKind, Service: c.Service, Node: c.Node, BootID: node.BootID, By: c.By, Token: c.Token, Within: c.Within,
		Began: n.Now, Renewed: n.Now,
	})
	return nil
}

func (c RenewOperation) apply(n *nextState) error {
	i := slices.IndexFunc(n.Operations, func(o Operation) bool { return o.Token == c.Token })
	if i < 0 {
		return ErrStale
	}
	n.Operations = slices.Clone(n.Operations)
	n.Operations[i].Renewed = n.Now
	return nil
}

func (c EndOperation) apply(n *nextState) error {
	left := slices.DeleteFunc(slices.Clone(n.Operations), func(o Operation) bool { return o.Token == c.Token })
	if len(left) == len(n.Operations) {
		return ErrStale
	}
	n.Operations = left
	if len(left) == 0 {
		n.Operations = nil
	}
	return nil
}
