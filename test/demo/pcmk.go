package demo

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// withPacemaker is the troupe whose service Pacemaker starts.
type withPacemaker struct{ *pcmk.Managed }

// shortPatience keeps the demo short. Pacemaker starts nothing while keepone waits for a holder that hangs.
func shortPatience(c *harness.Cluster) {
	c.Document += "[service.opennebula]\nguests_after = \"5s\"\n"
}

func (m withPacemaker) keepones() *harness.Cluster { return m.Cluster }

func (m withPacemaker) rejoin(ctx context.Context, _ *lab.Node) error { return m.Recover(ctx) }

// wake returns what happened to a node that Pacemaker fenced. It can't continue, because its power
// was cut.
func (m withPacemaker) wake(ctx context.Context, t harness.Takeover, late harness.LateWriter) (string, error) {
	n := t.From
	_, _ = late.Wait(time.Second)
	if err := n.Continue(ctx); err != nil {
		return "", err
	}
	if n.PID(ctx, lab.Corosync) != 0 {
		return "", fmt.Errorf("%s continues although Pacemaker counts it as fenced", n.Name)
	}
	return n.Name + " could not continue: it was powered off and on again, and is a candidate again", m.Recover(ctx)
}

// ordered has the steps of a failover in the logs of corosync and Pacemaker, with a plain
// description.
var ordered = []struct {
	logged *regexp.Regexp
	say    string
}{
	{regexp.MustCompile(`A new membership .*Members left: `), "corosync forms a membership without it"},
	{regexp.MustCompile(`Requesting fencing \(\w+\) of node (\S+)`), "Pacemaker calls fence_keepone for $1"},
	{regexp.MustCompile(`Peer (\S+) was terminated .* by (\S+) on behalf of .*: OK`), "Pacemaker hears from $2 that $1 is fenced"},
	{regexp.MustCompile(`Initiating promote operation (\S+)_promote_0 (?:locally )?on (\S+)`), "Pacemaker promotes $1 on $2"},
	{regexp.MustCompile(`Initiating start operation (\S+)_start_0 (?:locally )?on (\S+)`), "Pacemaker starts $1 on $2"},
}

// steps returns those that the surviving nodes logged between the loss and the answer, each once.
func (m withPacemaker) steps(t harness.Takeover) []string {
	var lines []lab.StackLine
	for _, n := range m.Nodes() {
		if n == t.From {
			continue
		}
		of, err := n.StackLog(t.Began)
		if err != nil {
			m.Logf("%v", err) // the demo continues without them
		}
		lines = append(lines, of...)
	}
	slices.SortStableFunc(lines, func(a, b lab.StackLine) int { return a.At.Compare(b.At) })
	var all []string
	told := map[string]bool{"": true}
	for _, line := range lines {
		words := inOurWords(line.Text)
		if told[words] || line.At.After(t.Answered) {
			continue
		}
		told[words] = true
		all = append(all, fmt.Sprintf("+%.2f s  %s", line.At.Sub(t.Began).Seconds(), words))
	}
	return all
}

// inOurWords returns the description of a log line, empty if the demo does not show it.
func inOurWords(text string) string {
	for _, o := range ordered {
		if found := o.logged.FindStringSubmatchIndex(text); found != nil {
			return string(o.logged.ExpandString(nil, o.say, text, found))
		}
	}
	return ""
}
