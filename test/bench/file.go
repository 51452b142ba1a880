package bench

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
)

// mark is an upper limit for a measurement.
type mark struct {
	Median float64 `json:"median"`
	Max    float64 `json:"max"`
	zero   bool    // a limit of 0 is intended; otherwise 0 means no limit
}

func (k mark) set() bool { return k != mark{} }

// measured is one case in build/bench.json.
type measured struct {
	Name           string             `json:"name"`
	Unit           string             `json:"unit"`
	Commit         string             `json:"commit"`         // measured at this commit
	Ceph           string             `json:"ceph,omitempty"` // settings of the monitors, if they differ from the file's
	Runs           int                `json:"runs"`
	Min            float64            `json:"min"`
	Median         float64            `json:"median"`
	Max            float64            `json:"max"`
	Phases         map[string]float64 `json:"phases,omitempty"`   // medians
	Baseline       string             `json:"baseline,omitempty"` // description of the baseline, and whether it never ended
	BaselineRuns   int                `json:"baseline_runs"`
	BaselineMedian *float64           `json:"baseline_median"`
	Ratio          *float64           `json:"ratio"`
	Mark           mark               `json:"mark"`
	RatioMark      float64            `json:"ratio_mark"`
	Met            bool               `json:"met"`
	Note           string             `json:"note,omitempty"`
}

// benchFile is build/bench.json.
type benchFile struct {
	Schema int        `json:"schema"`
	Commit string     `json:"commit"`
	Cores  int        `json:"cores"`
	Ceph   string     `json:"ceph"`
	Cases  []measured `json:"cases"`
}

func readBench(path string, fresh benchFile) benchFile {
	old := fresh
	if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &old) == nil {
		old.Commit, old.Cores = fresh.Commit, fresh.Cores
		return old
	}
	return fresh
}

func (f *benchFile) put(m measured) {
	for i := range f.Cases {
		if f.Cases[i].Name == m.Name {
			f.Cases[i] = m
			return
		}
	}
	f.Cases = append(f.Cases, m)
}

func (f *benchFile) write(path string) error {
	text, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return fmt.Errorf("encode figures: %w", err)
	}
	if err := os.WriteFile(path, append(text, '\n'), 0o644); err != nil {
		return fmt.Errorf("write figures: %w", err)
	}
	return nil
}

// sum makes one line from the samples.
func (b benchCase) sum(line view, samples []harness.Sample) measured {
	m := measured{Name: line.name, Unit: cmp.Or(line.unit, b.unit), Runs: len(samples), RatioMark: line.ratioMark}
	values := of(samples, line.phase)
	m.Min, m.Median, m.Max = slices.Min(values), harness.Median(values), slices.Max(values)
	if line.name != b.name {
		m.Mark = line.mark
		return m
	}
	m.Mark, m.Note = b.mark, b.note
	m.Phases = map[string]float64{}
	for name := range samples[0].Phases {
		m.Phases[name] = harness.Median(of(samples, name))
	}
	return m
}

// of returns the figures of the samples, or of one of their phases.
func of(samples []harness.Sample, phase string) []float64 {
	var values []float64
	for _, s := range samples {
		if v, ok := s.Phases[phase]; phase != "" && ok {
			values = append(values, v)
		} else if phase == "" {
			values = append(values, s.Value)
		}
	}
	return values
}

// against compares a line with its baseline: the case's own, or another case's from the file.
func (f *benchFile) against(m *measured, line view, stock baseline) {
	if line.peerOf != "" {
		f.againstPeer(m, line.peerOf)
		return
	}
	if line.stockOf == "" {
		m.compare(line.phase, stock)
		return
	}
	i := slices.IndexFunc(f.Cases, func(other measured) bool { return other.Name == line.stockOf })
	if i < 0 {
		m.remark("what the stock stack did is measured by CASE=" + line.stockOf)
		return
	}
	m.Baseline, m.BaselineRuns = f.Cases[i].Baseline, f.Cases[i].BaselineRuns
	m.beside(f.Cases[i].BaselineMedian)
}

