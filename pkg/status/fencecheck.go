package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// FenceCheck is the output of `keepone fence check -o json`. Every node has just tested what it needs to fence the
// others.
type FenceCheck struct {
	Schema    int              `json:"schema"`
	Bad       int              `json:"bad"` // number of nodes and hosts that can't be fenced
	Nodes     []FenceCheckNode `json:"nodes"`
	Hosts     []FenceCheckNode `json:"hosts"`     // standalone hosts. Only their BMC counts
	Tolerance Tolerance        `json:"tolerance"` // as in the status
}

// FenceCheckNode is a node that may have to be fenced.
type FenceCheckNode struct {
	Name        string             `json:"name"`
	CanBeFenced bool               `json:"canBeFenced"` // for every service that may run on it
	BMC         string             `json:"bmc"`         // as in the status
	Identity    string             `json:"bmcIdentity"` // as in the status
	Results     []FenceCheckResult `json:"by"`          // one entry for each other node
	Fencing     []Fencing          `json:"fencing"`     // as in the status

	table          string // the machine's table in the cluster document
	unverifiedGUID string // reported by a BMC whose identity is not checked
	tellsIdentity  bool
	devices        []Finding // see builder.deviceProblems
	sameGUID       []string  // nodes whose BMCs report the same GUID
}

// FenceCheckResult is the result of one other node.
type FenceCheckResult struct {
	Node    string        `json:"node"`
	Problem string        `json:"problem"` // why the node could not be queried, or empty
	BMC     string        `json:"bmc"`     // "ready", "none", "not tried", or the problem
	Storage []CutOffCheck `json:"storage"`
}

// CutOffCheck says whether a node can cut off the storage clients of a service.
type CutOffCheck struct {
	Service string `json:"service"`
	Ready   bool   `json:"ready"` // it can cut off clients
	Reason  string `json:"reason"`
}

// NewFenceCheck returns the FenceCheck for a daemon's response.
func NewFenceCheck(c api.FenceCheck, features []Feature) FenceCheck {
	b := builder{state: c.Look.State, facts: c.Look.Facts}
	b.facts.FromFollower = false // every node was queried, even without a leader
	out := FenceCheck{Schema: Schema, Nodes: []FenceCheckNode{}, Hosts: []FenceCheckNode{}, Tolerance: NewStatus(c.Look, features).Tolerance}
	for _, name := range b.state.NodeNames() {
		node := b.fenceCheckNode(name, c.Silent)
		if !node.CanBeFenced {
			out.Bad++
		}
		out.Nodes = append(out.Nodes, node)
	}
	for _, host := range b.state.Spec.Hosts {
		checked := b.fenceCheckHost(host.Name, c.Silent)
		if !checked.CanBeFenced {
			out.Bad++
		}
		out.Hosts = append(out.Hosts, checked)
	}
	return out
}

// HasFailed reports whether a machine can't be fenced, or no leader would be left to fence it.
func (c FenceCheck) HasFailed() bool {
	return c.Bad > 0 || slices.ContainsFunc(c.Tolerance.Gaps, func(gap Gap) bool { return gap.Kind == string(whatif.NoQuorum) })
}

// fenceCheckHost returns whether a standalone host can be fenced. Only its BMC counts.
func (b builder) fenceCheckHost(name core.NodeName, silent map[core.NodeName]string) FenceCheckNode {
	host := FenceCheckNode{Name: string(name), BMC: "ready", Results: []FenceCheckResult{}, Fencing: []Fencing{}, table: "host"}
	if problem, _ := b.state.BMCProblem(b.facts.View, name); problem != "" {
		host.BMC = problem
	}
	host.CanBeFenced = host.BMC == "ready"
	host.Identity, host.unverifiedGUID = b.identity(name)
	host.tellsIdentity, host.devices = b.tellsIdentity(name), b.deviceProblems(AboutHost(name))
	host.sameGUID = b.nodesWithGUID(host.unverifiedGUID)
	for _, by := range b.state.NodeNames() {
		result := b.fenceCheckResult(by, name, true, silent[by])
		result.Storage = []CutOffCheck{}
		host.Results = append(host.Results, result)
	}
	return host
}

