package labtest

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// names prints stages apart by |, rows by spaces, and the cases of a row by +.
func names(list []lab.Case) string {
	var all []string
	for _, s := range stages(list) {
		var rows []string
		for _, row := range s.rows {
			var names []string
			for _, c := range row {
				names = append(names, c.Name)
			}
			rows = append(rows, strings.Join(names, "+"))
		}
		all = append(all, strings.Join(rows, " "))
	}
	return strings.Join(all, " | ")
}

func TestPlan(t *testing.T) {
	onHost := func(context.Context, *lab.Host) error { return nil }
	row, machines := &lab.Group{}, &lab.Group{}
	list := []lab.Case{
		{Name: "a/1"},
		{Name: "a/2", Group: row},
		{Name: "a/3"},
		{Name: "b/1", Group: row},
		{Name: "clean", OnHost: onHost},
		{Name: "storm", OnHost: onHost, Parallel: true},
		{Name: "vm/1", Machines: true, Group: machines},
		{Name: "vm/2", Machines: true, Group: machines},
	}
	s := Selection{Short: []string{"vm/1", "a/1"}}
	all := ordered(list)
	for _, test := range []struct {
		list []lab.Case
		want string
	}{
		{all, "clean | a/2+b/1 a/1 storm a/3 | vm/1+vm/2"},
		{slices.Concat(all[2:], all[:2]), "b/1 a/1 storm a/3 | vm/1+vm/2 | clean | a/2"},
		{s.short(list), "a/1 | vm/1"},
	} {
		if got := names(test.list); got != test.want {
			t.Errorf("got %s, want %s", got, test.want)
		}
	}
}

func TestSingleMachinesRunSideBySide(t *testing.T) {
	one := &lab.Group{}
	list := ordered([]lab.Case{
		{Name: "vm/three", Machines: true, Nodes: 3},
		{Name: "vm/own", Machines: true, Nodes: 1},
		{Name: "vm/a", Machines: true, Nodes: 1, Group: one},
		{Name: "vm/b", Machines: true, Nodes: 1, Group: one},
	})
	if got, want := names(list), "vm/a+vm/b vm/own | vm/three"; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
	for i, want := range []int{2, 1} {
		if got := stages(list)[i].way.atOnce(3, 2); got != want {
			t.Errorf("stage %d runs %d rows at once on two processors, want %d", i, got, want)
		}
	}
}

func TestMeasurementRunsOnlyByName(t *testing.T) {
	list := []lab.Case{{Name: "vm/lun"}, {Name: "vm/lun-figures", Measures: true}}
	for pattern, want := range map[string]string{
		"":                             "vm/lun",
		"^TestLab$/^vm$/^lun.*$":       "vm/lun",
		"^TestLab$/^vm$/^lun-figures$": "vm/lun vm/lun-figures",
	} {
		if got := names(withoutMeasurements(list, pattern)); got != want {
			t.Errorf("-run %q: got %s, want %s", pattern, got, want)
		}
	}
}

func TestMixed(t *testing.T) {
	var list []lab.Case
	for _, name := range strings.Fields("a/1 a/2 b/1 b/2 b/3 b/4 b/5 b/6") {
		list = append(list, lab.Case{Name: name})
	}
	if got, want := names(mixed(list)), "b/1 a/1 b/2 b/3 b/4 a/2 b/5 b/6"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestFits(t *testing.T) {
	minute := lab.Case{Takes: time.Minute}
	shared := lab.Case{Takes: time.Minute, Machines: true, Group: &lab.Group{}}
	for _, test := range []struct {
		name   string
		c      lab.Case
		formed bool
		again  []lab.Case
		needs  time.Duration
	}{
		{"a parallel case may run twice", minute, false, nil, 2 * time.Minute},
		{"a failed one must", minute, false, []lab.Case{minute}, 3 * time.Minute},
		{"machines that exist", shared, true, nil, time.Minute},
		{"machines that don't", shared, false, nil, time.Minute + machinesForming},
	} {
		if !fits(test.c, test.formed, test.again, test.needs) || fits(test.c, test.formed, test.again, test.needs-time.Second) {
			t.Errorf("%s: it does not need exactly %s", test.name, test.needs)
		}
	}
}
