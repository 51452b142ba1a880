package ceph

import (
	"slices"
	"strings"
)

// crushTree is the CRUSH map with the state of each OSD. Buckets have negative ids.
type crushTree struct {
	Nodes []crushNode
}

type crushNode struct {
	ID       int
	Name     string
	Type     string // osd, host, rack, …, root
	Children []int
	Class    string  `json:"device_class"`
	Weight   float64 `json:"crush_weight"`
	Status   string
	Reweight float64
}

// usable reports whether CRUSH places data on an OSD now.
func (n crushNode) usable() bool { return n.Status == "up" && n.Weight > 0 && n.Reweight > 0 }

type crushRule struct {
	ID    int `json:"rule_id"`
	Steps []crushStep
}

type crushStep struct {
	Op   string // take, choose_firstn, chooseleaf_firstn, choose_indep, chooseleaf_indep, emit, …
	Num  int    // 0: as many as are needed; negative: that many fewer
	Type string
	Item string `json:"item_name"` // of take: a bucket, or BUCKET~CLASS
}

func (t crushTree) node(id int) (crushNode, bool) {
	i := slices.IndexFunc(t.Nodes, func(n crushNode) bool { return n.ID == id })
	if i < 0 {
		return crushNode{}, false
	}
	return t.Nodes[i], true
}

// hostOf returns the host bucket that has the OSD, or "".
func (t crushTree) hostOf(osd int) string {
	for _, n := range t.Nodes {
		if n.Type == "host" && slices.Contains(n.Children, osd) {
			return n.Name
		}
	}
	return ""
}

// osdsBelow returns the number of usable OSDs of each bucket of a type below a node. An empty class
// stands for all classes.
func (t crushTree) osdsBelow(node crushNode, class, bucket string) map[string]int {
	found, seen := map[string]int{}, map[int]bool{}
	var walk func(n crushNode, in string)
	walk = func(n crushNode, in string) {
		if seen[n.ID] { // Ceph has no loops
			return
		}
		seen[n.ID] = true
		if n.Type == bucket {
			in = n.Name
		}
		isUsableOSD := n.Type == "osd" && n.usable()
		matchesClass := class == "" || n.Class == class
		if isUsableOSD && matchesClass && in != "" {
			found[in]++
		}
		for _, id := range n.Children {
			if child, ok := t.node(id); ok {
				walk(child, in)
			}
		}
	}
	walk(node, "")
	return found
}

// place returns how many of size copies the rule can place now, and how many of them each host may
// have.
func (t crushTree) place(rule crushRule, size int) (total int, most map[string]int) {
	most = map[string]int{}
	for _, p := range rule.placements(size) {
		i := slices.IndexFunc(t.Nodes, func(n crushNode) bool { return n.Name == p.root })
		if i < 0 {
			continue
		}
		for host, osds := range t.osdsBelow(t.Nodes[i], p.class, "host") {
			most[host] += min(p.perHost, osds)
		}
		total += min(p.copies, t.fewestCopies(t.Nodes[i], p.class, p.choices))
	}
	return min(total, size), most
}

// fewestCopies returns how many copies a sequence of choices places below a node, if each one picks the smallest buckets.
func (t crushTree) fewestCopies(node crushNode, class string, choices []choice) int {
	if len(choices) == 0 {
		return 1
	}
	usable := t.osdsBelow(node, class, choices[0].bucket)
	var inEach []int
	for _, n := range t.Nodes {
		if n.Type == choices[0].bucket && usable[n.Name] > 0 {
			inEach = append(inEach, t.fewestCopies(n, class, choices[1:]))
		}
	}
	slices.Sort(inEach)
	sum := 0
	for _, copies := range inEach[:min(len(inEach), choices[0].count)] {
		sum += copies
	}
	return sum
}

// choice is a step that picks some buckets of a type.
type choice struct {
	bucket string
	count  int
}

// placement is what a rule does between take and emit.
type placement struct {
	root, class string
	copies      int // that it places at most
	perHost     int // of them that one host may have
	choices     []choice
}

func (r crushRule) placements(size int) []placement {
	var list []placement
	left := size
	p := placement{perHost: 1}
	for _, s := range r.Steps {
		number := s.Num
		if number <= 0 {
			number += size
		}
		switch {
		case s.Op == "take":
			root, class, _ := strings.Cut(s.Item, "~")
			p = placement{root: root, class: class, copies: 1, perHost: 1}
		case strings.HasPrefix(s.Op, "choose"):
			p.copies *= number
			if s.Type == "osd" {
				p.perHost = number
			}
			p.choices = append(p.choices, choice{s.Type, max(0, number)})
		case s.Op == "emit":
			p.copies = min(p.copies, left)
			p.perHost = min(p.perHost, p.copies)
			left -= p.copies
			list = append(list, p)
		}
	}
	return list
}