func (b builder) fenceCheckNode(name core.NodeName, silent map[core.NodeName]string) FenceCheckNode {
	node := FenceCheckNode{Name: string(name), CanBeFenced: true, BMC: "none", Results: []FenceCheckResult{}, Fencing: []Fencing{}, table: "node"}
	spec := b.state.Spec.Node(name)
	hasBMC := spec != nil && spec.BMC != nil
	if hasBMC {
		node.BMC = "ready"
		if problem, _ := b.state.BMCProblem(b.facts.View, name); problem != "" {
			node.BMC = problem
		}
	}
	node.Identity, node.unverifiedGUID = b.identity(name)
	node.tellsIdentity, node.devices = b.tellsIdentity(name), b.deviceProblems(AboutNode(name))
	node.sameGUID = b.nodesWithGUID(node.unverifiedGUID)
	for _, f := range b.fencing(name) {
		node.Fencing = append(node.Fencing, f)
		node.CanBeFenced = node.CanBeFenced && f.Possible
	}
	if len(b.state.Spec.Services) == 0 && spec != nil && !spec.Witness {
		node.CanBeFenced = node.BMC == "ready" // without a volume only the BMC can be tested
	}
	for _, by := range b.state.NodeNames() {
		if by != name {
			node.Results = append(node.Results, b.fenceCheckResult(by, name, hasBMC, silent[by]))
		}
	}
	return node
}

func (b builder) fenceCheckResult(by, name core.NodeName, hasBMC bool, problem string) FenceCheckResult {
	out := FenceCheckResult{Node: string(by), Problem: problem, BMC: "none", Storage: []CutOffCheck{}}
	r := b.facts.View.Nodes[by].Report
	if hasBMC {
		out.BMC = "not tried"
	}
	if r == nil {
		return out
	}
	if found, tried := r.BMCs[name]; tried && hasBMC {
		out.BMC = found
		if found == "" {
			out.BMC = "ready"
		}
	}
	for _, service := range b.state.ServiceNames() {
		if ready, asked := r.Ready[service]; asked && b.eligible(name, service) && !b.hasNoStorageProof(service, ready) {
			cut := CutOffCheck{Service: string(service), Ready: ready.MayCutOff()}
			if !cut.Ready {
				cut.Reason = ready.Reason
			}
			out.Storage = append(out.Storage, cut)
		}
	}
	return out
}

// hasNoStorageProof reports whether a service is on a LUN whose target can't cut a holder off, under a policy that
// does not require a storage proof.
func (b builder) hasNoStorageProof(service core.ServiceName, ready core.Ready) bool {
	spec := b.state.Spec.Service(service)
	isOnLUN := spec != nil && spec.Volume.LUN != ""
	return isOnLUN && ready.OK && !ready.CanCutOff
}

// FenceCheckProblems returns each distinct problem once, with the names of all nodes that have it.
func FenceCheckProblems(c FenceCheck) []string {
	var problems sharedProblems
	for _, node := range slices.Concat(c.Nodes, c.Hosts) {
		for _, f := range node.Fencing {
			if !f.Possible {
				problems.add(node.Name, fmt.Sprintf("could not be fenced while running %s: %s", f.Service, f.Reason))
			}
		}
		for _, by := range node.Results {
			if by.Problem != "" {
				problems.add(by.Node, "did not respond: "+by.Problem)
			} else if by.BMC != "ready" && by.BMC != "none" {
				problems.add(by.Node, fmt.Sprintf("can't use the BMC of %s: %s", node.Name, by.BMC))
			}
			for _, cut := range by.Storage {
				if !cut.Ready {
					problems.add(by.Node, fmt.Sprintf("can't cut off the storage of %s: %s", cut.Service, cut.Reason))
				}
			}
		}
		for _, p := range node.devices {
			problems.add(node.Name+":", p.Advice())
		}
		if node.Identity == identityNotChecked && node.tellsIdentity {
			p := uncheckedIdentityProblem(Subject{SubjectKind(node.table), node.Name}, node.unverifiedGUID, node.sameGUID)
			problems.add(node.Name+":", p.Advice())
		}
		if !node.CanBeFenced && len(node.Fencing) == 0 {
			problems.add(node.Name, "can't be fenced, because its BMC can't be used: "+node.BMC)
		}
	}
	return problems.texts()
}

// sharedProblems are problems and the nodes that have them.
type sharedProblems []struct {
	problem string
	nodes   []string
}

func (s *sharedProblems) add(node, problem string) {
	for i, p := range *s {
		if p.problem == problem {
			if !slices.Contains(p.nodes, node) {
				(*s)[i].nodes = append(p.nodes, node)
			}
			return
		}
	}
	*s = append(*s, struct {
		problem string
		nodes   []string
	}{problem, []string{node}})
}

func (s *sharedProblems) texts() []string {
	var list []string
	for _, p := range *s {
		list = append(list, strings.Join(p.nodes, ", ")+" "+p.problem)
	}
	return list
}
