package report

import (
	"fmt"
	"io"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/status"
)

// LocalStatus is the output of `keepone status -o json` if keeponed does not respond. It contains what one node
// knows without the daemon.
type LocalStatus struct {
	Schema      int            `json:"schema"`
	Quorum      bool           `json:"quorum"` // always false
	Node        string         `json:"node"`
	Daemon      string         `json:"daemon"`             // why keeponed does not respond
	Guard       string         `json:"guard"`              // "answers", or why the guard does not respond
	Leader      string         `json:"leader"`             // the leader that acknowledged the newest heartbeat
	AckAge      float64        `json:"ackAgeSeconds"`      // age of that heartbeat. Negative if there is none
	Maintenance float64        `json:"maintenanceSeconds"` // time until maintenance mode expires
	Watchdog    string         `json:"watchdog"`           // "armed", why not, or empty if none is configured
	Problem     string         `json:"problem"`
	Services    []LocalService `json:"services"`

	NoCluster bool `json:"-"` // the node has not joined a cluster
	// DaemonUnreachable means that no connection to keeponed was possible. The text then omits
	// Daemon, which would only repeat the headline.
	DaemonUnreachable bool `json:"-"`
}

// LocalService is what a node knows about a service that was started on it.
type LocalService struct {
	Name   string `json:"name"`
	Epoch  uint64 `json:"epoch"`
	State  string `json:"state"` // according to the kernel
	Reason string `json:"reason"`
	Since  string `json:"since"` // when its record was last changed
	// according to the guard: "running", "paused", "contained", "stuck" or empty
	Guard string  `json:"guard"`
	Lease float64 `json:"leaseSeconds"` // time until the lease expires. Negative once it has expired
}

// LocalStatusText writes a LocalStatus as text.
func LocalStatusText(w io.Writer, l LocalStatus, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	if l.NoCluster {
		p.Wrap("", "", terminal.Yellow.Paint("This node is not in a cluster yet.")+" Create one or join one:", 0)
		p.Wrap("  → ", "    ", "Create: `keepone init`", 4)
		p.Wrap("  → ", "    ", "Join: run `keepone node add` on a member, and on this node the command that it prints.", 4)
		return p.Print(w)
	}
	const headline = "keeponed does not respond on this node"
	reason := ""
	if !l.DaemonUnreachable {
		reason = "Reason: " + l.Daemon
	}
	p.Problem(status.Sentences(headline, reason, "The state of the cluster is therefore unknown here. Below is what "+terminal.Dash(l.Node)+" knows without it"),
		"start it: "+status.StartUnits+". If it stops again: `journalctl -u keeponed`. For the state of the cluster, run `keepone status` on another node")
	p.Line("")
	switch {
	case l.Guard != "answers":
		p.Problem("keepone-guard does not respond either, so this node sends no heartbeats. Reason: "+l.Guard, "`systemctl status keepone-guard`")
	case l.AckAge < 0:
		p.Line("keepone-guard runs. No leader has acknowledged its heartbeats yet.")
	default:
		p.Line("keepone-guard runs. %s acknowledged its newest heartbeat %s ago.", terminal.Dash(l.Leader), terminal.Duration(l.AckAge))
	}
	if l.Maintenance > 0 {
		p.Line("Maintenance mode lasts another %s. Services continue without a lease.", terminal.Duration(l.Maintenance))
	}
	if l.Watchdog != "" && l.Watchdog != "armed" {
		p.Problem("The watchdog is not armed: "+l.Watchdog, "")
	}
	if l.Problem != "" {
		p.Problem(l.Problem, "")
	}
	if len(l.Services) == 0 {
		p.Line("\nNo service was started on this node since it booted.")
	} else {
		t := terminal.Table{{"SERVICE", "STATE", "FOR", "EPOCH", "LEASE", ""}}
		for _, s := range l.Services {
			t = append(t, []string{terminal.Bold.Paint(s.Name), s.State, style.Ago(s.Since), fmt.Sprint(s.Epoch), leaseText(s), s.Reason})
		}
		p.Table(t)
	}
	return p.Print(w)
}

func leaseText(s LocalService) string {
	switch {
	case s.Guard == "":
		return "-"
	case s.Lease <= 0:
		return "expired " + terminal.Duration(-s.Lease) + " ago"
	}
	return terminal.Duration(s.Lease)
}
