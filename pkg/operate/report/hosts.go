package report

import (
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Host is a KVM host that does not run keepone. keepone can fence it for a front-end.
type Host struct {
	Name     string `json:"name"`     // in the cluster document
	HostName string `json:"hostName"` // in OpenNebula
	BMC      string `json:"bmc"`      // "ready" (a node can use it), "not tried", or the problem
	Fenced   bool   `json:"fenced"`   // it is proven off, and its BMC has not reported on since
	Since    string `json:"since"`    // when that was proven, or empty
	Reason   string `json:"reason"`   // the proof
}

func (b builder) host(spec core.HostSpec) Host {
	out := Host{Name: string(spec.Name), HostName: spec.HostName, BMC: b.bmc(spec.Name)}
	if out.HostName == "" {
		out.HostName = out.Name
	}
	if proof, fenced := b.state.FencedHost(spec.Name); fenced && !b.facts.View.SeenOn(spec.Name, proof.At) {
		out.Fenced, out.Since, out.Reason = true, b.clock.text(proof.At), proof.Reading
	}
	return out
}

// problems reports a BMC with which the host could not be fenced.
func (h Host) problems() []Problem {
	if h.BMC == "ready" || h.BMC == notTried {
		return nil
	}
	next := "repair the BMC or its settings"
	if strings.Contains(h.BMC, "password") {
		next = "set the right password: `keepone secret set " + h.Name + "`"
	}
	return []Problem{NewProblem(KindBMC, "host "+h.Name, "its BMC can't be used to fence it: "+h.BMC,
		next+". Until then, OpenNebula can't restart its virtual machines elsewhere if it is lost")}
}

// printHosts writes a table if there are hosts.
func printHosts(p *terminal.Printer, hosts []Host, l layout) {
	if len(hosts) == 0 {
		return
	}
	t := terminal.Table{{"HOST", "IN OPENNEBULA", "BMC", "FENCED"}}
	for _, h := range hosts {
		fenced := "no"
		if h.Fenced {
			fenced = terminal.Yellow.Paint("for " + p.Style.Ago(h.Since))
		}
		t = append(t, []string{terminal.Bold.Paint(h.Name), h.HostName, okOrProblemCell(h.BMC, "ready", notTried), fenced})
	}
	fine := func(i int) bool { return !hosts[i].Fenced && len(hosts[i].problems()) == 0 }
	printRows(p, t, fine, "%d of %d hosts are fine.", l, "IN OPENNEBULA")
}
