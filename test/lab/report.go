package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Result is one case's line in build/test.json.
type Result struct {
	Name    string  `json:"name"`
	OK      bool    `json:"ok"`
	Seconds float64 `json:"seconds"`
	CPU     float64 `json:"cpu,omitempty"` // seconds of processor time
	Skipped string  `json:"skipped"`
	Broken  bool    `json:"broken,omitempty"` // the error has ErrBroken
	Summary string  `json:"summary,omitempty"`

	Err  error  `json:"-"`
	Logs string `json:"-"` // the folder in which they are kept; "" if they are not
}

func seconds(d time.Duration) float64 { return float64(d.Milliseconds()) / 1000 }

// Report is build/test.json. docs/dev/testing.md describes it.
type Report struct {
	Schema int                `json:"schema"`
	Parts  map[string]float64 `json:"parts"` // seconds
	Cases  []Result           `json:"cases"`
}

// Add records the results of a part of the tests, and how long it took. It replaces older results
// of the same cases.
func (r *Report) Add(part string, results []Result, took time.Duration) {
	if r.Parts == nil {
		r.Parts = map[string]float64{}
	}
	r.Parts[part] = seconds(took)
	for _, result := range results {
		r.add(result)
	}
}

func (r *Report) add(result Result) {
	for i, old := range r.Cases {
		if old.Name == result.Name {
			r.Cases[i] = result
			return
		}
	}
	r.Cases = append(r.Cases, result)
}

// Count returns how many cases passed, failed and were skipped.
func (r *Report) Count() (passed, failed, skipped int) {
	for _, c := range r.Cases {
		switch {
		case c.Skipped != "":
			skipped++
		case c.OK:
			passed++
		default:
			failed++
		}
	}
	return passed, failed, skipped
}

// Slowest returns the n cases that took longest, the slowest first.
func (r *Report) Slowest(n int) []Result {
	ran := slices.DeleteFunc(slices.Clone(r.Cases), func(c Result) bool { return c.Skipped != "" })
	slices.SortStableFunc(ran, func(a, b Result) int { return cmp.Compare(b.Seconds, a.Seconds) })
	return ran[:min(n, len(ran))]
}

// UpdateReport changes the report in a file. It begins a new one if there is none.
func UpdateReport(path string, change func(*Report) error) error {
	r := &Report{Schema: 1}
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, r)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("read report %s: %w", path, err)
	}
	if r.Parts == nil {
		r.Parts = map[string]float64{}
	}
	if err := change(r); err != nil {
		return err
	}
	if text, err = json.MarshalIndent(r, "", "  "); err != nil {
		return fmt.Errorf("encode report: %w", err)
	}
	if err := writeFile(path, string(text)+"\n", 0o644); err != nil {
		return fmt.Errorf("write report: %w", err)
	}
	return nil
}

func init() {
	Handle(Command{Name: "shares", Help: "shares -json FILE 'NAME SECONDS s'…: record how long each part of the tests took, and print the slowest cases", OnHost: recordShares, NoLab: true})
}

// recordShares writes the seconds of each part into build/test.json, and prints its slowest cases.
func recordShares(_ context.Context, host *Host, args []string) error {
	flags := flag.NewFlagSet("shares", flag.ContinueOnError)
	flags.SetOutput(host.Stdio.Err)
	path := flags.String("json", "", "the report")
	if err := flags.Parse(args); err != nil {
		return fmt.Errorf("%w: %w", ErrUsage, err)
	}
	return UpdateReport(*path, func(r *Report) error {
		for _, share := range flags.Args() {
			fields := strings.Fields(share)
			if len(fields) != 3 {
				return fmt.Errorf("%w: share %q", ErrUsage, share)
			}
			took, err := strconv.ParseFloat(fields[1], 64)
			if err != nil {
				return fmt.Errorf("%w: share %q", ErrUsage, share)
			}
			r.Parts[fields[0]] = took
		}
		for _, c := range r.Slowest(10) {
			fmt.Fprintf(host.Stdio.Out, "slow: %s %.0f s\n", c.Name, c.Seconds)
		}
		return nil
	})
}
