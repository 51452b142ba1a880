package core

import "strings"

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
// and redundant slashes do not matter.
func (s ShareSpec) HasSource(source string) bool {
	return canonicalSource(s.Source) == canonicalSource(source)
}

func canonicalSource(source string) string {
	server, folder, found := strings.Cut(source, ":/")
	if rest, isSMB := strings.CutPrefix(source, "//"); isSMB {
		server, folder, found = strings.Cut(rest, "/")
	}
	if !found {
		return source
	}
	names := strings.FieldsFunc(folder, func(r rune) bool { return r == '/' })
	return strings.ToLower(server) + ":/" + strings.Join(names, "/")
}
