//go:build lab

package scheduler_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/pacemaker/scheduler"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

const (
	banOthers   = "crm_resource --resource $top --ban --node n2; crm_resource --resource $top --ban --node n3; settle"
	maintenance = "crm_attribute --name maintenance-mode --update true"
)

func (c cluster) forecast(votes corosync.Quorum) whatif.ManagerForecast {
	c.t.Helper()
	f, err := c.open().Forecast(c.t.Context(), votes)
	if err != nil {
		c.t.Fatal(err)
	}
	return f
}

func describe(p whatif.Placement) string {
	if len(p.Nodes) == 0 {
		return p.Text()
	}
	return fmt.Sprint(slices.Sorted(slices.Values(p.Nodes)))
}

// Each remedy is run, and must let the service survive.
func TestLossOfTheHolder(t *testing.T) {
	for name, tt := range map[string]struct{ script, want string }{
		"healthy":              {"true", "[n2 n3]"},
		"one ban":              {"crm_resource --resource $top --ban --node n2; settle", "[n3]"},
		"two bans":             {banOthers, "the constraint cli-ban-"},
		"maintenance mode":     {maintenance, "maintenance-mode is true"},
		"unmanaged":            {"option $top is-managed false", "has is-managed=false"},
		"unmanaged by default": {"pcs resource defaults update is-managed=false", "the resource defaults have is-managed=false"},
		"no fence device":      {"option fence-keepone target-role Stopped; settle", "fence-keepone has target-role=Stopped"},
		"two causes":           {"option fence-keepone target-role Stopped; " + banOthers, ", and "},
	} {
		inEachStyle(t, name, func(t *testing.T, c cluster) {
			c.run(tt.script)
			f := c.forecast(votesOf(nodes...))
			got := f.Losses["n1"].Services["one"]
			if !strings.Contains(describe(got), tt.want) {
				t.Fatalf("got %q, want %q", describe(got), tt.want)
			}
			if other := describe(f.Losses["n3"].Services["one"]); other != "[n1]" {
				t.Errorf("after the loss of n3: got %q, want [n1]", other)
			}
			if got.Remedy == "" {
				return
			}
			c.follow(got.Remedy)
			c.run("settle")
			if after := c.forecast(votesOf(nodes...)).Losses["n1"].Services["one"]; len(after.Nodes) == 0 {
				t.Errorf("after %s: %s", got.Remedy, after.Text())
			}
		})
	}
}

// Without a quorum, no service moves. Whether one keeps running depends on no-quorum-policy, which the setup sets to freeze.
func TestEveryLossCostsTheQuorumIfCorosyncIsStoppedOnANode(t *testing.T) {
	const noQuorum = "with 1 of 3 votes"
	for name, tt := range map[string]struct{ script, withoutN2 string }{
		"freeze": {"true", "[n1]"},
		"stop":   {"crm_attribute --name no-quorum-policy --update stop", noQuorum},
	} {
		inEachStyle(t, name, func(t *testing.T, c cluster) {
			c.run(tt.script)
			c.run(`crm_simulate --in-place --xml-file "$CIB_file" --node-down n3`)
			f := c.forecast(votesOf("n1", "n2"))
			for lost, want := range map[core.NodeName]string{"n1": noQuorum, "n2": tt.withoutN2, "n3": "[n1]"} {
				if got := describe(f.Losses[lost].Services["one"]); !strings.Contains(got, want) {
					t.Errorf("after the loss of %s: got %q, want %q", lost, got, want)
				}
			}
			if got := f.Losses["n2"].NoQuorum; !strings.Contains(got, noQuorum) {
				t.Errorf("the quorum after the loss of n2: got %q, want %q", got, noQuorum)
			}
		})
	}
}

func TestServiceThatPacemakerKeepsDown(t *testing.T) {
	for name, tt := range map[string]struct {
		script, want string
		hasRemedy    bool
	}{
		"banned everywhere": {"crm_resource --resource $movable --ban --node n1; " + banOthers, "the constraint cli-ban-", true},
		"all are stopped":   {"crm_attribute --name stop-all-resources --update true; settle", "stop-all-resources", true},
		"disabled":          {"option $movable target-role Stopped; settle", "it is disabled", false},
	} {
		inEachStyle(t, name, func(t *testing.T, c cluster) {
			c.run(tt.script)
			if got := c.forecast(votesOf(nodes...)).Now["one"]; !strings.Contains(got.Cause, tt.want) || (got.Remedy != "") != tt.hasRemedy {
				t.Errorf("got %+v, want %q and a remedy: %t", got, tt.want, tt.hasRemedy)
			}
		})
	}
}