// againstPeer makes the figure of another case the baseline of a line.
func (f *benchFile) againstPeer(m *measured, name string) {
	i := slices.IndexFunc(f.Cases, func(other measured) bool { return other.Name == name })
	if i < 0 {
		m.remark("what OpenNebula's own HA does is measured by CASE=" + name)
		return
	}
	peer := f.Cases[i]
	m.Baseline, m.BaselineRuns = name, peer.Runs
	m.beside(&peer.Median)
}

// compare fills in the fields of a baseline. phase is the line's phase.
func (m *measured) compare(phase string, stock baseline) {
	values := of(stock.Samples, phase)
	switch {
	case stock.Never:
		m.Baseline, m.BaselineRuns = errNever.Error()+"; "+stock.Words, len(stock.Samples)+1
	case len(values) > 0:
		m.Baseline, m.BaselineRuns = stock.Words, len(values)
		value := harness.Median(values)
		m.beside(&value)
	}
}

// beside fills in the baseline's figure and the ratio.
func (m *measured) beside(value *float64) {
	m.BaselineMedian = value
	switch {
	case value == nil:
	case m.Median > 0:
		ratio := *value / m.Median
		m.Ratio = &ratio
	default:
		m.remark("nothing can be divided by 0: there is no ratio")
	}
}

func (m *measured) remark(words string) {
	m.Note = strings.TrimPrefix(m.Note+"; "+words, "; ")
}

// judge compares the line with its limits. leftOut says that no baseline was requested.
func (m *measured) judge(leftOut bool) {
	m.Met = !m.Mark.set() || (m.Median <= m.Mark.Median && m.Max <= m.Mark.Max)
	if m.RatioMark == 0 {
		return
	}
	ratio := m.Ratio
	if ratio == nil && m.never() && m.Median > 0 {
		least := stockBound.Seconds() / m.Median
		ratio = &least
	}
	switch {
	case ratio != nil:
		m.Met = m.Met && *ratio >= m.RatioMark
	case m.BaselineMedian != nil && *m.BaselineMedian > 0: // compared with 0, any ratio passes
	case leftOut:
		m.remark("the stock stack was left out: the ratio is not judged")
	default:
		m.Met = false
		m.remark("the stock stack was not measured: the ratio is not shown to be kept")
	}
}

// never reports whether the stock stack did not finish within stockBound.
func (m *measured) never() bool { return strings.HasPrefix(m.Baseline, errNever.Error()) }

// String returns the line for people.
func (m measured) String() string {
	line := fmt.Sprintf("%-26s median %7.2f %s  min %.2f  max %.2f  runs %d", m.Name, m.Median, m.Unit, m.Min, m.Max, m.Runs)
	switch {
	case !m.Mark.set():
	case m.Median <= m.Mark.Median && m.Max <= m.Mark.Max:
		line += fmt.Sprintf("  mark %.1f met", m.Mark.Median)
	default:
		line += fmt.Sprintf("  MARK %.1f (at most %.1f) MISSED", m.Mark.Median, m.Mark.Max)
	}
	for _, phase := range []string{"detect", "fence", "decide", "stop", "storage", "start", "probe"} {
		if v, ok := m.Phases[phase]; ok {
			line += fmt.Sprintf("  %s %.2f", phase, v)
		}
	}
	return line + m.stockWords()
}

// stockWords returns the baseline's part of the line for people.
func (m measured) stockWords() string {
	var words string
	switch {
	case m.BaselineMedian != nil:
		words = fmt.Sprintf("  baseline %.2f %s", *m.BaselineMedian, m.Unit)
	case m.never():
		words = "  baseline " + errNever.Error()
	}
	if m.Ratio != nil {
		words += fmt.Sprintf(", ratio %.1f", *m.Ratio)
	}
	switch {
	case m.RatioMark == 0:
	case m.Ratio != nil && *m.Ratio < m.RatioMark:
		words += fmt.Sprintf(", RATIO MARK %.1f MISSED", m.RatioMark)
	case m.Ratio != nil:
		words += fmt.Sprintf(", ratio mark %.1f met", m.RatioMark)
	}
	if m.Note != "" {
		words += "  (" + m.Note + ")"
	}
	return words
}
