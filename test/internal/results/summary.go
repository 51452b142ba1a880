package results

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

const (
	slowestShown = 10
	namesShown   = 3   // of the tests that were skipped for one reason
	errorShown   = 400 // characters. The report has the whole error
)

// Counts are the numbers of Go tests and lab cases.
type Counts struct{ Passed, Failed, Skipped int }

func (c Counts) String() string {
	return fmt.Sprintf("%d passed, %d failed, %d skipped", c.Passed, c.Failed, c.Skipped)
}

// Count returns the counts. Each failed part counts at least once, even if it has recorded no result.
func (r *Report) Count() Counts {
	var n Counts
	for _, c := range r.Cases {
		switch {
		case c.Skipped != "":
			n.Skipped++
		case c.OK:
			n.Passed++
		default:
			n.Failed++
		}
	}
	for _, p := range r.Packages {
		n.Passed += p.Passed
		n.Failed += len(p.Failed)
		n.Skipped += len(p.Skipped)
	}
	n.Failed = max(n.Failed, len(r.FailedParts))
	return n
}

// FailSkippedCases turns each skipped lab case into a failure. CI must be able to run all of its cases.
func (r *Report) FailSkippedCases() {
	for i, c := range r.Cases {
		if c.Skipped != "" {
			r.Cases[i].Error = "CI must not skip it: " + c.Skipped
			r.Cases[i].Skipped = ""
		}
	}
}

// PrintSlowest prints the packages and cases that took longest.
func (r *Report) PrintSlowest(out io.Writer) {
	took := map[string]float64{}
	for _, c := range r.Cases {
		took[c.Name] = c.Seconds
	}
	for _, p := range r.Packages {
		took["./"+p.Name] += p.Seconds
	}
	for i, name := range longestFirst(took) {
		if i < slowestShown && took[name] >= 1 {
			fmt.Fprintf(out, "slow: %s %.0f s\n", name, took[name])
		}
	}
}

// PrintHours prints where the time of the lab goes. shares contains Case.Share for each case. Cases are grouped by the
// folder of their names, and a case of ten minutes or more is listed by itself.
func PrintHours(out io.Writer, shares map[string]float64) {
	const long = 600
	took, cases := map[string]float64{}, map[string]int{}
	sum := 0.0
	for name, seconds := range shares {
		group := name
		if seconds < long {
			group = name[:strings.LastIndex(name, "/")+1] + "*"
		}
		took[group] += seconds
		cases[group]++
		sum += seconds
	}
	for _, group := range longestFirst(took) {
		fmt.Fprintf(out, "hours: %5.2f %s cases=%d\n", took[group]/3600, group, cases[group])
	}
	fmt.Fprintf(out, "hours: %5.2f all cases=%d\n", sum/3600, len(shares))
}

func longestFirst(took map[string]float64) []string {
	return slices.SortedFunc(maps.Keys(took), func(a, b string) int {
		return cmp.Or(cmp.Compare(took[b], took[a]), strings.Compare(a, b))
	})
}

// PrintFindings prints everything that has not simply passed.
func (r *Report) PrintFindings(out io.Writer) {
	r.printSkips(out)
	for _, c := range r.Cases {
		if c.OK && c.FirstError != "" {
			fmt.Fprintf(out, "repeated: %s passed only when it ran alone. Its first error: %s\n", c.Name, withLogs(c.FirstError, c.Logs))
		}
	}
	for _, p := range r.Packages {
		for _, test := range p.Failed {
			fmt.Fprintf(out, "failed: ./%s %s\n", p.Name, test)
		}
	}
	for _, c := range r.Cases {
		if !c.OK && c.Skipped == "" {
			fmt.Fprintf(out, "failed: %s: %s\n", c.Name, withLogs(c.Error, c.Logs))
		}
	}
	if len(r.FailedParts) > 0 {
		fmt.Fprintln(out, "failed parts:", strings.Join(r.FailedParts, " "))
	}
}

func (r *Report) printSkips(out io.Writer) {
	byReason := map[string][]string{}
	add := func(name, reason string) {
		reason = oneLine(reason)
		byReason[reason] = append(byReason[reason], name)
	}
	for _, c := range r.Cases {
		if c.Skipped != "" {
			add(c.Name, c.Skipped)
		}
	}
	for _, p := range r.Packages {
		for _, test := range slices.Sorted(maps.Keys(p.Skipped)) {
			add(test, p.Skipped[test])
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		names := byReason[reason]
		list := strings.Join(names[:min(len(names), namesShown)], ", ")
		if len(names) > namesShown {
			list += fmt.Sprintf(" and %d more", len(names)-namesShown)
		}
		fmt.Fprintf(out, "skipped: %s: %s\n", list, reason)
	}
}

func withLogs(text, logs string) string {
	if logs == "" {
		return oneLine(text)
	}
	return oneLine(text) + " (logs: " + logs + ")"
}

func oneLine(text string) string {
	line := []rune(strings.Join(strings.Fields(text), " "))
	if len(line) > errorShown {
		return string(line[:errorShown]) + "…"
	}
	return string(line)
}
