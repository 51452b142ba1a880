package core

import (
	"slices"
	"strings"
)

// ShareSpec describes a network file system that each node mounts, and that the service's container gets.
type ShareSpec struct {
	Mount    string // mount point on the nodes
	Path     string // in the container
	Source   string // what must be mounted at Mount, such as nas:/export/one
	ReadOnly bool   `json:",omitempty"`
	// Optional lets the service start on a node that can't use the share. Path is empty and read-only then.
	Optional bool `json:",omitempty"`
}

// HasSource reports whether source, as a mount table has it, is the share's. The case of the server's name
// and redundant slashes do not matter. Two lists of servers need only one in common, because the source of a CephFS
// contains the monitors that existed at the time of the mount.
func (s ShareSpec) HasSource(source string) bool {
	wantedServers, wantedFolder := splitSource(s.Source)
	servers, folder := splitSource(source)
	isWanted := func(server string) bool { return slices.Contains(wantedServers, server) }
	return source == s.Source || (folder == wantedFolder && slices.ContainsFunc(servers, isWanted))
}

// splitSource returns the servers and the folder of a source in their canonical forms. It returns no servers for an unknown form.
func splitSource(source string) (servers []string, folder string) {
	server, folder, found := strings.Cut(source, ":/")
	if rest, isSMB := strings.CutPrefix(source, "//"); isSMB {
		server, folder, found = strings.Cut(rest, "/")
	}
	if !found {
		return nil, source
	}
	names := strings.FieldsFunc(folder, func(r rune) bool { return r == '/' })
	return strings.Split(strings.ToLower(server), ","), strings.Join(names, "/")
}
