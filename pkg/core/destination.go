package core

import "slices"

// chooseDestination returns the node that gets a service without a grant. It prefers the node that
// the release named, then the best one that the requested move allows, then the best one. A node on
// which the service has failed since then is used only if there is no other.
func (d *decider) chooseDestination(svc Service, found []NodeName) NodeName {
	since := d.moveRequestedAt(svc)
	fit := slices.DeleteFunc(slices.Clone(found), func(name NodeName) bool { return d.failedSince(svc, name, since) })
	if len(fit) == 0 {
		return found[0]
	}
	if slices.Contains(fit, svc.LastGrant.NextHolder) {
		return svc.LastGrant.NextHolder
	}
	for _, name := range fit {
		if svc.Move.allows(name) {
			return name
		}
	}
	for _, name := range fit {
		// The requested destination is not available. After a failed start the service may return
		// to the node where it ran before.
		if name != svc.Move.From && len(fit) == len(found) {
			return name
		}
	}
	return fit[0]
}

// announcedOr returns the node that the release named as the next holder. It returns other if none
// was named or the service has failed there.
func (d *decider) announcedOr(svc Service, other NodeName) NodeName {
	if to := svc.LastGrant.NextHolder; to != "" && !d.failedSince(svc, to, d.moveRequestedAt(svc)) {
		return to
	}
	return other
}

// moveRequestedAt returns when the current move was requested. Without a move, it returns when the
// last holder was ordered to release the service.
func (d *decider) moveRequestedAt(svc Service) Time {
	if svc.Move != nil {
		for _, r := range d.s.Requests {
			if r.ID == svc.Move.Request {
				return r.At
			}
		}
	}
	return svc.LastGrant.Times.ReleaseOrdered
}

// failedSince reports whether the service has failed on the node after since, and the node is still
// avoided for that.
func (d *decider) failedSince(svc Service, name NodeName, since Time) bool {
	until := svc.AvoidUntil[name]
	return until > d.now && until.Add(-d.s.Spec.Service(svc.Name).Restart.Window) >= since
}

// VolumeHasSpaceAgain is the reason of a failed run whose volume was full and has space again.
// State stores this string and Decide compares it, so it must not change.
const VolumeHasSpaceAgain = "its volume was full, and has room again"

// volumeHasSpaceAgain reports whether the last failure was a full volume that has space again. The
// next run needs no back-off.
func (svc Service) volumeHasSpaceAgain() bool {
	n := len(svc.Failures)
	return n > 0 && svc.Failures[n-1].Reason == VolumeHasSpaceAgain
}
