package page

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// confirmation is the data of the page that asks for a confirmation.
type confirmation struct {
	View
	Action Action
}

// choice is an option of a list.
type choice struct{ Value, Text string }

// Title returns the title of the window.
func (c confirmation) Title() string { return c.Question() + " - keepone" }

// Question returns the heading.
func (c confirmation) Question() string {
	switch c.Action.Kind {
	case Switchover:
		return "Move service " + c.Action.Service + " to another node?"
	case Drain:
		return "Drain " + c.Action.Node + "?"
	case Undrain:
		return "Let " + c.Action.Node + " run services again?"
	case PowerOn:
		return "Power on " + c.Action.Node + "?"
	case StartVM:
		return "Start VM " + c.Action.ID + "?"
	case ReturnVMs:
		return "Migrate the VMs of " + cmp.Or(c.Action.Node, "all hosts") + " back?"
	case MaintenanceOn:
		return c.maintenance() + "?"
	case MaintenanceOff:
		return "End maintenance mode?"
	case DrillFailover:
		return "Rehearse a failover of service " + c.Action.Service + "?"
	case DrillRestore:
		return "Test the newest backup of service " + c.Action.Service + "?"
	case Mute:
		return "Mute this problem?"
	case Unmute:
		return "Show this problem again?"
	}
	return "Continue?"
}

func (c confirmation) maintenance() string {
	if c.Status.Maintenance != nil {
		return "Extend maintenance mode"
	}
	return "Start maintenance mode"
}

// Button returns the label of the button. The label names the action, so that it can't be mistaken for another.
func (c confirmation) Button() string {
	switch c.Action.Kind {
	case Switchover:
		return "Move service " + c.Action.Service
	case Drain:
		return "Drain " + c.Action.Node
	case Undrain:
		return "Undrain " + c.Action.Node
	case PowerOn:
		return "Power on " + c.Action.Node
	case StartVM:
		return "Start VM " + c.Action.ID
	case ReturnVMs:
		return "Migrate them back"
	case MaintenanceOn:
		return c.maintenance()
	case MaintenanceOff:
		return "End maintenance mode"
	case DrillFailover:
		return "Start the rehearsal"
	case DrillRestore:
		return "Start the test"
	case Mute:
		return "Mute it"
	case Unmute:
		return "Show it again"
	}
	return "Continue"
}

// Targets returns the nodes to choose from in a switchover, or the hosts for the start of a VM.
func (c confirmation) Targets() []choice {
	if c.Action.Kind == StartVM {
		return c.hostChoices()
	}
	if c.Action.Kind != Switchover {
		return nil
	}
	for _, s := range c.Status.Services {
		if s.Name != c.Action.Service || len(s.Next) == 0 {
			continue
		}
		list := []choice{{"", "the best node (now " + s.Next[0] + ")"}}
		for _, node := range s.Next {
			list = append(list, choice{node, node})
		}
		return list
	}
	return nil
}

var (
	maintenanceDurations = []choice{{"30m", "30 minutes"}, {"1h", "1 hour"}, {"2h", "2 hours"}, {"4h", "4 hours"}, {"8h", "8 hours"}, {"24h", "1 day"}}
	muteDurations        = []choice{{"8h", "8 hours"}, {"24h", "1 day"}, {"72h", "3 days"}, {"168h", "1 week"}, {"720h", "30 days"}}
)

// Durations returns the choices for how long maintenance mode or a mute lasts.
func (c confirmation) Durations() []choice {
	list := c.possibleDurations()
	isListed := slices.ContainsFunc(list, func(d choice) bool { return d.Value == c.Action.For })
	if len(list) == 0 || isListed || strings.TrimSpace(c.Action.For) == "" {
		return list
	}
	return append([]choice{{c.Action.For, c.Action.For}}, list...)
}

// possibleDurations omits the durations that would shorten maintenance mode, because keeponed refuses those.
func (c confirmation) possibleDurations() []choice {
	switch {
	case c.Action.Kind == Mute:
		return muteDurations
	case c.Action.Kind != MaintenanceOn:
		return nil
	case c.Status.Maintenance == nil:
		return maintenanceDurations
	}
	end, _ := parseTime(c.Status.Maintenance.Until)
	for i, d := range maintenanceDurations {
		if lasts, _ := time.ParseDuration(d.Value); c.Now.Add(lasts).After(end) {
			return maintenanceDurations[i:]
		}
	}
	hours := int(end.Sub(c.Now).Hours()) + 1
	return []choice{{fmt.Sprint(hours, "h"), fmt.Sprint(hours, " hours")}}
}

// usualDuration returns the initial selection among the Durations, or "" if there are none.
func (c confirmation) usualDuration() string {
	usual := map[string]string{MaintenanceOn: "1h", Mute: "24h"}[c.Action.Kind]
	list := c.possibleDurations()
	if len(list) == 0 || slices.ContainsFunc(list, func(d choice) bool { return d.Value == usual }) {
		return usual
	}
	return list[0].Value
}
