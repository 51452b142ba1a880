package report

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// layout says what a status omits to fit on a screen. Each step includes the omissions of the steps before it.
type layout struct {
	step  int
	short int // number of cards, counted from the end, that show only their titles
	gone  int // number of cards, counted from the end, that are only counted
}

const (
	stepWhole            = iota // with the details of each card
	stepNoDetails               // the default, even if there is room for details
	stepNoRemarks               // about the volume, the backup and the last start of each service
	stepOnlyBadRows             // of long tables
	stepShortSections           // of features
	stepOnlyBadRowsAtAll        // of short tables too
	stepNoSections
)

// layouts returns the layouts of a status, the longest first.
func layouts(cards int) []layout {
	var list []layout
	for step := stepNoDetails; step <= stepOnlyBadRowsAtAll; step++ {
		list = append(list, layout{step: step})
	}
	for short := 1; short < cards; short++ {
		list = append(list, layout{stepOnlyBadRowsAtAll, short, 0})
	}
	for gone := range max(1, cards) {
		list = append(list, layout{stepNoSections, max(0, cards-1), gone})
	}
	return list
}

// StatusText writes a Status as text: what is wrong and what to do, then the services and the nodes. If the
// style limits the lines, the least important parts are left out.
func StatusText(w io.Writer, s status.Status, style terminal.Style) error {
	s = s.Sorted()
	if style.Lines == 0 {
		return printStatus(s, style, layout{}).Print(w)
	}
	var p *terminal.Printer
	for _, l := range layouts(len(s.Cards)) {
		p = printStatus(s, style, l)
		if p.Fits() {
			break
		}
	}
	return p.Print(w)
}

func printStatus(s status.Status, style terminal.Style, l layout) *terminal.Printer {
	p := &terminal.Printer{Style: style}
	printHead(p, s)
	printCards(p, s, l)
	printRunning(p, s)
	printServices(p, s, l)
	printNodes(p, s, l)
	printHosts(p, s.Hosts, l)
	for _, f := range s.Features {
		const short = 3 // lines
		section := terminal.Printer{Style: style}
		if f.Print != nil && l.step < stepNoSections {
			f.Print(&section, s)
		}
		if l.step < stepShortSections || strings.Count(section.String(), "\n") <= short {
			p.Paragraph(&section)
		}
	}
	hasDetails := slices.ContainsFunc(s.Cards, func(c status.Card) bool { return len(c.Details) > 0 })
	if l.step > stepNoDetails || (l.step == stepNoDetails && hasDetails) {
		p.Line("\n%s", terminal.Dim.Paint("`keepone status --all` shows the details."))
	}
	return p
}

// printRows writes a table. In a short layout, a long table shows only the first rows with a problem, and counts
// the others.
func printRows(p *terminal.Printer, t terminal.Table, fine func(row int) bool, counted string, l layout, optional ...string) {
	const most = 4
	isShort := len(t) <= 1+most && (l.step < stepOnlyBadRowsAtAll || len(t) <= 2)
	if l.step < stepOnlyBadRows || isShort {
		p.Table(t, optional...)
		return
	}
	kept, good := terminal.Table{t[0]}, 0
	for i, row := range t[1:] {
		if fine(i) {
			good++
		} else if len(kept) < most {
			kept = append(kept, row)
		}
	}
	if len(kept) > 1 {
		p.Table(kept, optional...)
	} else {
		p.Line("")
	}
	p.Line(counted, good, len(t)-1)
}

// ServicesText writes only the services of a Status.
func ServicesText(w io.Writer, s status.Status, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	if s.Cluster == "" {
		printHead(&p, s)
	}
	printServices(&p, s.Sorted(), layout{})
	return p.Print(w)
}

// NodesText writes only the nodes of a Status.
func NodesText(w io.Writer, s status.Status, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	if s.Cluster == "" {
		printHead(&p, s)
	}
	printNodes(&p, s.Sorted(), layout{})
	return p.Print(w)
}

