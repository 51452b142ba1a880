package page

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/status"
)

// Title returns the title of the window.
func (v View) Title() string { return v.Statement().Text + " - keepone" }

// Zone returns the time zone of all times on the page.
func (v View) Zone() string { return "the time zone of " + v.Node + " (" + v.Now.Format("MST") + ")" }

// Seen returns the time of the state.
func (v View) Seen() string {
	at := v.Status.Seen.At
	if at.IsZero() {
		at = v.Now
	}
	return at.In(v.Now.Location()).Format("15:04:05 MST")
}

// Facts returns the first line of the status.
func (v View) Facts() string {
	if v.Status.Cluster == "" {
		return ""
	}
	quorum, leader := "quorum", "led by "+v.Status.Leader
	if !v.Status.Quorum {
		quorum = "NO QUORUM"
	}
	if v.Status.Leader == "" {
		leader = "no leader"
	}
	return fmt.Sprintf("Cluster %s: %s, %s, managed by %s.", v.Status.Cluster, quorum, leader, v.Status.Manager)
}

// DownFor returns how long services have been down, or "".
func (v View) DownFor() string {
	var longest time.Duration
	for _, s := range v.Status.Services {
		if since, known := parseTime(s.DownSince); known && s.IsMissed() && s.State != status.StateRunning {
			longest = max(longest, v.Now.Sub(since))
		}
	}
	if longest <= 0 {
		return ""
	}
	if !slices.ContainsFunc(v.Status.Services, func(s status.Service) bool { return s.IsMissed() && s.Condition != status.ConditionPaused }) {
		return "Paused for " + terminal.Duration(longest.Seconds()) + "."
	}
	return "Down for " + terminal.Duration(longest.Seconds()) + "."
}

// Own returns, if no leader responds, a notice that says whose view this is, and how old its knowledge of other
// nodes is.
func (v View) Own() string {
	if v.Status.Seen.FromLeader || v.Status.Cluster == "" || v.isShuttingDown() {
		return ""
	}
	by := v.Status.Seen.By
	text := "No leader responds. This is only what " + by + " knows. States with ? may have changed."
	silent := -1.0
	for _, n := range v.Status.Nodes {
		isPeer := n.Name != by && n.State != "new"
		if isPeer && (silent < 0 || n.Silent < silent) {
			silent = n.Silent
		}
	}
	if silent >= 0 {
		text += fmt.Sprintf(" %s last heard from another node %s ago.", by, terminal.Duration(silent))
	}
	return text
}

// peer is the page of another node.
type peer struct{ Name, URL string }

// Peers returns the pages of the other nodes, the responding nodes first.
func (v View) Peers() []peer {
	var heard, silent []peer
	for _, n := range v.Status.Nodes {
		switch address := v.Pages[core.NodeName(n.Name)]; {
		case n.Name == v.Node || !strings.HasPrefix(address, "https://"):
		case n.Heard:
			heard = append(heard, peer{n.Name, address})
		default:
			silent = append(silent, peer{n.Name, address})
		}
	}
	return append(heard, silent...)
}

// Pacemaker returns the state of Pacemaker, or nothing if keepone manages the cluster.
func (v View) Pacemaker() []field {
	p := pacemaker.StatusOf.Of(v.Status.Extra)
	if p == nil {
		return nil
	}
	var list []field
	add := func(name, text string, bad bool) { list = append(list, field{name, text, bad}) }
	switch {
	case p.Age < 0:
		add("Answer", "none: "+p.Problem, true)
	case p.Problem != "":
		add("Answer", terminal.Duration(p.Age)+" old: "+p.Problem, true)
	}
	if p.Age >= 0 {
		if p.DC == "" {
			add("DC", "none", true)
		} else {
			add("DC", p.DC, false)
		}
	}
	switch {
	case p.CorosyncQuorate == nil:
		add("corosync", "not known", true)
	case *p.CorosyncQuorate:
		add("corosync", "quorate, members "+strings.Join(p.Members, ", "), false)
	default:
		add("corosync", "NOT QUORATE, members "+strings.Join(p.Members, ", "), true)
	}
	for _, n := range p.Nodes {
		if why := n.Condition(); why != "" {
			add(n.Name, why, true)
		}
	}
	for _, r := range p.Resources {
		text := r.Role
		if len(r.Nodes) > 0 {
			text += " on " + strings.Join(r.Nodes, ", ")
		}
		flags := r.Flags()
		if flags != "" {
			text += ", " + flags
		}
		add(r.ID, text, flags != "")
	}
	return list
}
