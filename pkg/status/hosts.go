package status

import (
	"github.com/keepone-ha/keepone/pkg/core"
)

// Host is a standalone KVM host. keepone can fence it on behalf of a front-end.
type Host struct {
	Name     string `json:"name"`     // in the cluster document
	HostName string `json:"hostName"` // in OpenNebula
	// "online" or "silent" by the heartbeats of its guard, "not watched" without a guard, "off" if its BMC reports that, or "fenced"
	State string `json:"state"`
	// what keepone can say about it now: "up", "may-be-down", "off" or "not-known"
	Condition Condition `json:"condition"`
	BMC       string    `json:"bmc"`    // "ready" (a node can use it), "not tried", or the problem
	Fenced    bool      `json:"fenced"` // the host is proven off, and its BMC has not reported "on" since
	Since     string    `json:"since"`  // when that was proven, or empty
	Reason    string    `json:"reason"` // the proof
	// why keepone leaves the machine alone although it is silent. Missing otherwise
	Spared *Verdict `json:"spared,omitempty"`

	// CanPowerOn means that keepone has a device that starts the host if it is off.
	CanPowerOn bool `json:"-"`

	pendingPowerOn string // a step that says when keepone powers it on, or empty
	hasGuard       bool
	bmcRepair      string // a step, if it is known why its BMC can't be used
}

// The values of Host.State.
const (
	HostOnline     = "online"
	HostSilent     = "silent"
	HostNotWatched = "not watched"
	HostOff        = "off"
	HostFenced     = "fenced"
)

// HostStates lists all values of Host.State.
var HostStates = []string{HostOnline, HostSilent, HostNotWatched, HostOff, HostFenced}

func (b builder) host(spec core.HostSpec) Host {
	out := Host{Name: string(spec.Name), HostName: spec.HostName, BMC: b.bmc(spec.Name)}
	if out.HostName == "" {
		out.HostName = out.Name
	}
	view := b.facts.View
	proof, proven := b.state.LastProof(spec.Name)
	out.hasGuard = b.state.HasGuard(spec.Name)
	out.bmcRepair = b.bmcRepair(spec.Name)
	switch {
	case proven && b.state.Refutation(view, spec.Name) == core.NotRefuted:
		out.State, out.Fenced = HostFenced, true
		out.Since, out.Reason = b.clock.Text(proof.At), proof.Reading
	case view.Hosts[spec.Name].Live == core.LiveOnline:
		out.State = HostOnline
	case view.SeenOff(spec.Name):
		out.State = HostOff
	case out.hasGuard:
		out.State = HostSilent
	default:
		out.State = HostNotWatched
	}
	out.CanPowerOn = out.State == HostOff || b.state.CanPowerOn(spec.Name)
	out.pendingPowerOn = b.pendingPowerOnStep(spec.Name)
	return out
}

// HasProblem reports whether the host or its BMC needs attention.
func (h Host) HasProblem() bool { return len(h.problems()) > 0 }

// problems returns findings for a host that waits for its power-on, for one that has no guard and is off, and for a BMC
// that could not fence the host.
func (h Host) problems() []Finding {
	if h.pendingPowerOn != "" {
		fenced := Finding{Kind: KindLost, Subject: AboutHost(h.Name), Title: It("was silent, and keepone has powered it off"), Steps: []string{h.pendingPowerOn}}
		return append([]Finding{fenced}, h.bmcProblems()...)
	}
	if h.State != HostOff || h.hasGuard { // the feature that restarts VMs reports a silent guard
		return h.bmcProblems()
	}
	off := Finding{
		Kind: KindLost, Subject: AboutHost(h.Name),
		Title: Its("BMC reports off"),
		Cause: "it has no keepone-guard, so keepone does not restart its virtual machines",
		Steps: []string{
			WithPowerOn("if that is not intended, wait for OpenNebula's host hook, or power it on", h.Name, h.CanPowerOn),
			"`keepone host add root@" + h.HostName + "` installs the guard",
		},
	}
	return append([]Finding{off}, h.bmcProblems()...)
}

func (h Host) bmcProblems() []Finding {
	if h.BMC == "ready" || h.BMC == NotTried {
		return nil
	}
	return []Finding{bmcProblem(AboutHost(h.Name), h.BMC, h.bmcRepair, "OpenNebula can't restart its virtual machines elsewhere if it is lost")}
}
