package crm

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Pacemaker names its nodes as corosync.conf does, or by their host names. n1.example.org may be n1
// in the cluster document. This package uses the document's names.

// rename replaces Pacemaker's names of nodes by those of the cluster document.
func (s *Status) rename() {
	like := map[core.NodeName]int{}
	for _, n := range s.Nodes {
		like[core.NodeFromHostName(n.Host)]++
	}
	names := map[string]string{}
	for _, n := range s.Nodes {
		if name := core.NodeFromHostName(n.Host); like[name] == 1 { // otherwise the name is ambiguous
			names[n.Host] = string(name)
		}
	}
	known := func(host *string) {
		if name, ok := names[*host]; ok {
			*host = name
		}
	}
	known(&s.DC)
	for i := range s.Nodes {
		known(&s.Nodes[i].Name)
	}
	for i := range s.Resources {
		for j := range s.Resources[i].Nodes {
			known(&s.Resources[i].Nodes[j])
		}
	}
	for i := range s.Failures {
		known(&s.Failures[i].Node)
	}
	for i := range s.Fencing {
		known(&s.Fencing[i].Target)
	}
	for i := range s.Bans {
		known(&s.Bans[i].Node)
	}
	s.Attributes, s.Ran = renamed(s.Attributes, names), renamed(s.Ran, names)
}

// renamed returns a table by nodes with other names.
func renamed[T any](table map[string]T, names map[string]string) map[string]T {
	out := make(map[string]T, len(table))
	for _, host := range slices.Sorted(maps.Keys(table)) {
		name, ok := names[host]
		if !ok {
			name = host
		}
		out[name] = table[host]
	}
	return out
}

// Hosts returns Pacemaker's names of its nodes. It returns none if Pacemaker does not respond.
func Hosts(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, attributeTimeout)
	defer cancel()
	s, err := ReadStatus(ctx)
	if err != nil {
		return nil
	}
	var hosts []string
	for _, n := range s.Nodes {
		hosts = append(hosts, n.Host)
	}
	return hosts
}

// forNode calls f with the document's name of a node. If Pacemaker does not know that name, it
// calls f again with Pacemaker's name.
func forNode(ctx context.Context, node string, f func(host string) error) error {
	err := f(node)
	if !errors.Is(err, ErrUnknown) {
		return err
	}
	status, unread := ReadStatus(ctx)
	if unread != nil {
		return err
	}
	if n := status.Node(node); n != nil && n.Host != node {
		return f(n.Host)
	}
	return err
}
