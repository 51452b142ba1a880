package report

import (
	"bytes"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// TestDoctorText: equal findings of several nodes are one line, and problems come first.
func TestDoctorText(t *testing.T) {
	d := api.Doctor{Checks: []api.Check{
		{What: "quorum", OK: true, Text: "a leads"},
		{Node: "a", What: "link 1", OK: true, Text: "heard"},
		{Node: "b", What: "BMC", Text: "wrong password: keepone secret set b"},
		{Node: "b", What: "link 1", OK: true, Text: "heard"},
		{Node: "a", What: "guard", OK: true, Text: "its heartbeats arrive here"},
	}}
	const lines = "ok   quorum: a leads (cluster)\nok   link 1: heard (all nodes)\nok   guard: its heartbeats arrive here (a)\n"
	for want, checks := range map[string][]api.Check{
		"1 of 5 checks failed.\n\nBAD  b: BMC: wrong password: keepone secret set b\n\n" + lines: d.Checks,
		"Everything that a failover needs works.\n\nok   quorum: a leads (cluster)\n":            d.Checks[:1],
	} {
		var b bytes.Buffer
		if err := DoctorText(&b, NewDoctorReport(api.Doctor{Checks: checks}), terminal.Style{}); err != nil || b.String() != want {
			t.Errorf("%v\n%s\nwant\n%s", err, b.String(), want)
		}
	}
}

// TestDoctorShowsNotesFirst: the end of a long list is cut off.
func TestDoctorShowsNotesFirst(t *testing.T) {
	d := api.Doctor{Checks: []api.Check{{What: "quorum", OK: true, Text: "a leads"}, {What: "UPS", OK: true, Note: true, Text: "it lacks a command"}}}
	const want = "Everything that a failover needs works.\n\nnote cluster: UPS: it lacks a command\n\nok   quorum: a leads (cluster)\n"
	var b bytes.Buffer
	if err := DoctorText(&b, NewDoctorReport(d), terminal.Style{}); err != nil || b.String() != want {
		t.Errorf("%v\n%s\nwant\n%s", err, b.String(), want)
	}
}
