package report

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// StatusText writes a Status as text: the services, the nodes, then the problems with what to do.
func StatusText(w io.Writer, s Status, style Style) error {
	p := printer{style: style}
	p.head(s)
	p.services(s)
	p.nodes(s)
	p.hosts(s.Hosts)
	p.pacemaker(s.Pacemaker)
	for i, r := range s.Requests {
		if i == 0 {
			p.line("")
		}
		p.wrap("", "  ", fmt.Sprintf("Running: request %d, %s, from %s: %s", r.ID, r.What, r.By, dash(r.Now)), 0)
	}
	p.operations(s)
	p.problems(s)
	_, err := io.WriteString(w, p.b.String())
	return err
}

// ServicesText writes only the services of a Status.
func ServicesText(w io.Writer, s Status, style Style) error {
	p := printer{style: style}
	if s.Cluster == "" {
		p.head(s)
	}
	p.services(s)
	_, err := io.WriteString(w, strings.TrimPrefix(p.b.String(), "\n"))
	return err
}

// NodesText writes only the nodes of a Status.
func NodesText(w io.Writer, s Status, style Style) error {
	p := printer{style: style}
	if s.Cluster == "" {
		p.head(s)
	}
	p.nodes(s)
	_, err := io.WriteString(w, strings.TrimPrefix(p.b.String(), "\n"))
	return err
}

func (p *printer) head(s Status) {
	if s.Cluster == "" {
		p.wrap("", "", p.style.paint(yellow, "This node does not have the cluster's state yet:")+" keeponed has just started, or waits for the other nodes.", 0)
		return
	}
	quorum := p.style.paint(green, "quorum")
	if !s.Quorum {
		quorum = p.style.paint(red, "NO QUORUM")
	}
	leader := "led by " + s.Leader
	if s.Leader == "" {
		leader = "no leader"
	}
	p.line("%s   %s   %s   managed by %s   %s", p.style.paint(bold, s.Cluster), quorum, leader, s.Manager,
		p.style.paint(dim, s.Seen.At.Local().Format("15:04:05 MST")))
	if !s.Seen.FromLeader {
		p.wrap("", "", p.style.paint(yellow, "No leader answers.")+" This is what "+s.Seen.By+" knows. States with ? may have changed.", 0)
	}
	if m := s.Maintenance; m != nil {
		until := m.Until
		if at, err := time.Parse(time.RFC3339, m.Until); err == nil {
			until = at.Local().Format("Mon 15:04:05")
		}
		p.wrap("", "", p.style.paint(yellow, "Maintenance mode until "+until+".")+" Nothing is started, moved or fenced. Reason: "+m.Reason, 0)
	}
}

func (p *printer) services(status Status) {
	if status.Cluster == "" {
		return // not known yet
	}
	if len(status.Services) == 0 {
		p.line("\nNo service yet. Add a [[service]] to the cluster document:")
		p.line("  → `keepone config show --document > cluster.toml`")
		p.line("  → Edit the file, then: `keepone config apply cluster.toml`")
		return
	}
	t := table{{{text: "SERVICE"}, {text: "STATE"}, {text: "HOLDER"}, {text: "FOR"}, {text: "EPOCH"}, {text: "ADDRESS"}, {text: "COULD TAKE OVER"}}}
	for _, s := range status.Services {
		t = append(t, []cell{
			{s.Name, bold},
			stateCell(s.State, status.Seen.FromLeader && !(s.holderSilent && s.State == StateRunning) || s.Holder == status.Seen.By),
			{text: dash(s.Holder)},
			{text: p.style.ago(s.Since)},
			{text: fmt.Sprint(s.Epoch)},
			{text: dash(strings.Join(s.Addresses, " "))},
			{text: dash(strings.Join(s.Next, " "))},
		})
	}
	p.table(t)
	for _, s := range status.Services {
		p.start(s, status.Seen.At)
		if b := s.Backup; b != nil && b.Time != "" {
			p.wrap("", "  ", fmt.Sprintf("Newest backup of %s: %s ago, to %s.", s.Name, formatDuration(b.Age), b.To), 0)
		}
		if s.Volume != nil {
			p.wrap("", "  ", s.Volume.text(s.Name), 0)
		}
		if c := s.Cache; c != nil && c.State == CacheWorking {
			p.wrap("", "  ", fmt.Sprintf("Cache of %s on %s: %.0f%% of the reads, %d of %d MiB used.", s.Name, s.Holder, 100*c.HitRate, c.Used>>20, c.Size>>20), 0)
		}
	}
}

