package core

import (
	"fmt"
	"reflect"
)

// Authority returns an error if the node named by may not propose the command. Only the leader proposes
// decisions, and a node reports only about itself.
func Authority(s State, by NodeName, leader NodeName, c Command) error {
	if _, member := s.Nodes[by]; !member && len(s.Nodes) > 0 {
		// the connection may be older than the removal of the node
		return fmt.Errorf("%s is not a member: %w", by, ErrRefused)
	}
	c = commandValue(c)
	if p, ok := c.(AddProof); ok && p.Proof.Kind == ProofHuman {
		return fmt.Errorf("an operator confirms it by a request: %w", ErrRefused)
	}
	if row, ok := c.(SetRow); ok && !row.needsLeader(&s) {
		return nil
	}
	if forAnyMember(c) {
		return nil
	}
	node, report := s.reporter(c, by, leader)
	switch {
	case report && node != by:
		return fmt.Errorf("%s reports for %s: %w", by, node, ErrRefused)
	case !report && by != leader:
		return fmt.Errorf("only the leader may propose %s, not %s: %w", c.Kind(), by, ErrRefused)
	}
	return nil
}

// forAnyMember reports whether every member may propose the command.
func forAnyMember(c Command) bool {
	switch c := c.(type) {
	case AddRequest, Configure, Leave, IssueToken, AddWebToken, RevokeWebToken, Finalize: // an operator may use any node
	case RaiseEpoch: // an operator may claim a volume on any node; Apply refuses it while the service has a grant
	case NoteBackup, TurnBack: // any node may make a backup, or restore one
	case Join: // any member may forward a join, because Apply checks the token and removes it
	case AddEvent:
		return c.isPowerOn() // an operator may use any node
	default:
		return false
	}
	return true
}

// reporter returns the node that may propose the command, and whether the command is a report. It returns by if
// the grant, fence or operation does not exist, because Apply refuses the command in that case.
func (s *State) reporter(c Command, by, leader NodeName) (node NodeName, report bool) {
	switch c := c.(type) {
	case CommitClient:
		return s.holderOr(c.Service, by), true
	case Started:
		return s.holderOr(c.Service, by), true
	case Promoted:
		return s.holderOr(c.Service, by), true
	case RunFailed:
		return s.holderOr(c.Service, by), true
	case Vacated:
		return s.holderOr(c.Service, by), true
	case Compared:
		return s.holderOr(c.Service, by), true
	case NoteDatabase:
		return s.holderOr(c.Service, by), true
	case NoteRollback:
		return s.holderOr(c.Service, by), true
	case Contained:
		return s.holderOr(c.Service, by), by != leader // the leader may have this report from the holder's guard
	case AddProof:
		ordered := c.Fence != 0 && c.Proof.Kind != ProofRebooted && c.Proof.Kind != ProofWatchdog
		return s.executorOr(c.Fence, by), ordered && by != leader
	case StartPowerOff:
		return s.executorOr(c.Fence, by), true
	case EndAttempt:
		return s.executorOr(c.Fence, by), true
	case BeginOperation:
		return c.Node, true
	case RenewOperation:
		return s.operationNodeOr(c.Token, by), true
	case EndOperation:
		return s.operationNodeOr(c.Token, by), by != leader // the leader ends an operation whose lease has expired
	case AddEvent:
		return c.Node, c.EventKind == EventVolume || c.EventKind == EventRepair
	}
	return "", false
}

// holderOr returns the node that has the service's grant, or other if there is none.
func (s *State) holderOr(name ServiceName, other NodeName) NodeName {
	if g := s.Services[name].Grant; g != nil {
		return g.Node
	}
	return other
}

// executorOr returns the node that carries out the fence, or other if there is no such fence.
func (s *State) executorOr(id uint64, other NodeName) NodeName {
	for _, f := range s.Fences {
		if f.ID == id {
			return f.Executor
		}
	}
	return other
}

// operationNodeOr returns the node that carries out the operation, or other if there is no such operation.
func (s *State) operationNodeOr(token string, other NodeName) NodeName {
	for _, o := range s.Operations {
		if o.Token == token {
			return o.Node
		}
	}
	return other
}

// commandValue returns the command by value. Decoded commands are pointers.
func commandValue(c Command) Command {
	if v := reflect.ValueOf(c); v.Kind() == reflect.Pointer && !v.IsNil() {
		return v.Elem().Interface().(Command)
	}
	return c
}
