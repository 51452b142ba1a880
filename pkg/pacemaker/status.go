package pacemaker

import (
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// StatusOf is missing unless Pacemaker manages the cluster.
const StatusOf api.Field[*Cluster] = "pacemaker"

// Status is this feature's part of a status.
var Status = status.Feature{
	Fields: []status.Member{StatusOf}, Excludes: excludedNodes, Problems: problems, Print: printCluster,
	Describe: func(snapshot api.Snapshot, s *status.Status) {
		StatusOf.Set(&s.Extra, newCluster(FactsOf.Of(snapshot.Facts.Extra)))
	},
}

// excludedNodes returns the nodes on which Pacemaker would start nothing, each with the reason.
func excludedNodes(snapshot api.Snapshot) map[core.NodeName]string {
	all := map[core.NodeName]string{}
	if p := newCluster(FactsOf.Of(snapshot.Facts.Extra)); p != nil {
		for _, n := range p.Nodes {
			if words := n.Condition(); words != "" {
				all[core.NodeName(n.Name)] = "Pacemaker: " + words
			}
		}
	}
	return all
}

func problems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	p := StatusOf.Of(s.Extra)
	if p == nil {
		return
	}
	list.Add(p.problems(s.Seen.By, s.Maintenance != nil)...)
	for _, node := range s.Nodes {
		stopped := func(n Node) bool { return n.Name == node.Name && !n.Online && !n.Unclean }
		if core.NodeState(node.State) == core.NodeOnline && slices.ContainsFunc(p.Nodes, stopped) {
			list.AddAs(status.RankMinor, status.Finding{
				Kind: kindPacemaker, Subject: status.AboutNode(node.Name),
				Title: status.Fact("Pacemaker does not run on it, so it can't run a service"),
				Steps: []string{"on " + node.Name + ": `systemctl start corosync pacemaker`"},
			})
		}
	}
	sparedProblems(snapshot, s, list)
}

// Cluster is the state of Pacemaker and corosync, as read by the node in status.Status.Seen. It is
// missing unless Pacemaker manages the cluster.
type Cluster struct {
	DC              string   `json:"dc"`              // empty: none
	CorosyncQuorate *bool    `json:"corosyncQuorate"` // null if corosync did not answer in the last 5 s
	Members         []string `json:"members"`         // names of corosync's members
	MaintenanceMode bool     `json:"maintenanceMode"` // cluster property
	StonithEnabled  bool     `json:"stonithEnabled"`  // cluster property
	Age             float64  `json:"ageSeconds"`      // of Pacemaker's newest answer. -1: there was none
	Problem         string   `json:"problem"`         // why the newest query failed, or empty
	Nodes           []Node   `json:"nodes"`
	// keepone's resources, its file systems and its fence devices, with one entry for each instance
	// of a clone
	Resources []Resource `json:"resources"`
	Fencing   []string   `json:"fencing"` // names of nodes that Pacemaker is fencing
	// constraints that "pcs resource move-with-constraint" or "ban" has left
	Bans []Ban `json:"bans"`
}

// Ban keeps a resource off a node until an operator removes it.
type Ban struct {
	Resource string `json:"resource"`
	Node     string `json:"node"`
}

// Node is a member of the Pacemaker cluster.
type Node struct {
	Name        string `json:"name"`
	Online      bool   `json:"online"`
	Standby     bool   `json:"standby"`
	Maintenance bool   `json:"maintenance"`
	Unclean     bool   `json:"unclean"` // it has to be fenced
}

// Resource is a resource, or one instance of a clone.
type Resource struct {
	ID    string `json:"id"`
	Agent string `json:"agent"`
	// "Started", "Stopped", "Promoted", "Unpromoted", or a transition
	Role    string   `json:"role"`
	Nodes   []string `json:"nodes"`
	Managed bool     `json:"managed"`
	Failed  bool     `json:"failed"`
	Blocked bool     `json:"blocked"`
	// the resource, group or clone that an operator disabled, or empty
	Disabled string `json:"disabled"`
}

