package notify

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

var incidentColors = map[IncidentKind]terminal.Color{IncidentOutage: terminal.Red, IncidentWarning: terminal.Yellow}

// IncidentsText writes one entry for each incident. If the style limits the lines, the oldest incidents are left out.
func IncidentsText(w io.Writer, list IncidentList, style terminal.Style) error {
	p := printIncidents(list.Incidents, 0, list.Gaps(time.Local), style)
	for older := 1; older < len(list.Incidents) && !p.Fits(); older++ {
		p = printIncidents(list.Incidents[older:], older, "", style)
	}
	return p.Print(w)
}

func printIncidents(incidents []Incident, older int, gaps string, style terminal.Style) *terminal.Printer {
	p := &terminal.Printer{Style: style}
	switch {
	case gaps != "":
		p.Wrap("", "", terminal.Dim.Paint(gaps), 0)
	case len(incidents) == 0:
		p.Line("No incidents yet.")
	}
	day := ""
	for _, i := range incidents {
		began := i.Began.Local()
		if d := began.Format("Monday 2006-01-02 (MST)"); d != day {
			day = d
			p.Line("%s", terminal.Dim.Paint(day))
		}
		sentences := []string{terminal.Bold.Paint(terminal.WithFullStop(i.Title))}
		for _, d := range i.Down {
			sentences = append(sentences, d.Text()+".")
		}
		sentences = append(sentences, i.CountsText(), vmsText(i))
		if i.Pending != "" && i.Pending != stillDown {
			sentences = append(sentences, i.Pending+".")
		}
		head := fmt.Sprintf("%s  %4d  %-7s  ", began.Format("15:04:05"), i.ID, i.Kind)
		p.Wrap(incidentColors[i.Kind].Paint(head), strings.Repeat(" ", len(head)), strings.Join(slices.DeleteFunc(sentences, func(s string) bool { return s == "" }), " "), len(head))
	}
	if older > 0 {
		p.Line("%s", terminal.Dim.Paint(fmt.Sprintf("--all also shows the %d older ones.", older)))
	}
	return p
}

// CountsText returns a sentence about how often a disturbance has happened, or "".
func (i Incident) CountsText() string {
	if i.Times == 0 {
		return ""
	}
	return "At least " + phrase.Count(i.Times, "time") + "." // the history records a problem less and less often
}

// vmsText returns a sentence for each of the first VMs. The JSON has all.
func vmsText(i Incident) string {
	const most = 5
	var sentences []string
	for _, vm := range i.VMs[:min(len(i.VMs), most)] {
		sentences = append(sentences, vm.Text()+".")
	}
	if more := i.MoreVMs + len(i.VMs) - len(sentences); more > 0 {
		sentences = append(sentences, fmt.Sprintf("And %d more.", more))
	}
	return strings.Join(sentences, " ")
}
