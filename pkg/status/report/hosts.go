package report

import (
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/status"
)

// printHosts writes a table if there are hosts.
func printHosts(p *terminal.Printer, hosts []status.Host, l layout) {
	if len(hosts) == 0 {
		return
	}
	t := terminal.Table{{"HOST", "IN OPENNEBULA", "BMC", "STATE"}}
	counted := "%d of %d hosts are fine."
	for _, h := range hosts {
		state := h.State
		switch h.State {
		case status.HostFenced:
			state = terminal.Yellow.Paint("fenced for " + p.Style.Ago(h.Since))
		case status.HostOff, status.HostSilent:
			state = terminal.Yellow.Paint(h.State)
		case status.HostNotWatched:
			counted = "%d of %d hosts have no known problem. Those without a guard are not watched."
		}
		t = append(t, []string{terminal.Bold.Paint(h.Name), h.HostName, okOrProblemCell(h.BMC, "ready", status.NotTried), state})
	}
	fine := func(i int) bool {
		return (hosts[i].State == status.HostOnline || hosts[i].State == status.HostNotWatched) && !hosts[i].HasProblem()
	}
	printRows(p, t, fine, counted, l, "IN OPENNEBULA")
}
