package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// This file contains the phrases about batteries that the history, the status and the web page share.

// Reserve returns what is left of the battery, such as "64%, 13 minutes". It returns "" if the UPS reports neither value.
func (u UPS) Reserve() string {
	var parts []string
	if u.Charge >= 0 {
		parts = append(parts, fmt.Sprintf("%d%%", u.Charge))
	}
	if u.Runtime >= 0 {
		parts = append(parts, Minutes(u.Runtime))
	}
	return strings.Join(parts, ", ")
}

// Minutes returns the runtime of a battery in whole minutes, rounded down.
func Minutes(seconds int) string {
	switch minutes := seconds / 60; minutes {
	case 0:
		return "less than a minute"
	case 1:
		return "1 minute"
	default:
		return fmt.Sprintf("%d minutes", minutes)
	}
}

// Mark is a condition at which keepone acts during an outage.
type Mark struct {
	When   string // such as "Below 30%"
	Action string // a sentence
	Charge int    // the percentage in When, or -1
}

// Marks returns what keepone does during an outage, in the usual order.
func Marks(spec *core.PowerSpec) []Mark {
	var marks []Mark
	afterShedDelay := "After " + terminal.Duration(spec.ShedAfter.Seconds()) + " on battery"
	if below := spec.ShedGuestsBelow; below != nil {
		marks = append(marks, Mark{afterShedDelay, fmt.Sprintf("keepone shuts down the VMs with a priority below %d.", *below), -1})
	}
	if len(spec.Shed) > 0 {
		action := fmt.Sprintf("keepone powers off %s, as far as the cluster can spare them.", terminal.Names(nodeStrings(spec.Shed), "and"))
		marks = append(marks, Mark{afterShedDelay, action, -1})
	}
	marks = append(marks, Mark{terminal.Capitalize(lowCondition(spec)), "keepone shuts down the VMs, the front-end and the nodes.", spec.LowBelow})
	return append(marks, Mark{fmt.Sprintf("With mains power and %d%%", spec.StartAbove), "keepone starts everything again.", spec.StartAbove})
}

// lowCondition returns when a battery counts as low, such as "below 30%, or when the UPS reports a low battery".
func lowCondition(spec *core.PowerSpec) string {
	var conditions []string
	if spec.LowBelow > 0 {
		conditions = append(conditions, fmt.Sprintf("below %d%%", spec.LowBelow))
	}
	if spec.LowRuntime > 0 {
		conditions = append(conditions, "with less than "+terminal.Duration(spec.LowRuntime.Seconds())+" left")
	}
	if spec.LowAfter > 0 {
		conditions = append(conditions, "after "+terminal.Duration(spec.LowAfter.Seconds())+" on battery")
	}
	const byUPS = "when the UPS reports a low battery"
	if len(conditions) == 0 {
		return byUPS
	}
	return strings.Join(conditions, ", ") + ", or " + byUPS
}

// StartNotice says why a node without a leader has not started the cluster yet. It contains no names and no addresses of
// other machines, so it may be shown without a login.
type StartNotice struct {
	Title string
	Text  string
	Steps []string // commands are in backquotes
}

// NoticeOfStart returns the notice of a node that starts the cluster alone. It returns false if the node does not do that.
func NoticeOfStart(own api.Own) (StartNotice, bool) {
	start := OwnStart.Of(own.Extra)
	if start == nil {
		return StartNotice{}, false
	}
	if start.Step != StepCharge {
		return StartNotice{Title: "The cluster is starting", Text: "This node is powering on the other nodes.", Steps: asSentences(wakeSteps)}, true
	}
	notice := StartNotice{Title: terminal.Capitalize(waitsForBattery), Text: "The UPS is being read.", Steps: asSentences(chargeSteps)}
	for _, u := range OwnUPSes.Of(own.Extra) {
		switch {
		case u.Problem != "":
			notice.Text = "The UPS does not respond."
		case u.State == Off:
			notice.Text = "The outlets of the UPS are off."
		case u.LacksMains():
			notice.Text = "The UPS has no mains power."
		case u.Charge >= 0 && u.Charge < start.StartAbove:
			notice.Text = fmt.Sprintf("The battery has %d%% of the %d%% that a start needs.", u.Charge, start.StartAbove)
		}
	}
	return notice, true
}

func asSentences(steps []string) []string {
	steps = slices.Clone(steps)
	for i := range steps {
		steps[i] = terminal.Sentence(steps[i])
	}
	return steps
}