func newCluster(f *Facts) *Cluster {
	if f == nil {
		return nil
	}
	out := &Cluster{
		DC: f.DC, MaintenanceMode: f.Maintenance, StonithEnabled: f.Stonith, Age: -1, Problem: f.Problem,
		Members: []string{}, Nodes: []Node{}, Resources: []Resource{}, Fencing: append([]string{}, f.Fencing...),
		Bans: []Ban{},
	}
	if f.Age >= 0 {
		out.Age = status.Seconds(f.Age)
	}
	if f.Corosync != nil {
		quorate := f.Corosync.Quorate
		out.CorosyncQuorate, out.Members = &quorate, append(out.Members, f.Corosync.Members...)
	}
	for _, n := range f.Nodes {
		out.Nodes = append(out.Nodes, Node{Name: n.Name, Online: n.Online && !n.Pending, Standby: n.Standby, Maintenance: n.Maintenance, Unclean: n.Unclean})
	}
	for _, r := range f.Resources {
		out.Resources = append(out.Resources, Resource{
			ID: r.ID, Agent: r.Agent, Role: r.Role, Nodes: append([]string{}, r.Nodes...), Managed: r.Managed, Failed: r.Failed, Blocked: r.Blocked, Disabled: r.Disabled,
		})
	}
	for _, b := range f.Bans {
		out.Bans = append(out.Bans, Ban(b))
	}
	return out
}

// printCluster writes the section about Pacemaker, if Pacemaker manages the cluster.
func printCluster(p *terminal.Printer, status status.Status) {
	s := StatusOf.Of(status.Extra)
	if s == nil {
		return
	}
	quorate := terminal.Yellow.Paint("corosync unknown")
	switch {
	case s.CorosyncQuorate != nil && *s.CorosyncQuorate:
		quorate = terminal.Green.Paint("corosync quorate")
	case s.CorosyncQuorate != nil:
		quorate = terminal.Red.Paint("corosync NOT QUORATE")
	}
	dc := "no DC"
	switch {
	case s.Age < 0:
		dc = "DC unknown"
	case s.DC != "":
		dc = "DC " + s.DC
	}
	p.Line("\n%s   %s   %s   members %s", terminal.Bold.Paint("Pacemaker"), dc, quorate, terminal.Dash(strings.Join(s.Members, " ")))
	if s.Problem != "" && s.Age >= 0 {
		p.Line("%s", terminal.Yellow.Paint("This is "+terminal.Duration(s.Age)+" old."))
	}
	var away []string
	for _, n := range s.Nodes {
		if words := n.Condition(); words != "" {
			away = append(away, n.Name+" "+words)
		}
	}
	if len(away) > 0 {
		p.Line("%s", terminal.Yellow.Paint(strings.Join(away, ", ")))
	}
	if len(s.Resources) == 0 {
		return
	}
	t := terminal.Table{{"RESOURCE", "ROLE", "NODE", ""}}
	for _, r := range s.Resources {
		t = append(t, []string{terminal.Bold.Paint(r.ID), r.color().Paint(r.Role), terminal.Dash(strings.Join(r.Nodes, " ")), terminal.Red.Paint(r.Flags())})
	}
	p.Table(t)
}

// Condition returns why Pacemaker would start nothing on the node, or "".
func (n Node) Condition() string {
	switch {
	case n.Unclean:
		return "to be fenced"
	case !n.Online:
		return "offline"
	case n.Standby:
		return "standby"
	case n.Maintenance:
		return "in maintenance"
	}
	return ""
}

func (r Resource) color() terminal.Color {
	switch r.Role {
	case "Promoted", "Started":
		return terminal.Green
	case "Unpromoted":
		return ""
	}
	return terminal.Yellow
}

// Flags returns what is wrong with the resource, or "".
func (r Resource) Flags() string {
	var list []string
	if r.Failed {
		list = append(list, "failed")
	}
	if r.Blocked {
		list = append(list, "blocked")
	}
	if !r.Managed {
		list = append(list, "unmanaged")
	}
	if r.Disabled != "" {
		list = append(list, "disabled")
	}
	return strings.Join(list, ", ")
}
