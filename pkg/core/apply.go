package core

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Errors for refused commands. A refused command does not change State.
var (
	ErrStale       = errors.New("stale: the grant, fence or version has changed meanwhile")
	ErrHeld        = errors.New("held: the last holder has neither released the service nor been fenced")
	ErrUnproven    = errors.New("unproven: the fencing policy does not accept the proofs so far")
	ErrMaintenance = errors.New("maintenance mode: no service is started or moved until it ends; `keepone maintenance off` ends it")
	ErrUnknown     = errors.New("unknown name")
	ErrRefused     = errors.New("refused")
)

// ApplyError is the refusal of a command, by Apply or by the leader's checks in CheckWithView.
type ApplyError struct {
	Kind string // of the command
	Err  error  // the reason for operators; it wraps ErrStale, ErrRefused or another error of this package
}

func (e *ApplyError) Error() string { return fmt.Sprintf("apply %s: %v", e.Kind, e.Err) }

func (e *ApplyError) Unwrap() error { return e.Err }

// Limits of what State keeps.
const (
	maxFences   = 64
	maxRequests = 64
	maxFailures = 64 // per service; no sensible back-off allows more within a window
)

// nextState is the State that a command is building.
type nextState struct {
	State
	entry Entry
}

// Apply returns the State after the entry. If the command is refused, Apply returns s unchanged and
// an *ApplyError. It is deterministic: every member gets the same State from the same entries.
func Apply(s State, e Entry) (State, error) {
	if e.Command == nil {
		return s, &ApplyError{Kind: "entry", Err: fmt.Errorf("no command: %w", ErrUnknown)}
	}
	n := &nextState{State: s, entry: e}
	n.Nodes = maps.Clone(s.Nodes)
	n.Services = maps.Clone(s.Services)
	n.Now = max(s.Now, e.At) // cluster time never goes back, also after a change of leader
	n.entry.At = n.Now
	putBack, err := n.setLostClientsAside(e.Command)
	if err == nil {
		err = e.apply(n)
	}
	if err != nil {
		return s, &ApplyError{Kind: e.Kind(), Err: err}
	}
	putBack()
	n.trim()
	return n.State, nil
}

// service returns a copy of the service that may be changed. putService stores it.
func (n *nextState) service(name ServiceName) (Service, error) {
	svc, ok := n.Services[name]
	if !ok {
		return svc, fmt.Errorf("service %q: %w", name, ErrUnknown)
	}
	if svc.Grant != nil {
		g := *svc.Grant
		svc.Grant = &g
	}
	return svc, nil
}

// grantedService returns a copy of the service if epoch is that of its current grant.
func (n *nextState) grantedService(name ServiceName, epoch Epoch) (Service, error) {
	svc, err := n.service(name)
	if err != nil {
		return svc, err
	}
	if svc.Grant == nil || svc.Grant.Epoch != epoch {
		return svc, fmt.Errorf("service %q epoch %d, now at %d: %w", name, epoch, svc.Epoch, ErrStale)
	}
	return svc, nil
}

// serviceHeldBy is grantedService for commands of the holder. It returns an error unless boot has
// the grant (I4).
func (n *nextState) serviceHeldBy(name ServiceName, epoch Epoch, boot BootID) (Service, error) {
	svc, err := n.grantedService(name, epoch)
	if err == nil && svc.Grant.BootID != boot {
		err = fmt.Errorf("another boot has the grant of service %q: %w", name, ErrStale)
	}
	return svc, err
}

func (n *nextState) putService(svc Service) { n.Services[svc.Name] = svc }

func (n *nextState) newID() uint64 {
	n.NextID++
	return n.NextID
}

// fence returns a copy of the fence that may be changed. putFence stores it.
func (n *nextState) fence(id uint64) (Fence, error) {
	for _, f := range n.Fences {
		if f.ID == id {
			f.Proofs = slices.Clone(f.Proofs)
			return f, nil
		}
	}
	return Fence{}, fmt.Errorf("fence %d: %w", id, ErrUnknown)
}

func (n *nextState) putFence(f Fence) {
	n.Fences = slices.Clone(n.Fences)
	for i := range n.Fences {
		if n.Fences[i].ID == f.ID {
			n.Fences[i] = f
			return
		}
	}
	n.Fences = append(n.Fences, f)
}

func (n *nextState) putRequest(r Request) {
	n.Requests = slices.Clone(n.Requests)
	for i := range n.Requests {
		if n.Requests[i].ID == r.ID {
			n.Requests[i] = r
			return
		}
	}
	n.Requests = append(n.Requests, r)
}

// trim removes old events, fences and requests, so that State stays bounded. It keeps every open request, and the
// fences that needsFence and newestFences select.
func (n *nextState) trim() {
	n.trimHistory()
	if len(n.Fences) > maxFences {
		newest := n.newestFences()
		n.Fences = dropOldest(n.Fences, len(n.Fences)-maxFences-len(newest), func(f Fence) bool {
			return !newest[f.ID] && !n.needsFence(f)
		})
	}
	if len(n.Requests) > maxRequests {
		n.Requests = dropOldest(n.Requests, len(n.Requests)-maxRequests, func(r Request) bool {
			return r.State != RequestOpen
		})
	}
}

// needsFence reports whether the fence is open, or its proofs may still be needed.
func (s *State) needsFence(f Fence) bool {
	// I3: only these proofs can end a grant of the boot, or show that its lost clients are gone.
	return f.Open() || s.hasGrant(f.BootID) || s.hasLostClients(f.BootID)
}

// newestFences returns the IDs of each machine's newest fence, and of its newest fence with a proof of node scope.
// A machine may stay off for months, and OpenNebula's VMs start elsewhere only with that proof.
func (n *nextState) newestFences() map[uint64]bool {
	newest := map[uint64]bool{}
	if !n.recordsMachines() {
		return newest
	}
	fenced, proven := map[NodeName]bool{}, map[NodeName]bool{}
	for _, f := range slices.Backward(n.Fences) {
		if !n.hasMachine(f.Node) {
			continue
		}
		if !fenced[f.Node] {
			fenced[f.Node] = true
			newest[f.ID] = true
		}
		if f.hasNodeProof() && !proven[f.Node] {
			proven[f.Node] = true
			newest[f.ID] = true
		}
	}
	return newest
}

// dropOldest returns a copy of all without the first count entries for which mayDrop returns true.
func dropOldest[T any](all []T, count int, mayDrop func(T) bool) []T {
	kept := make([]T, 0, len(all))
	for _, entry := range all {
		if count > 0 && mayDrop(entry) {
			count--
			continue
		}
		kept = append(kept, entry)
	}
	return kept
}

func sortedBootIDs(set map[BootID]bool) []BootID { return slices.Sorted(maps.Keys(set)) }
