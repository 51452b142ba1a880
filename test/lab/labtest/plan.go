package labtest

import (
	"cmp"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/test/lab"
)

// way says how a case shares the machine with other cases.
type way int

const (
	alone        way = iota // it needs the machine for itself
	parallel                // it runs beside others
	onOneMachine            // it has one virtual machine, which occupies one processor
	onMachines              // it has several virtual machines, and runs alone
)

func wayOf(c lab.Case) way {
	switch {
	case c.Machines && c.Nodes == 1:
		return onOneMachine
	case c.Machines:
		return onMachines
	case c.Alone, c.OnHost != nil && !c.Parallel:
		return alone
	}
	return parallel
}

// atOnce returns how many rows of cases may run at once, given the value of -parallel.
func (w way) atOnce(jobs, processors int) int {
	switch w {
	case parallel:
		return jobs
	case onOneMachine:
		return min(jobs, processors)
	case alone, onMachines:
	}
	return 1
}

// stage has cases that run in the same way. The cases of a row share a cluster.
type stage struct {
	way  way
	rows [][]lab.Case
}

// ordered returns the cases in the order in which they run.
func ordered(list []lab.Case) []lab.Case {
	of := map[way][]lab.Case{}
	for _, c := range list {
		of[wayOf(c)] = append(of[wayOf(c)], c)
	}
	shared, single := byGroup(of[parallel])
	sharedOne, singleOne := byGroup(of[onOneMachine])
	sharedMachines, singleMachines := byGroup(of[onMachines])
	return slices.Concat(of[alone], shared, mixed(single), sharedOne, singleOne, singleMachines, sharedMachines) // rows take longest
}

// stages cuts a list of cases into stages and rows, and keeps its order.
func stages(list []lab.Case) []stage {
	var all []stage
	for i, c := range list {
		if i == 0 || wayOf(c) != wayOf(list[i-1]) {
			all = append(all, stage{way: wayOf(c)})
		}
		s := &all[len(all)-1]
		if len(s.rows) == 0 || c.Group == nil || c.Group != list[i-1].Group {
			s.rows = append(s.rows, nil)
		}
		row := &s.rows[len(s.rows)-1]
		*row = append(*row, c)
	}
	return all
}

// byGroup returns the cases that share a cluster, one group after the other, and all other cases.
func byGroup(list []lab.Case) (shared, single []lab.Case) {
	var groups []*lab.Group
	of := map[*lab.Group][]lab.Case{}
	for _, c := range list {
		if c.Group != nil && of[c.Group] == nil {
			groups = append(groups, c.Group)
		}
		of[c.Group] = append(of[c.Group], c)
	}
	for _, g := range groups {
		shared = append(shared, of[g]...)
	}
	return shared, of[nil]
}

// mixed spreads the cases of each topic over the whole list. Cases of one topic need the processors
// about equally, and some topics need them all the time.
func mixed(list []lab.Case) []lab.Case {
	size, place := map[string]int{}, map[string]float64{}
	topic := func(c lab.Case) string { before, _, _ := strings.Cut(c.Name, "/"); return before }
	for _, c := range list {
		size[topic(c)]++
	}
	seen := map[string]int{}
	for _, c := range list {
		place[c.Name] = (float64(seen[topic(c)]) + 0.5) / float64(size[topic(c)])
		seen[topic(c)]++
	}
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(a, b lab.Case) int { return cmp.Compare(place[a.Name], place[b.Name]) })
	return list
}
