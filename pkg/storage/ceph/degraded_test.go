package ceph

import (
	"fmt"
	"maps"
	"slices"
	"testing"
)

// twoRooms has the hosts n1 and n2 in one room, and n3 and n4 in another. Host nX has the OSDs X0 and X1.
func twoRooms(down ...int) crushTree {
	tree := crushTree{Nodes: []crushNode{
		{ID: -1, Name: "default", Type: "root", Children: []int{-2, -3}},
		{ID: -2, Name: "east", Type: "room", Children: []int{-10, -20}},
		{ID: -3, Name: "west", Type: "room", Children: []int{-30, -40}},
	}}
	for host := 1; host <= 4; host++ {
		osds := []int{10 * host, 10*host + 1}
		tree.Nodes = append(tree.Nodes, crushNode{ID: -10 * host, Name: fmt.Sprint("n", host), Type: "host", Children: osds})
		for _, id := range osds {
			osd := crushNode{ID: id, Name: fmt.Sprint("osd.", id), Type: "osd", Status: "up", Weight: 1, Reweight: 1}
			if slices.Contains(down, id) {
				osd.Status = "down"
			}
			tree.Nodes = append(tree.Nodes, osd)
		}
	}
	return tree
}

func ruleOf(choices ...crushStep) crushRule {
	return crushRule{Steps: slices.Concat([]crushStep{{Op: "take", Item: "default"}}, choices, []crushStep{{Op: "emit"}})}
}

func TestEachStepOfARuleLimitsTheCopies(t *testing.T) {
	for hostsPerRoom, want := range map[int]int{1: 2, 2: 3} {
		rule := ruleOf(crushStep{Op: "choose_firstn", Type: "room"}, crushStep{Op: "chooseleaf_firstn", Num: hostsPerRoom, Type: "host"})
		if got, _ := twoRooms().place(rule, 3); got != want {
			t.Errorf("%d hosts per room: got %d copies, want %d", hostsPerRoom, got, want)
		}
	}
}

func TestCopiesThatAreLeftNow(t *testing.T) {
	const missingShard = 1<<31 - 1
	for name, c := range map[string]struct {
		down   []int
		acting [][]int
		want   map[string]int
	}{
		"clean":                    {},
		"an OSD is down":           {down: []int{10}, want: map[string]int{"n2": 1, "n3": 1, "n4": 1}},
		"a host is down, but in":   {down: []int{10, 11}, want: map[string]int{"n2": 1, "n3": 1, "n4": 1}},
		"misplaced on three hosts": {acting: [][]int{{10, 20, 30}}, want: map[string]int{"n1": 2, "n2": 2, "n3": 2}},
		"two copies on one host":   {acting: [][]int{{10, 11, 20}, {10, 20, 30}}, want: map[string]int{"n1": 1, "n2": 2, "n3": 2}},
		"a copy is being restored": {acting: [][]int{{20, missingShard, 30}}, want: map[string]int{"n2": 1, "n3": 1}},
	} {
		got := twoRooms(c.down...).leftNow(ruleOf(crushStep{Op: "chooseleaf_firstn", Type: "host"}), 3, c.acting)
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
