package opennebula

import (
	"io"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/status/report"
)

func TestForecastPromisesNoStartThatSomethingPrevents(t *testing.T) {
	const restart = "2 VMs of n1 would run again on n2"
	starts := Forecast{Service: "one", Starts: map[string][]int{"n2": {7, 8}}}
	noFence := starts
	noFence.StorageFence = &StorageForecast{Obstacle: FenceDisabled}
	services := func(name, missing string) report.WhatIf {
		return report.WhatIf{Services: []report.WhatIfService{{Name: name, Missing: missing}}}
	}
	for name, c := range map[string]struct {
		loss     report.WhatIf
		forecast Forecast
		want     string
	}{
		"the front-end runs":         {services("one", ""), starts, restart},
		"another service stays down": {services("two", "a node"), starts, restart},
		"the front-end stays down":   {services("one", "a node"), starts, "would stay down until one runs again. Then " + restart},
		"the quorum is lost":         {report.WhatIf{NoAction: "no quorum"}, starts, "would stay down until the cluster has a quorum again. Then " + restart},
		"the BMC is dead":            {report.WhatIf{BMC: "no response"}, starts, "would stay down until you confirm that n1 is off. Then " + restart},
		"there is no storage fence":  {report.WhatIf{BMC: "no response"}, noFence, "would stay down and wait for an operator. keepone can't cut n1 off"},
		"its outlets stay on":        {report.WhatIf{ByOutlets: true, NotPoweredOff: "limit"}, starts, "would stay down until keepone may switch its outlets off"},
		"the node has no VMs":        {report.WhatIf{NoAction: "no quorum"}, Forecast{Service: "one"}, "n1 runs no VM of one."},
		"OpenNebula is unreachable":  {report.WhatIf{}, Forecast{Unknown: "timeout"}, "There is no prediction for the VMs of n1: timeout"},
		"there is no room":           {report.WhatIf{}, Forecast{Waits: AddWait(nil, ForCapacity, "no room", 7, "db")}, "1 VM of n1 would wait for capacity."},
	} {
		c.loss.Lose = "n1"
		got := written(t, func(w io.Writer) error { return ForecastText(w, c.loss, []Forecast{c.forecast}, terminal.Style{}) })
		if !strings.Contains(got, c.want) || strings.Contains(got, "stay down") != strings.Contains(c.want, "stay down") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestClusterWithoutAFrontEndGetsNoForecastText(t *testing.T) {
	var text strings.Builder
	if err := ForecastText(&text, report.WhatIf{Lose: "n1"}, nil, terminal.Style{}); err != nil || text.Len() > 0 {
		t.Errorf("%q, %v", text.String(), err)
	}
}
