package opennebula

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/report"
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
const Forecasts api.Field[[]Forecast] = "guests"

// Forecast is the prediction for the virtual machines that one front-end runs on the node.
type Forecast struct {
	Service string           `json:"service"`
	Starts  map[string][]int `json:"starts"`  // IDs of the VMs that would start, by OpenNebula's name of their new host
	Waits   []Wait           `json:"waits"`   // those that would not
	Unknown string           `json:"unknown"` // why there is no prediction, or empty
	// what would happen instead if no fence device responded. Missing if that is not known
	StorageFence *StorageForecast `json:"storageFence,omitempty"`
}

// StorageForecast is the prediction for a host that keepone can only cut off from Ceph.
type StorageForecast struct {
	Obstacle FenceObstacleKind `json:"obstacle"`     // why keepone could not cut the host off from Ceph, such as "needs-setup", or empty
	Detail   string            `json:"detail"`       // of the obstacle
	After    float64           `json:"afterSeconds"` // how long the host must be silent
	Starts   map[string][]int  `json:"starts"`
	Waits    []Wait            `json:"waits"`
}

// frontEndObstacle returns what would have to happen before the front-end can start any VM, or "".
func (f Forecast) frontEndObstacle(loss report.WhatIf) string {
	switch {
	case loss.NoAction != "":
		return "the cluster has a quorum again"
	case slices.ContainsFunc(loss.Services, func(s report.WhatIfService) bool { return s.Name == f.Service && s.Missing != "" }):
		return f.Service + " runs again"
	}
	return ""
}

// forecastSentence returns a sentence without a full stop, or "" if there are no VMs.
func forecastSentence(node core.NodeName, starts map[string][]int, waits []Wait) string {
	var parts []part
	if len(starts) > 0 {
		where := "would run again on " + enumerate(slices.Sorted(maps.Keys(starts)))
		count := 0
		for _, vms := range starts {
			count += len(vms)
		}
		parts = append(parts, part{count, where, where})
	}
	return sentence(node, append(parts, waitParts(node, waits, "would wait", "would wait")...))
}

// ForecastText writes the forecasts for a loss.
func ForecastText(w io.Writer, loss report.WhatIf, all []Forecast, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	for _, f := range all {
		switch {
		case f.Unknown != "":
			p.Problem(fmt.Sprintf("There is no prediction for the VMs of %s: %s", loss.Lose, f.Unknown), "")
		case f.isEmpty():
			p.Line("%s runs no VM of %s.", loss.Lose, f.Service)
		default:
			for _, wait := range f.printOutcome(&p, loss) {
				p.Problem(wait.Text(), "")
			}
		}
	}
	if p.String() == "" {
		return nil
	}
	_, err := fmt.Fprint(w, "\n"+p.String())
	return err
}

// UnpluggedForecastText writes the forecasts for loss.Unplugged, without the reasons that ForecastText has given.
func UnpluggedForecastText(w io.Writer, loss report.WhatIf, all []Forecast, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	loss.BMC = loss.Unplugged.BMC
	loss.ByOutlets = loss.BMC == ""
	loss.Services = loss.Unplugged.Services
	for _, f := range all {
		if f.isEmpty() {
			continue
		}
		for _, wait := range f.printOutcome(&p, loss) {
			isSame := func(other Wait) bool { return other.Reason == wait.Reason && slices.Equal(other.VMs, wait.VMs) }
			if !slices.ContainsFunc(f.Waits, isSame) {
				p.Problem(wait.Text(), "")
			}
		}
	}
	_, err := fmt.Fprint(w, p.String())
	return err
}

func (f Forecast) isEmpty() bool { return len(f.Starts) == 0 && len(f.Waits) == 0 }

// printOutcome writes how many VMs would start, and returns those that would wait.
func (f Forecast) printOutcome(p *terminal.Printer, loss report.WhatIf) []Wait {
	node := core.NodeName(loss.Lose)
	waits := f.Waits
	text := forecastSentence(node, f.Starts, waits)
	until := f.frontEndObstacle(loss)
	switch fence := f.StorageFence; {
	case loss.ByOutlets && loss.NotPoweredOff != "" && until == "":
		until = "keepone may switch its outlets off"
	case loss.BMC == "" || loss.NoAction != "":
	case fence == nil: // nothing is known about it, so nothing is promised
		until = fmt.Sprintf("you confirm that %s is off", node)
	case fence.Obstacle != "":
		obstacle := FenceObstacle{Kind: fence.Obstacle, Detail: fence.Detail}
		p.Problem(fmt.Sprintf("The VMs of %s would stay down and wait for an operator. keepone can't cut %[1]s off from Ceph, because %s", node, obstacle.Text()),
			obstacle.Advice(core.ServiceName(f.Service)))
		return waits
	default:
		waits = fence.Waits
		text = forecastSentence(node, fence.Starts, waits)
		if len(fence.Starts) > 0 {
			text = fmt.Sprintf("keepone would cut %s off from Ceph after %s of silence. %s", node, terminal.Duration(fence.After), text)
		}
	}
	if until != "" {
		p.Problem(fmt.Sprintf("The VMs of %s would stay down until %s. Then %s", node, until, text), "")
	} else {
		p.Wrap("", "", text+".", 0)
	}
	return waits
}