func TestLossesAreNotPredictedDuringAMove(t *testing.T) {
	inEachStyle(t, "ban", func(t *testing.T, c cluster) {
		c.run("crm_resource --resource $movable --ban --node n1")
		if f := c.forecast(votesOf(nodes...)); !f.IsPending || f.Losses != nil {
			t.Errorf("got %+v, want a pending forecast", f)
		}
	})
}

// Each remedy is run, and must remove the obstacle.
func TestObstaclesOfRequests(t *testing.T) {
	const disable = "option $movable target-role Stopped; settle"
	for name, tt := range map[string]struct {
		kind         core.RequestKind
		node         core.NodeName
		script, want string
	}{
		"move":                          {core.RequestSwitchover, "n3", "true", ""},
		"move to a node that it avoids": {core.RequestSwitchover, "n3", `constrain "<rsc_location id='avoid' rsc='$top' node='n3' score='-INFINITY'/>"`, "the constraint avoid keeps"},
		"move in maintenance mode":      {core.RequestSwitchover, "n3", maintenance, "maintenance-mode is true"},
		"move while unmanaged":          {core.RequestSwitchover, "n3", "option $top is-managed false", "is-managed=false"},
		"drain":                         {core.RequestDrain, "n1", "true", ""},
		"drain with bans":               {core.RequestDrain, "n1", banOthers, "the constraint cli-ban-"},
		"stop":                          {core.RequestStop, "", "true", ""},
		"stop in maintenance mode":      {core.RequestStop, "", maintenance, "maintenance-mode is true"},
		"start":                         {core.RequestStart, "", disable, ""},
		"start with everything down":    {core.RequestStart, "", "crm_attribute --name stop-all-resources --update true; " + disable, "stop-all-resources"},
	} {
		inEachStyle(t, name, func(t *testing.T, c cluster) {
			c.run(tt.script)
			obstacle := func() whatif.Placement {
				found, err := c.open().Obstacle(t.Context(), scheduler.Request{Kind: tt.kind, Service: "one", Resource: c.movable(), Node: tt.node})
				if err != nil {
					t.Fatal(err)
				}
				return found
			}
			got := obstacle()
			if !strings.Contains(got.Cause, tt.want) || (got.Remedy == "") != (tt.want == "") || (got.Cause == "") != (tt.want == "") {
				t.Fatalf("got %+v, want %q", got, tt.want)
			}
			if got.Remedy == "" {
				return
			}
			c.follow(got.Remedy)
			if after := obstacle(); after.Cause != "" {
				t.Errorf("after %s: %s", got.Remedy, after.Text())
			}
		})
	}
}

func TestCheckFindsWhatPreventsARecovery(t *testing.T) {
	setOnMonitor := func(attribute string) string {
		return `cibadmin --modify --xml-text '<op id="container-one-monitor" ` + attribute + `/>'`
	}
	for name, tt := range map[string]struct{ script, want string }{
		"healthy":           {"true", ""},
		"drained":           {"crm_attribute --node n2 --name standby --update on; crm_attribute --node n3 --name standby --update on", ""},
		"disabled monitor":  {setOnMonitor(`enabled="false"`), "would not run all of its monitors"},
		"ignored failure":   {setOnMonitor(`on-fail="ignore"`), "would not recover it"},
		"inherited default": {"pcs resource op defaults update on-fail=block", "would not recover it"},
		"only one node":     {banOthers, "would stay down after the loss of n1"},
		"no fence device":   {"option fence-keepone target-role Stopped", "fence-keepone has target-role=Stopped"},
		"opt-in cluster":    {"crm_attribute --name symmetric-cluster --update false", "would not start: Pacemaker's property symmetric-cluster"},
	} {
		inEachStyle(t, name, func(t *testing.T, c cluster) {
			c.run(tt.script)
			found, err := c.open().Check(t.Context())
			got := strings.Join(found, "\n")
			if err != nil || !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
				t.Errorf("got %q and %v, want %q", got, err, tt.want)
			}
		})
	}
}
