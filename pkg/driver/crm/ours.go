package crm

import (
	"fmt"
	"slices"
	"strings"
)

// Exit codes of OCF 1.1 in the history of operations.
const (
	ocfOK         = 0
	ocfNotRunning = 7
)

// OnlyOurs reports whether the node can run nothing but keepone's resources, fence devices, and the
// named resources: the file systems of keepone's setup. Only then a fence of its storage clients is
// enough for Pacemaker, which starts every resource of a fenced node again. It returns false with a
// reason if it is not certain.
func OnlyOurs(s Status, node string, named ...string) (bool, string) {
	if s.DC == "" || !s.Quorate {
		return false, "Pacemaker has no DC with a quorum, so its state may be outdated"
	}
	if s.Node(node) == nil {
		return false, fmt.Sprintf("Pacemaker has no node %s", node)
	}
	agents := map[string]string{}
	for _, r := range s.Resources {
		id := instance(r.ID)
		agents[id] = r.Agent
		if slices.Contains(r.Nodes, node) && !ours(id, r.Agent, named) {
			return false, fmt.Sprintf("%s (%s) is on %s", r.ID, r.Agent, node)
		}
	}
	for _, o := range newest(s.Ran[node]) {
		id := instance(o.Resource)
		if !ours(id, agents[id], named) && !gone(o) {
			return false, fmt.Sprintf("%s may be on %s: its last operation there is %s with code %d", o.Resource, node, o.Task, o.Code)
		}
	}
	return true, ""
}

// ours reports whether a resource is keepone's or a fence device. The agent of an orphan is
// unknown, so it is not.
func ours(id, agent string, named []string) bool {
	return strings.HasPrefix(agent, "ocf:keepone:") || strings.HasPrefix(agent, "stonith:") || slices.Contains(named, id)
}

// gone reports whether the resource does not run after this operation.
func gone(o Operation) bool {
	stopped := o.Task == "stop" && o.Code == ocfOK
	foundStopped := o.Task == "monitor" && o.Code == ocfNotRunning
	return stopped || foundStopped
}

// isNewer reports whether o came after other. An operation that is still running has a negative call number.
func isNewer(o, other Operation) bool {
	if other.Call < 0 {
		return false
	}
	return o.Call < 0 || o.Call > other.Call
}

// newest returns the last operation of each resource. A running operation is the newest.
func newest(all []Operation) []Operation {
	last := map[string]Operation{}
	var order []string
	for _, o := range all {
		was, ok := last[o.Resource]
		if !ok {
			order = append(order, o.Resource)
		}
		if !ok || isNewer(o, was) {
			last[o.Resource] = o
		}
	}
	out := make([]Operation, len(order))
	for i, name := range order {
		out[i] = last[name]
	}
	return out
}

// instance returns a resource's id without the number of its instance in a clone.
func instance(id string) string {
	if base, number, ok := strings.Cut(id, ":"); ok && strings.Trim(number, "0123456789") == "" {
		return base
	}
	return id
}
