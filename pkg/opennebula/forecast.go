package opennebula

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

// MethodForecast predicts what would become of the virtual machines of a node: ForecastRequest → []Forecast.
const MethodForecast = "opennebula-forecast"

// ForecastRequest names the node that would be lost.
type ForecastRequest struct {
	Node    core.NodeName
	Service core.ServiceName `json:",omitempty"` // empty: every front-end
}

// Forecasts is the prediction for the virtual machines of each front-end for which
// keepone restarts them. Missing if there is none.
const Forecasts op.Field[[]Forecast] = "guests"

// Forecast is the prediction for the virtual machines that one front-end runs on the node.
type Forecast struct {
	Service string           `json:"service"`
	Starts  map[string][]int `json:"starts"`  // IDs of the VMs that would start, by OpenNebula's name of their new host
	Waits   []Wait           `json:"waits"`   // those that would not
	Unknown string           `json:"unknown"` // why there is no prediction, or empty
}

// obstacle returns what would have to happen before a virtual machine of the front-end starts, or "".
func (f Forecast) obstacle(loss report.WhatIf) string {
	switch {
	case loss.NoAction != "":
		return "the cluster has a quorum again"
	case loss.BMC != "":
		return fmt.Sprintf("you confirm that %s is off", loss.Lose)
	case slices.ContainsFunc(loss.Services, func(s report.WhatIfService) bool { return s.Name == f.Service && s.Missing != "" }):
		return f.Service + " runs again"
	}
	return ""
}

// ForecastText writes the forecasts for a loss.
func ForecastText(w io.Writer, loss report.WhatIf, all []Forecast, style terminal.Style) error {
	p, node := terminal.Printer{Style: style}, core.NodeName(loss.Lose)
	for _, f := range all {
		obstacle := f.obstacle(loss)
		var parts []part
		if len(f.Starts) > 0 {
			where, count := "would run again on "+enumerate(slices.Sorted(maps.Keys(f.Starts))), 0
			for _, vms := range f.Starts {
				count += len(vms)
			}
			parts = append(parts, part{count, where, where})
		}
		switch text := sentence(node, append(parts, waitParts(node, f.Waits, "would wait", "would wait")...)); {
		case f.Unknown != "":
			p.Problem(fmt.Sprintf("There is no prediction for the VMs of %s: %s", node, f.Unknown), "")
		case text == "":
			p.Line("%s runs no VM of %s.", node, f.Service)
		case obstacle != "":
			p.Problem(fmt.Sprintf("The VMs of %s would stay down until %s. Then %s", node, obstacle, text), "")
		default:
			p.Wrap("", "", text+".", 0)
		}
		for _, wait := range f.Waits {
			p.Problem(wait.Text(), "")
		}
	}
	if p.String() == "" {
		return nil
	}
	_, err := fmt.Fprint(w, "\n"+p.String())
	return err
}