func printHead(p *terminal.Printer, s status.Status) {
	if s.Cluster == "" {
		p.Wrap("", "", terminal.Yellow.Paint("This node does not have the cluster's state yet:")+" keeponed has just started, or waits for the other nodes.", 0)
		return
	}
	quorum := terminal.Green.Paint("quorum")
	if !s.Quorum {
		quorum = terminal.Red.Paint("NO QUORUM")
	}
	leader := "led by " + s.Leader
	if s.Leader == "" {
		leader = "no leader"
	}
	p.Line("%s   %s   %s   managed by %s   %s", terminal.Bold.Paint(s.Cluster), quorum, leader, s.Manager,
		terminal.Dim.Paint(s.Seen.At.Local().Format("15:04:05 MST")))
	if !s.Seen.FromLeader {
		p.Wrap("", "", terminal.Yellow.Paint("No leader responds.")+" This is what "+s.Seen.By+" knows. States with ? may have changed.", 0)
	}
	if m := s.Maintenance; m != nil && !m.ForShutdown { // the card of the shutdown explains it
		until := m.Until
		if at, err := time.Parse(time.RFC3339, m.Until); err == nil {
			until = at.Local().Format("Mon 15:04:05")
		}
		p.Wrap("", "", terminal.Yellow.Paint("Maintenance mode until "+until+".")+" Nothing is started, moved or fenced. Started by "+m.Reason+".", 0)
	}
}

func printServices(p *terminal.Printer, st status.Status, l layout) {
	if st.Cluster == "" {
		return // not known yet
	}
	if len(st.Services) == 0 {
		p.Line("\nNo service yet. Add a [[service]] to the cluster document:")
		p.Line("  → `keepone config show --document > cluster.toml`")
		p.Line("  → Edit the file, then: `keepone config apply cluster.toml`")
		return
	}
	t := terminal.Table{{"SERVICE", "STATE", "HOLDER", "FOR", "EPOCH", "ADDRESS", "COULD TAKE OVER"}}
	for _, s := range st.Services {
		t = append(t, []string{
			terminal.Bold.Paint(s.Name),
			stateColor(s.StateText()).Paint(s.StateText()),
			terminal.Dash(s.Holder),
			p.Style.Ago(s.Since),
			fmt.Sprint(s.Epoch),
			addressCell(s),
			nextCell(s.Next, l),
		})
	}
	printRows(p, t, func(i int) bool {
		return st.Services[i].Condition == status.ConditionRunning
	}, "%d of %d services are running.", l, "EPOCH", "ADDRESS")
	if l.step >= stepNoRemarks {
		return
	}
	for _, s := range st.Services {
		printStart(p, s, st.Seen.At)
		for _, f := range st.Features {
			if f.PrintService != nil {
				f.PrintService(p, s)
			}
		}
		if c := s.Cache; c != nil && c.State == status.CacheWorking {
			p.Wrap("", "  ", fmt.Sprintf("Cache of %s on %s: %.0f%% of the reads, %d of %d MiB used.", s.Name, s.Holder, 100*c.HitRate, c.Used>>20, c.Size>>20), 0)
		}
	}
}

// nextCell returns the candidates of a service, or the best of them.
func nextCell(next []string, l layout) string {
	const most = 3
	if l.step > stepWhole && len(next) > most {
		next = append(next[:most:most], "…")
	}
	return terminal.Dash(strings.Join(next, " "))
}

// stateCell returns the state, marked with "?" if it may have changed.
func stateCell(text string, certain bool) string {
	if !certain {
		return terminal.Yellow.Paint(text + "?")
	}
	return stateColor(text).Paint(text)
}

func stateColor(state string) terminal.Color {
	switch state {
	case status.StateRunning, "online":
		return terminal.Green
	case status.StateStarting, status.StatePromoted, status.StateStopping, status.StateWaiting, status.StateStopped, "suspect", "new",
		string(status.ConditionPaused):
		return terminal.Yellow
	}
	if strings.HasSuffix(state, "?") {
		return terminal.Yellow
	}
	return terminal.Red
}

