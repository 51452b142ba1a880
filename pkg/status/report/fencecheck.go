package report

import (
	"fmt"
	"io"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/status"
)

// FenceCheckText writes a FenceCheck as text.
func FenceCheckText(w io.Writer, c status.FenceCheck, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	t := terminal.Table{{"NODE", "CAN BE FENCED", "TESTED BY", "BMC", "STORAGE"}}
	for _, node := range slices.Concat(c.Nodes, c.Hosts) {
		name, can := terminal.Bold.Paint(node.Name), canBeFencedCell(node)
		for _, by := range node.Results {
			if by.Problem != "" {
				t = append(t, []string{name, can, by.Node, terminal.Red.Paint("no response"), terminal.Red.Paint("no response")})
			} else {
				t = append(t, []string{name, can, by.Node, okOrProblemCell(by.BMC, "ready", "none"), cutOffCell(by)})
			}
			name, can = "", ""
		}
	}
	switch {
	case c.Bad > 0 && len(c.Hosts) > 0:
		p.Line("%s", terminal.Red.Paint(fmt.Sprintf("%d of %d nodes and hosts can't be fenced.", c.Bad, len(c.Nodes)+len(c.Hosts))))
	case c.Bad > 0:
		p.Line("%s", terminal.Red.Paint(fmt.Sprintf("%d of %d nodes can't be fenced.", c.Bad, len(c.Nodes))))
	case c.HasFailed():
		p.Line("%s", terminal.Red.Paint("A lost node could not be fenced, because the others would have no quorum."))
	case len(c.Hosts) > 0:
		p.Line("%s", terminal.Green.Paint("Every node that may run a service, and every host, can be fenced."))
	default:
		p.Line("%s", terminal.Green.Paint("Every node that may run a service can be fenced."))
	}
	printTolerance(&p, c.Tolerance)
	for _, problem := range status.FenceCheckProblems(c) {
		p.Problem(problem, "")
	}
	p.Table(t)
	return p.Print(w)
}

func canBeFencedCell(node status.FenceCheckNode) string {
	switch {
	case !node.CanBeFenced:
		return terminal.Red.Paint("NO")
	case len(node.Fencing) == 0 && node.BMC != "ready":
		return "not needed"
	}
	return terminal.Green.Paint("yes")
}

func cutOffCell(by status.FenceCheckResult) string {
	for _, cut := range by.Storage {
		if !cut.Ready {
			return terminal.Red.Paint("problem")
		}
	}
	if len(by.Storage) == 0 {
		return "-"
	}
	return "ready"
}