// stateCell marks a state with "?" if it may have changed.
func stateCell(text string, certain bool) cell {
	if !certain {
		return cell{text + "?", yellow}
	}
	return cell{text, stateColor(text)}
}

func stateColor(state string) string {
	switch state {
	case StateRunning, "online":
		return green
	case StateStarting, StatePromoted, StateStopping, StateWaiting, StateStopped, "suspect", "new":
		return yellow
	}
	return red
}

func (p *printer) nodes(status Status) {
	if len(status.Nodes) == 0 {
		return
	}
	t := table{{{text: "NODE"}, {text: "STATE"}, {text: "FOR"}, {text: "HEARTBEAT"}, {text: "LINKS"}, {text: "BMC"}, {text: "STORAGE"}, {text: ""}}}
	watchdogs := slices.ContainsFunc(status.Nodes, func(n Node) bool { return n.Watchdog > 0 })
	if watchdogs {
		t[0] = slices.Insert(t[0], len(t[0])-1, cell{text: "WATCHDOG"})
	}
	for _, n := range status.Nodes {
		t = append(t, []cell{
			{n.Name, bold},
			stateCell(n.State, status.Seen.FromLeader || n.Heard),
			{text: p.style.ago(n.Since)},
			{text: lastHeardText(n)},
			{text: linksText(n)},
			okOrProblemCell(n.BMC, "ready", "none", notTried), storageCell(n),
			{remarks(n), yellow},
		})
		if row := t[len(t)-1]; watchdogs {
			t[len(t)-1] = slices.Insert(row, len(row)-1, watchdogCell(n))
		}
	}
	p.table(t)
}

func watchdogCell(n Node) cell {
	if n.Watchdog == 0 {
		return cell{"not armed", yellow}
	}
	return cell{text: formatDuration(n.Watchdog)}
}

func lastHeardText(n Node) string {
	if n.State == "new" {
		return "never"
	}
	return formatDuration(n.Silent) + " ago"
}

func linksText(n Node) string {
	up := 0
	for _, link := range n.Links {
		if link.Up {
			up++
		}
	}
	return fmt.Sprintf("%d of %d", up, len(n.Links))
}

// okOrProblemCell shows one of the good words, or "problem". The list of problems has the details.
func okOrProblemCell(text string, good ...string) cell {
	for _, word := range good {
		if text == word {
			return cell{text: text}
		}
	}
	return cell{"problem", red}
}

func storageCell(n Node) cell {
	if n.Witness {
		return cell{text: "-"}
	}
	ready := 0
	for _, s := range n.Storage {
		if s.Ready {
			ready++
		}
	}
	switch {
	case len(n.Storage) == 0:
		return cell{text: "unknown"}
	case ready == len(n.Storage):
		return cell{text: "ready"}
	}
	return cell{"not ready", red}
}

func remarks(n Node) string {
	var list []string
	if n.Witness {
		list = append(list, "witness")
	}
	if n.Standby {
		list = append(list, "drained")
	}
	return strings.Join(list, ", ")
}

func (p *printer) problems(s Status) {
	if len(s.Problems) == 0 {
		text := p.style.paint(green, "Nothing is wrong.")
		for _, svc := range s.Services {
			if svc.State != StateRunning && svc.State != StateStopped {
				text = p.style.paint(yellow, "Nothing is wrong, but "+svc.Name+" does not answer yet: it is "+svc.State+".")
			}
		}
		p.line("\n%s", text)
		return
	}
	p.line("")
	for _, problem := range s.Problems {
		p.problem(problem.About+": "+problem.Text, problem.Next)
	}
}
