package oned

import (
	"maps"
	"slices"
	"strings"
)

// Topology is what a VM needs of the NUMA nodes of a host. Without Cells it needs nothing.
type Topology struct {
	Cells      []Cell
	PageSize   int64 // of its huge pages in KiB, or 0
	IsPinned   bool
	WholeCores bool   // each of its processors takes a core with all threads
	OnlyNode   string // NODE_AFFINITY, or empty
}

// Cell is a part of a VM that has to fit into one NUMA node.
type Cell struct {
	CPUs   int64 // that are pinned
	Memory int64 // KiB
}

func topologyOf(topology element, nodes []element) Topology {
	policy := strings.ToUpper(strings.TrimSpace(topology.child("PIN_POLICY").Text))
	t := Topology{
		PageSize: topology.number("HUGEPAGE_SIZE") << 10, IsPinned: policy != "" && policy != "NONE", WholeCores: policy == "CORE",
		OnlyNode: strings.TrimSpace(topology.child("NODE_AFFINITY").Text),
	}
	if t.OnlyNode == "-1" {
		t.OnlyNode = ""
	}
	var whole Cell
	for _, node := range nodes {
		whole.Memory += node.number("MEMORY")
		t.Cells = append(t.Cells, Cell{CPUs: node.number("TOTAL_CPUS"), Memory: node.number("MEMORY")})
	}
	if !t.IsPinned && len(nodes) > 0 { // OpenNebula puts such a VM on a single node
		t.Cells = []Cell{whole}
	}
	return t
}

// NUMA is the free capacity of each NUMA node of a host.
type NUMA []NUMANode

// NUMANode is the free capacity of one NUMA node.
type NUMANode struct {
	ID      string
	Memory  int64           // KiB
	Pages   map[int64]int64 // by their size in KiB
	Threads int64
	Cores   int64 // of which no thread is used
}

func numaOf(share element) NUMA {
	var all NUMA
	for _, node := range share.find([][]string{{"NUMA_NODES", "NODE"}}) {
		n := NUMANode{ID: node.child("NODE_ID").Text, Memory: node.number("MEMORY", "TOTAL") - node.number("MEMORY", "USAGE"), Pages: map[int64]int64{}}
		for _, page := range node.find([][]string{{"HUGEPAGE"}}) {
			n.Pages[page.number("SIZE")] = page.number("PAGES") - page.number("USAGE")
		}
		for _, core := range node.find([][]string{{"CORE"}}) {
			n.Threads += core.number("FREE")
			threads := core.child("CPUS").Text // such as "0:-1,8:17", where VM 17 has thread 8
			if core.number("FREE") > 0 && strings.Count(threads, ":") == strings.Count(threads, ":-1") {
				n.Cores++
			}
		}
		all = append(all, n)
	}
	return all
}

// Reserve returns the capacity that is left with a VM, or what the host lacks for it. It does not change n. It ignores how
// threads are grouped, so OpenNebula may still refuse a pinned VM that barely fits.
func (n NUMA) Reserve(t Topology) (left NUMA, lack string) {
	if len(t.Cells) == 0 {
		return n, ""
	}
	left = slices.Clone(n)
	for _, cell := range t.Cells {
		withMemory := slices.IndexFunc(left, func(node NUMANode) bool { return node.hasMemoryFor(t, cell) })
		withCPUs := slices.IndexFunc(left, func(node NUMANode) bool { return node.hasCPUsFor(t, cell) })
		switch {
		case withMemory < 0 && t.PageSize > 0:
			return n, "huge pages"
		case withMemory < 0:
			return n, "memory on one NUMA node"
		case withCPUs < 0:
			return n, "cores to pin"
		}
		left[withMemory].takeMemory(t, cell)
		left[withCPUs].takeCPUs(t, cell)
	}
	return left, ""
}

func (n *NUMANode) hasMemoryFor(t Topology, cell Cell) bool {
	hasPages := t.PageSize <= 0 || n.Pages[t.PageSize] >= cell.Memory/t.PageSize
	isAllowed := t.OnlyNode == "" || t.OnlyNode == n.ID
	return isAllowed && hasPages && n.Memory >= cell.Memory
}

func (n *NUMANode) hasCPUsFor(t Topology, cell Cell) bool {
	return n.Threads >= cell.CPUs && (!t.WholeCores || n.Cores >= cell.CPUs)
}

func (n *NUMANode) takeMemory(t Topology, cell Cell) {
	n.Memory -= cell.Memory
	if t.PageSize > 0 {
		n.Pages = maps.Clone(n.Pages)
		n.Pages[t.PageSize] -= cell.Memory / t.PageSize
	}
}

func (n *NUMANode) takeCPUs(t Topology, cell Cell) {
	n.Threads -= cell.CPUs
	if t.WholeCores {
		n.Cores -= cell.CPUs
	}
}
