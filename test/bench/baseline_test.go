package bench

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/test/harness"
)

func TestCompare(t *testing.T) {
	m := measured{Unit: "s", Median: 2}
	m.compare("", baseline{Samples: []harness.Sample{{Value: 12}, {Value: 10}, {Value: 11}}})
	if *m.BaselineMedian != 11 || *m.Ratio != 5.5 || m.BaselineRuns != 3 {
		t.Errorf("got %v, %v, %d runs", *m.BaselineMedian, *m.Ratio, m.BaselineRuns)
	}
	if line := m.stockWords(); line != "  baseline 11.00 s, ratio 5.5" {
		t.Errorf("got %q", line)
	}
}

func TestCompareNever(t *testing.T) {
	m := measured{Unit: "s", Median: 2}
	m.compare("", baseline{Samples: []harness.Sample{{Value: 12}}, Never: true})
	if m.BaselineMedian != nil || m.Ratio != nil || m.BaselineRuns != 2 || !strings.HasPrefix(m.Baseline, "never within 2m0s") {
		t.Errorf("got %+v", m)
	}
	if line := m.stockWords(); line != "  baseline never within 2m0s" {
		t.Errorf("got %q", line)
	}
}

func TestCompareWithNothing(t *testing.T) {
	m := measured{Unit: "s"} // a gap of 0 has no ratio
	m.compare("", baseline{Samples: []harness.Sample{{Value: 3}}})
	if m.Ratio != nil || *m.BaselineMedian != 3 {
		t.Errorf("got %+v", m)
	}
	if line := (measured{}).stockWords(); line != "" {
		t.Errorf("no baseline: got %q", line)
	}
}

func TestBirths(t *testing.T) {
	const trace = `301   execve("/usr/lib/ocf/resource.d/keepone/rbd", ["rbd", "monitor"], 0x7ffd0 /* 12 vars */) = 0
301   clone(child_stack=0xc000, flags=CLONE_VM|CLONE_FS|CLONE_FILES|CLONE_SIGHAND|CLONE_THREAD|CLONE_SYSVSEM) = 302
301   clone(child_stack=NULL, flags=CLONE_CHILD_CLEARTID|CLONE_CHILD_SETTID|SIGCHLD <unfinished ...>
303   execve("/usr/local/bin/grep", ["grep"], 0x55 /* 12 vars */) = -1 ENOENT (No such file or directory)
303   execve("/usr/bin/grep", ["grep"], 0x55 /* 12 vars */ <unfinished ...>
301   <... clone resumed>, child_tidptr=0x7f) = 303
303   <... execve resumed>)             = 0
301   vfork()                           = 304
301   +++ exited with 0 +++
`
	if forks, execs := births(trace); forks != 2 || execs != 2 {
		t.Errorf("got %d forks, %d execs", forks, execs)
	}
}

func TestJudge(t *testing.T) {
	b := benchCase{
		name: "x", unit: "s", mark: mark{Median: 4, Max: 8}, ratioMark: 3,
		views: []view{{name: "part", phase: "after", ratioMark: 2}, {name: "other", stockOf: "missing", ratioMark: 2}},
	}
	measured := baseline{Samples: []harness.Sample{{Value: 5, Phases: map[string]float64{"after": 4}}}, Words: "stock"}
	ours := []harness.Sample{{Value: 2, Phases: map[string]float64{"after": 1}}}
	for _, c := range []struct {
		name    string
		line    int
		ours    []harness.Sample
		stock   baseline
		leftOut bool
		met     bool
		note    string
	}{
		{name: "2.5 is below 3", stock: measured},
		{name: "4 is not below 2", line: 1, stock: measured, met: true},
		{name: "never is 60 times as much", stock: baseline{Never: true}, met: true},
		{name: "left out on purpose", leftOut: true, met: true, note: "left out"},
		{name: "baseline failed", note: "not measured"},
		{name: "another's baseline is not there", line: 2, stock: measured, note: "CASE=missing"},
		{name: "0 beside 5", ours: []harness.Sample{{}}, stock: measured, met: true, note: "no ratio"},
		{name: "own mark missed", ours: []harness.Sample{{Value: 5}}, leftOut: true, note: "left out"},
		{name: "own worst missed", ours: []harness.Sample{{Value: 1}, {Value: 1}, {Value: 9}}, leftOut: true, note: "left out"},
	} {
		if c.ours == nil {
			c.ours = ours
		}
		var f benchFile
		m := b.sum(b.lines()[c.line], c.ours)
		f.against(&m, b.lines()[c.line], c.stock)
		m.judge(c.leftOut)
		if m.Met != c.met || !strings.Contains(m.Note, c.note) {
			t.Errorf("%s: met %v, note %q", c.name, m.Met, m.Note)
		}
	}
}

func TestMarks(t *testing.T) {
	for name, c := range map[string]struct {
		mark mark
		ours harness.Sample
		met  bool
	}{
		"no mark":             {ours: harness.Sample{Value: 9}, met: true},
		"a mark of 0, kept":   {mark: mark{zero: true}, met: true},
		"a mark of 0, missed": {mark: mark{zero: true}, ours: harness.Sample{Value: 0.1}},
	} {
		b := benchCase{name: "x", mark: c.mark}
		m := b.sum(b.lines()[0], []harness.Sample{c.ours})
		if m.judge(true); m.Met != c.met {
			t.Errorf("%s: met %v, mark %+v", name, m.Met, m.Mark)
		}
	}
}

func TestChosen(t *testing.T) {
	for name, want := range map[string]string{
		"powercut-3": "powercut-3", "idle-cpu": "idle-cpu-daemon idle-cpu-guard", "idle-*-guard": "idle-cpu-guard idle-rss-guard",
		"pcmk-after-membership": "pcmk-powercut", "pcmk-powercut": "pcmk-powercut", "powercut-9": "", "power": "",
	} {
		list, err := chosen(name)
		var names []string
		for _, b := range list {
			names = append(names, b.name)
		}
		if got := strings.Join(names, " "); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
	withStandIn := 0 // the others need FRONTEND
	for _, b := range benches {
		if !b.isReal {
			withStandIn++
		}
	}
	if all, err := chosen(""); err != nil || len(all) != withStandIn {
		t.Errorf("got %d of %d, %v", len(all), withStandIn, err)
	}
}
