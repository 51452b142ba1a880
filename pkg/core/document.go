package core

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Configure replaces the cluster document.
type Configure struct {
	Expect   uint64 // version of the document that was edited
	Document Document
	Spec     Spec
}

// Kind implements Command.
func (Configure) Kind() string { return "Configure" }

func (c Configure) apply(n *nextState) error {
	if c.Expect != n.Document.Version {
		return fmt.Errorf("the cluster document has changed from version %d to %d: read it again: %w", c.Expect, n.Document.Version, ErrStale)
	}
	if err := n.checkRemovedServices(c.Spec); err != nil {
		return err
	}
	if err := n.checkNodeChanges(c.Spec); err != nil {
		return err
	}
	if err := n.checkVolumeChanges(c.Spec); err != nil {
		return err
	}
	if err := n.checkWatchdogPolicies(c.Spec); err != nil {
		return err
	}
	for _, svc := range c.Spec.Services {
		// a removed service was stopped before
		if back, had := n.Services[svc.Name]; had && n.Spec.Service(svc.Name) == nil {
			n.Services[svc.Name] = Service{Name: svc.Name, Epoch: back.Epoch}
		}
	}
	n.Spec, n.Document = c.Spec, c.Document
	n.Document.Version = c.Expect + 1
	n.Maintenance.ManagerSuspended = n.Maintenance.ManagerSuspended || n.Maintenance.On && n.managed()
	for _, svc := range c.Spec.Services {
		if _, ok := n.Services[svc.Name]; !ok {
			n.Services[svc.Name] = Service{Name: svc.Name}
		}
	}
	maps.DeleteFunc(n.Services, func(name ServiceName, svc Service) bool {
		// A service that had a grant keeps its epoch, in case its name is used again (I2).
		return c.Spec.Service(name) == nil && svc.Epoch == 0
	})
	n.matchTablesToDocument()
	n.addEvent(Event{Kind: EventConfig, Reason: fmt.Sprintf("cluster document version %d", n.Document.Version)})
	return nil
}

// documentDelay is how long a member may take to report a new document before that is shown as a
// problem.
const documentDelay = 5 * time.Second

// UsesDocument reports whether the node uses the current cluster document, or may still be about to
// load it.
func (s *State) UsesDocument(r *Report, now Time) bool {
	if r.DocumentDigest == s.Document.Digest {
		return true
	}
	for _, e := range slices.Backward(s.History) {
		if e.Kind == EventConfig {
			return now.Sub(e.At) < documentDelay
		}
	}
	return false
}

// checkRemovedServices returns an error if the document removes a service that has a grant or lost
// clients.
func (n *nextState) checkRemovedServices(spec Spec) error {
	for _, name := range n.ServiceNames() {
		svc := n.Services[name]
		if spec.Service(name) != nil {
			continue
		}
		if svc.Grant != nil {
			return fmt.Errorf("service %q is running: stop it before you remove it: %w", name, ErrRefused)
		}
		if len(svc.LostClients) > 0 {
			// I6: another service could get the volume, and its holder would not cut off the lost
			// clients.
			return fmt.Errorf("service %q was lost with %s and has not run since: start and stop it before you remove it: %w", name, svc.LostClients[0].Node, ErrRefused)
		}
	}
	return nil
}

// checkNodeChanges returns an error if the document removes a node or changes its links while a
// grant or lost client of it remains. Fencing finds storage clients by those addresses (I6).
func (n *nextState) checkNodeChanges(spec Spec) error {
	for _, was := range n.Spec.Nodes {
		if is := spec.Node(was.Name); is != nil && slices.Equal(is.Links, was.Links) {
			continue
		}
		for _, name := range n.ServiceNames() {
			svc := n.Services[name]
			uncut := slices.ContainsFunc(svc.LostClients, func(c Client) bool { return c.Node == was.Name })
			if uncut || (svc.Grant != nil && svc.Grant.Node == was.Name) {
				return fmt.Errorf("node %q holds or has lost service %q: move the service first, then change the node's links or remove the node: %w", was.Name, name, ErrRefused)
			}
		}
	}
	return nil
}

// checkVolumeChanges returns an error if the document gives a service another image while it has a
// grant or lost clients. Fencing would cut off the wrong image (I6).
func (n *nextState) checkVolumeChanges(spec Spec) error {
	for _, now := range spec.Services {
		was := n.Spec.Service(now.Name)
		svc, ok := n.Services[now.Name]
		if !ok || was == nil || (svc.Grant == nil && len(svc.LostClients) == 0) {
			continue
		}
		a, b := was.Volume, now.Volume
		if a.Pool != b.Pool || a.Namespace != b.Namespace || a.Image != b.Image || a.LUN != b.LUN {
			return fmt.Errorf("service %q: its volume can be changed only while it is stopped and vacated: %w", now.Name, ErrRefused)
		}
	}
	return nil
}
