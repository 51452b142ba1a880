package report

import (
	"github.com/keepone-ha/keepone/internal/operate/diagnosis"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// printHosts writes a table if there are hosts.
func printHosts(p *terminal.Printer, hosts []diagnosis.Host, l layout) {
	if len(hosts) == 0 {
		return
	}
	t := terminal.Table{{"HOST", "IN OPENNEBULA", "BMC", "STATE"}}
	counted := "%d of %d hosts are fine."
	for _, h := range hosts {
		state := h.State
		switch h.State {
		case diagnosis.HostFenced:
			state = terminal.Yellow.Paint("fenced for " + p.Style.Ago(h.Since))
		case diagnosis.HostOff, diagnosis.HostSilent:
			state = terminal.Yellow.Paint(h.State)
		case diagnosis.HostNotWatched:
			counted = "%d of %d hosts have no known problem. Those without a guard are not watched."
		}
		t = append(t, []string{terminal.Bold.Paint(h.Name), h.HostName, okOrProblemCell(h.BMC, "ready", diagnosis.NotTried), state})
	}
	fine := func(i int) bool {
		return (hosts[i].State == diagnosis.HostOnline || hosts[i].State == diagnosis.HostNotWatched) && !hosts[i].HasProblem()
	}
	printRows(p, t, fine, counted, l, "IN OPENNEBULA")
}
