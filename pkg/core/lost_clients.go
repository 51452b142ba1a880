package core

import (
	"fmt"
	"slices"
)

// A lost holder leaves storage clients. The next holder cuts them off before it takes the volume
// (Service.LostClients, I6). It does so even if the holder is proven off, because a BMC may have
// been wrong.
//
// If the volume is lost too, there is no next holder. Then a proof that the holder was off is
// enough to give the service another volume, or to remove it from the cluster document.

// setLostClientsAside removes the lost clients of a service from State while c changes or removes
// its volume, so that they do not prevent it. putBack restores them if the service stays. Its next
// holder then cuts them off, in case the new volume is the old one under another name.
func (n *nextState) setLostClientsAside(c Command) (putBack func(), err error) {
	configure, ok := commandValue(c).(Configure)
	if !ok || !n.tracksLostClients() {
		return func() {}, nil
	}
	aside := map[ServiceName][]Client{}
	for _, name := range n.ServiceNames() {
		svc := n.Services[name]
		if svc.Grant != nil || len(svc.LostClients) == 0 {
			continue
		}
		if keepsVolume(n.Spec.Service(name), configure.Spec.Service(name)) {
			continue
		}
		if i := slices.IndexFunc(svc.LostClients, func(c Client) bool { return !n.provenOff(c.BootID) }); i >= 0 {
			return nil, fmt.Errorf("service %q was lost with %s, which may still write to its volume: "+
				"before you change the volume or remove the service, %s: %w",
				name, svc.LostClients[i].Node, n.howToProveOff(svc.LostClients[i]), ErrRefused)
		}
		aside[name] = svc.LostClients
		svc.LostClients = nil
		n.putService(svc)
	}
	return func() {
		for name, clients := range aside {
			if svc := n.Services[name]; n.Spec.Service(name) != nil {
				svc.LostClients = clients
				n.putService(svc)
			}
		}
	}, nil
}

// keepsVolume reports whether a service is in both versions of the cluster document, with the same volume.
func keepsVolume(old, next *ServiceSpec) bool {
	return old != nil && next != nil && old.Volume.Name() == next.Volume.Name()
}

// howToProveOff returns what an operator can do to prove that the lost client is gone.
func (s *State) howToProveOff(c Client) string {
	if node := s.Nodes[c.Node]; node.BootID == c.BootID && node.State != NodeOnline {
		return fmt.Sprintf("run `keepone fence %[1]s`, or `keepone fence confirm %[1]s` if it is certainly off", c.Node)
	}
	return "start and stop the service"
}

// proveLostClientsOff commits a rebooted proof for each node that lost the service and is back
// without it. Its clients are then gone. A new machine under the node's name proves nothing. While
// the service has a grant, superviseGrant handles this (I3).
func (d *decider) proveLostClientsOff(svc Service) {
	if svc.Grant != nil {
		return
	}
	for _, c := range svc.LostClients {
		if !d.s.provenOff(c.BootID) && !d.s.joinedSince(c.Node, svc.Name, c.Epoch) {
			d.proveRebooted(c.Node, c.BootID)
		}
	}
}

// joinedSince reports whether the node has joined after it got the grant. It also returns true if
// the history does not reach back that far.
func (s *State) joinedSince(node NodeName, service ServiceName, epoch Epoch) bool {
	for _, e := range slices.Backward(s.History) {
		switch {
		case e.Kind == EventMember && e.Node == node:
			return true
		case e.Kind == EventGrant && e.Service == service && e.Epoch == epoch:
			return false
		}
	}
	return true
}

// hasLostClients reports whether the boot left storage clients that are not cut off yet. Its proofs
// are kept until then.
func (s *State) hasLostClients(boot BootID) bool {
	for _, svc := range s.Services {
		if s.tracksLostClients() && slices.ContainsFunc(svc.LostClients, func(c Client) bool { return c.BootID == boot }) {
			return true
		}
	}
	return false
}
