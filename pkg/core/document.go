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
	// By and Changes are for the history. By is as in Request.By, and Changes contains no secrets.
	By      string `json:",omitempty"`
	Changes string `json:",omitempty"`
}

// Kind implements Command.
func (Configure) Kind() string { return "Configure" }

func (c Configure) apply(n *nextState) error {
	if c.Expect != n.Document.Version {
		return fmt.Errorf("the cluster document has changed from version %d to %d: read it again: %w",
			c.Expect, n.Document.Version, ErrStale)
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
		// A service that is added again keeps only its epoch (I2). It was stopped before its removal.
		if removed, known := n.Services[svc.Name]; known && n.Spec.Service(svc.Name) == nil {
			n.Services[svc.Name] = Service{Name: svc.Name, Epoch: removed.Epoch}
		}
	}
	n.Spec, n.Document = c.Spec, c.Document
	n.Document.Version = c.Expect + 1
	if n.Maintenance.On && n.managed() {
		n.Maintenance.ManagerSuspended = true
	}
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
	n.addEvent(Event{Kind: EventConfig, Reason: c.reason(n.Document.Version)})
	return nil
}

// reason returns who has changed what.
func (c Configure) reason(version uint64) string {
	text := fmt.Sprintf("cluster document version %d", version)
	if c.By != "" {
		text += ", by " + c.By
	}
	if c.Changes != "" {
		text += ": " + c.Changes
	}
	return Truncate(text, MaxText)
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
			return fmt.Errorf("service %q was lost with %s and has not run since: start and stop it before you remove it: %w",
				name, svc.LostClients[0].Node, ErrRefused)
		}
	}
	return nil
}

// checkNodeChanges returns an error if the document removes a node or changes its links while a
// grant or lost client of it remains. Fencing finds storage clients by those addresses (I6).
func (n *nextState) checkNodeChanges(spec Spec) error {
	for _, old := range n.Spec.Nodes {
		if next := spec.Node(old.Name); next != nil && slices.Equal(next.Links, old.Links) {
			continue
		}
		for _, name := range n.ServiceNames() {
			svc := n.Services[name]
			hasLostClient := slices.ContainsFunc(svc.LostClients, func(c Client) bool { return c.Node == old.Name })
			if hasLostClient || svc.isHeldBy(old.Name) {
				return fmt.Errorf("node %q holds or has lost service %q: move the service first, "+
					"then change the node's links or remove the node: %w", old.Name, name, ErrRefused)
			}
		}
	}
	return nil
}

// checkVolumeChanges returns an error if the document gives a service another image while it has a
// grant or lost clients. Fencing would cut off the wrong image (I6).
func (n *nextState) checkVolumeChanges(spec Spec) error {
	for _, next := range spec.Services {
		old := n.Spec.Service(next.Name)
		svc, known := n.Services[next.Name]
		if !known || old == nil {
			continue
		}
		mayHaveWriters := svc.Grant != nil || len(svc.LostClients) > 0
		if mayHaveWriters && old.Volume.location() != next.Volume.location() {
			return fmt.Errorf("service %q: its volume can be changed only after the service has stopped and released it: %w", next.Name, ErrRefused)
		}
	}
	return nil
}

// location returns only the fields that identify the volume's image or LUN.
func (v VolumeSpec) location() VolumeSpec {
	return VolumeSpec{Pool: v.Pool, Namespace: v.Namespace, Image: v.Image, LUN: v.LUN}
}