func printNodes(p *terminal.Printer, st status.Status, l layout) {
	if len(st.Nodes) == 0 {
		return
	}
	t := terminal.Table{{"NODE", "STATE", "FOR", "HEARTBEAT", "LINKS", "BMC", "STORAGE", ""}}
	watchdogs := slices.ContainsFunc(st.Nodes, func(n status.Node) bool { return n.Watchdog > 0 })
	if watchdogs {
		t[0] = slices.Insert(t[0], len(t[0])-1, "WATCHDOG")
	}
	for _, n := range st.Nodes {
		t = append(t, []string{
			terminal.Bold.Paint(n.Name),
			stateCell(n.State, n.Heard || n.State == "new" || n.Condition != status.ConditionNotKnown),
			p.Style.Ago(n.Since),
			lastHeardText(n),
			n.LinksText(),
			okOrProblemCell(n.BMC, "ready", "none", status.NotTried), storageCell(n),
			terminal.Yellow.Paint(remarks(n)),
		})
		if row := t[len(t)-1]; watchdogs {
			t[len(t)-1] = slices.Insert(row, len(row)-1, watchdogCell(n))
		}
	}
	fine := func(i int) bool {
		return st.Nodes[i].Heard && !st.Nodes[i].Standby && !st.HasProblem("node "+st.Nodes[i].Name)
	}
	printRows(p, t, fine, "%d of %d nodes are fine.", l, "WATCHDOG", "FOR", "LINKS")
}

func watchdogCell(n status.Node) string {
	if n.Watchdog == 0 {
		return terminal.Yellow.Paint("not armed")
	}
	return terminal.Duration(n.Watchdog)
}

func lastHeardText(n status.Node) string {
	if n.State == "new" {
		return "never"
	}
	return terminal.Duration(n.Silent) + " ago"
}

// okOrProblemCell returns the text if it is one of the good values, and otherwise "problem". The list of problems
// shows the details.
func okOrProblemCell(text string, good ...string) string {
	for _, word := range good {
		if text == word {
			return text
		}
	}
	return terminal.Red.Paint("problem")
}

func storageCell(n status.Node) string {
	if n.Witness {
		return "-"
	}
	ready := 0
	for _, s := range n.Storage {
		if s.Ready {
			ready++
		}
	}
	switch {
	case len(n.Storage) == 0:
		return "unknown"
	case ready == len(n.Storage):
		return "ready"
	}
	return terminal.Red.Paint("not ready")
}

func remarks(n status.Node) string {
	var list []string
	if n.Witness {
		list = append(list, "witness")
	}
	if n.Standby {
		list = append(list, "drained")
	}
	return strings.Join(list, ", ")
}

// printRunning writes the requests and operations that have not finished.
func printRunning(p *terminal.Printer, s status.Status) {
	for _, r := range s.Requests {
		p.Wrap("", "  ", fmt.Sprintf("Running: request %d, %s, from %s: %s", r.ID, r.What, r.By, terminal.Dash(r.Now)), 0)
	}
	for _, o := range s.Operations {
		p.Wrap("", "  ", fmt.Sprintf("Running: %s of %s on %s, requested by %s, for %s", o.What, o.Service, o.Node, o.By, p.Style.Ago(o.Since)), 0)
	}
}

// failoverShown is how long the text of a status shows the times of a failover.
const failoverShown = 24 * time.Hour

// printStart writes what a starting service waits for, or the times of a recent failover.
func printStart(p *terminal.Printer, s status.Service, now time.Time) {
	switch last := s.LastStart; {
	case s.Booting:
		p.Wrap("", "  ", fmt.Sprintf("The container of %s runs on %s. Waiting for %s to start in it.", s.Name, s.Holder, s.Software), 0)
	case last != nil && last.Kind == string(core.EventFailover) && now.Sub(last.At) < failoverShown:
		text := fmt.Sprintf("Failover of %s: keepone needed %s", s.Name, terminal.Duration(last.Keepone))
		if last.Service > 0 { // otherwise no probe shows when it responds
			text += fmt.Sprintf(", and %s %s to start", s.Software, terminal.Duration(last.Service))
		}
		p.Wrap("", "  ", fmt.Sprintf("%s. See `keepone explain %d`.", text, last.Event), 0)
	}
}

// addressCell returns a service's addresses and VLAN for the table of the status.
func addressCell(s status.Service) string {
	text := terminal.Dash(strings.Join(s.Addresses, " "))
	if s.VLAN != 0 {
		text += fmt.Sprintf(" (VLAN %d)", s.VLAN)
	}
	return text
}
