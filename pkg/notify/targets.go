package notify

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// MethodTest sends a test message from the node that receives the request.
const MethodTest = "notify-test" // TestRequest → Tested

// TestRequest asks for a test message.
type TestRequest struct {
	Target string // empty: every target
}

// Tested is the result for each target, in the order of the cluster document.
type Tested struct {
	Node    string // that has sent the messages
	Targets []TestResult
}

// TestResult is the result for one target.
type TestResult struct {
	Name    string
	Failure string `json:",omitempty"` // empty: the target has accepted the message
}

// Targets is the answer of `keepone notify list -o json`.
type Targets struct {
	Schema int `json:"schema"`
	Bad    int `json:"bad"` // number of targets whose newest attempt failed
	// from the cluster document. The last one is "heartbeat_url", if that is set
	Targets []Target `json:"targets"`
}

// Target is one target of notifications, or heartbeat_url.
type Target struct {
	Name     string   `json:"name"`
	Severity string   `json:"severity"`     // empty for "heartbeat_url"
	Services []string `json:"services"`     // empty: all
	Success  string   `json:"lastSuccess"`  // of a message or a call
	Failure  string   `json:"failure"`      // why the newest attempt failed, or empty
	Failing  string   `json:"failingSince"` // since when all attempts failed, or empty
	// events that it will not get, because too many followed while it failed
	Missed int `json:"missed"`
}

// failureGracePeriod is how long a target may fail before the status reports it, because servers restart.
const failureGracePeriod = 5 * time.Minute

// NewTargets returns the targets of notifications.
func NewTargets(snapshot api.Snapshot) Targets {
	state := snapshot.State
	list := Targets{Schema: status.Schema, Targets: []Target{}}
	deliveries := Deliveries(&state)
	for _, spec := range state.Spec.Notify {
		t := newTarget(spec.Name, deliveries[spec.Name])
		t.Severity = string(spec.Severity)
		for _, service := range spec.Services {
			t.Services = append(t.Services, string(service))
		}
		list.Targets = append(list.Targets, t)
	}
	if d, has := deliveries[core.HeartbeatTarget]; has {
		for _, own := range snapshot.Facts.Own {
			if at := OwnCall.Of(own.Extra); at.After(d.Sent) {
				d.Sent = at
			}
		}
		list.Targets = append(list.Targets, newTarget(core.HeartbeatTarget, d))
	}
	for _, t := range list.Targets {
		if t.Failure != "" {
			list.Bad++
		}
	}
	return list
}

func newTarget(name string, d Delivery) Target {
	return Target{Name: name, Services: []string{}, Success: terminal.WallTime(d.Sent), Failure: d.Failure, Failing: terminal.WallTime(d.Failing), Missed: d.Missed}
}

// TargetsText writes Targets as text.
func TargetsText(w io.Writer, list Targets, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	rows := terminal.Table{{"TARGET", "SEVERITY", "SERVICES", "LAST SUCCESS", "STATE"}}
	for _, t := range list.Targets {
		state, services := terminal.Green.Paint("ok"), cmp.Or(strings.Join(t.Services, ", "), "all")
		if t.Name == core.HeartbeatTarget {
			services = "-"
		}
		switch {
		case t.Failure != "":
			state = terminal.Red.Paint("FAILING")
		case t.Success == "":
			state = "no event yet"
		}
		rows = append(rows, []string{
			terminal.Bold.Paint(t.Name), cmp.Or(t.Severity, "-"), services, terminal.LocalTime(t.Success), state,
		})
	}
	if len(list.Targets) == 0 {
		p.Line("The cluster document has no [[notify]]: /usr/share/doc/keepone/how-to/notifications.md has examples.")
	} else {
		p.Table(rows)
		p.Line("")
	}
	for _, t := range list.Targets {
		if t.Failure != "" {
			p.Problem(fmt.Sprintf("%s has failed since %s: %s", t.Name, terminal.LocalTime(t.Failing), t.Failure), "fix the cause, then `keepone notify test`")
		}
		if t.Missed > 0 {
			p.Problem(fmt.Sprintf("%s will not get %d older events: there were too many while it failed", t.Name, t.Missed), "`keepone history` shows the newest ones")
		}
	}
	return p.Print(w)
}

// TestedText writes the result of `keepone notify test`.
func TestedText(w io.Writer, tested Tested, style terminal.Style) (failed bool, err error) {
	p := terminal.Printer{Style: style}
	if len(tested.Targets) == 0 {
		p.Line("The cluster document has no [[notify]]: /usr/share/doc/keepone/how-to/notifications.md has examples.")
	}
	for _, t := range tested.Targets {
		if t.Failure == "" {
			p.Line("%s: %s", t.Name, terminal.Green.Paint("accepted the test message from "+tested.Node))
			continue
		}
		failed = true
		p.Line("%s: %s", t.Name, terminal.Red.Paint("FAILED on "+tested.Node+": "+t.Failure))
	}
	return failed, p.Print(w)
}

// Status is this feature's part of a status.
var Status = status.Feature{
	Problems: targetProblems,
	Metrics: []status.Metric{{
		Name: "notify_failing", Help: "1 if the newest message to a notification target could not be delivered.", Labels: []string{"target"},
		Collect: func(snapshot api.Snapshot, _ status.Status, gauge status.Gauge) {
			for target, delivery := range Deliveries(&snapshot.State) {
				gauge(status.Number(delivery.Failure != ""), target)
			}
		},
	}},
}

// kindTarget is not notified, because that would fail too. The heartbeat reports it.
var kindTarget = status.Declare(status.Kind{
	ID: "notify", Title: "Notifications fail", Rank: status.RankMinor,
	Notified: status.Never, AllowsPlannedWork: true,
	Help: "Run `keepone notify list`, and see [When a target fails](notifications.md#when-a-target-fails)",
})

// targetProblems reports targets that have failed for some minutes.
func targetProblems(snapshot api.Snapshot, _ status.Status, list *status.Problems) {
	deliveries := Deliveries(&snapshot.State)
	for _, t := range NewTargets(snapshot).Targets {
		since := deliveries[t.Name].Failing
		if t.Failure == "" || snapshot.Facts.At.Sub(since) < failureGracePeriod {
			continue
		}
		about := "notifications to " + t.Name + " fail"
		next := fmt.Sprintf("fix the cause, then `keepone notify test %s`", t.Name)
		if t.Name == core.HeartbeatTarget {
			about, next = "calls of heartbeat_url fail", "fix the cause. The next call follows within a minute"
		}
		list.Add(status.Finding{
			Kind: kindTarget, Subject: status.AboutCluster(), Part: t.Name,
			Title: status.Fact("%s since %s", about, terminal.LocalTime(t.Failing)),
			Cause: t.Failure,
			Steps: []string{next},
		})
	}
}
