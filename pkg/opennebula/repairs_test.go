package opennebula

import (
	"io"
	"slices"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

func vmFinding(needs Needs, command string) Finding {
	return Finding{Host: "n1", VM: 7, Name: "db", State: "UNKNOWN", Reason: "why", Needs: needs, Command: command}
}

func done(f Finding) Finding {
	f.Done = true
	return f
}

func failed(f Finding) Finding {
	f.Failure = "refused"
	return f
}

var fenceFinding = Finding{Host: "n1", VM: NoVM, State: "err", Reason: "why", Needs: NeedsCommand, Command: "keepone fence n1"}

func TestEachRepairIsListedOnceUnderWhatItNeeds(t *testing.T) {
	const (
		vm        = "VM db on n1 (UNKNOWN): why."
		toApply   = "To repair with `--apply`, or by hand: "
		container = " OpenNebula's commands, such as `onevm`, are in the front-end's container."
	)
	resume, doubtful := vmFinding(NeedsCommand, "onevm resume 7"), vmFinding(NeedsOperator, "onevm resume 7")
	for name, c := range map[string]struct {
		findings []Finding
		bad      int
		want     string
	}{
		"nothing":           {nil, 0, "Nothing is left to repair in OpenNebula."},
		"a safe command":    {[]Finding{resume}, 1, toApply + "onevm resume 7 " + vm + container},
		"two commands":      {[]Finding{fenceFinding, resume}, 2, toApply + "keepone fence n1 host n1 (err): why. onevm resume 7 " + vm + container},
		"a fence":           {[]Finding{fenceFinding}, 1, toApply + "keepone fence n1 host n1 (err): why."},
		"it was run":        {[]Finding{done(resume)}, 0, "Done: onevm resume 7 " + vm},
		"it failed":         {[]Finding{failed(resume)}, 1, "Failed: onevm resume 7 " + vm + " It failed: refused." + container},
		"a doubtful one":    {[]Finding{doubtful}, 1, "To check by hand first: onevm resume 7 " + vm + container},
		"that one failed":   {[]Finding{failed(doubtful)}, 1, "Failed: onevm resume 7 " + vm + " It failed: refused." + container},
		"it is in progress": {[]Finding{vmFinding(NeedsWait, "")}, 0, "OpenNebula or keepone is still working on it: " + vm},
	} {
		repairs := NewRepairs("one", Reconciled{Findings: c.findings})
		got := written(t, func(w io.Writer) error { return RepairsText(w, repairs, terminal.Style{}) })
		if got != c.want || repairs.Bad != c.bad {
			t.Errorf("%s: %d bad, %q\nwant %d bad, %q", name, repairs.Bad, got, c.bad, c.want)
		}
	}
}

// The operator confirms these commands, and has to be warned if one of them powers a host off.
func TestOnlySafeCommandsThatAreLeftAreOffered(t *testing.T) {
	resume := vmFinding(NeedsCommand, "onevm resume 7")
	for name, c := range map[string]struct {
		findings []Finding
		want     []string
		fences   bool
	}{
		"a start":              {[]Finding{resume}, []string{"onevm resume 7"}, false},
		"a fence and a start":  {[]Finding{fenceFinding, resume}, []string{"keepone fence n1", "onevm resume 7"}, true},
		"a fence that is over": {[]Finding{done(fenceFinding)}, nil, false},
		"a doubtful start":     {[]Finding{vmFinding(NeedsOperator, "onevm resume 7")}, nil, false},
	} {
		commands, fences := NewRepairs("one", Reconciled{Findings: c.findings}).Commands()
		if !slices.Equal(commands, c.want) || fences != c.fences {
			t.Errorf("%s: %q, fences: %t", name, commands, fences)
		}
	}
}
