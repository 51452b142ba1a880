package release

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Paths are where a node keeps things of services.
type Paths struct {
	RunDir     string
	CgroupRoot string
	Volumes    string // directory of mount points
}

// Leftover is one thing of a service that is still on this node.
type Leftover struct {
	Service core.ServiceName // empty if unknown
	Kind    LeftoverKind
	What    string // path, device or reason
}

// LeftoverKind is the kind of a leftover.
type LeftoverKind string

// The kinds of leftover.
const (
	LeftoverRecord  LeftoverKind = "record" // ReadFacts found something of it
	LeftoverCgroup  LeftoverKind = "cgroup" // a cgroup with processes
	LeftoverMount   LeftoverKind = "mount"
	LeftoverFuse    LeftoverKind = "fuse"
	LeftoverDevice  LeftoverKind = "device"
	LeftoverJob     LeftoverKind = "job"     // a mount of a job that is alive, and will remove it
	LeftoverUnknown LeftoverKind = "unknown" // something could not be read
)

// Leftovers lists everything of services that is still on this node. What can't be read is listed
// too, so the node has nothing only if the list is empty.
func Leftovers(at Paths) []Leftover {
	return system().leftovers(at)
}

func (h *host) leftovers(at Paths) []Leftover {
	var found []Leftover
	add := func(service core.ServiceName, kind LeftoverKind, what string) {
		found = append(found, Leftover{service, kind, what})
	}
	records, err := List(at.RunDir)
	if err != nil {
		add("", LeftoverUnknown, err.Error())
	}
	for _, r := range records {
		switch facts, err := h.readFacts(at.RunDir, r); {
		case err != nil:
			add(r.Service, LeftoverUnknown, err.Error())
		case !facts.Gone():
			add(r.Service, LeftoverRecord, facts.String())
		}
	}
	h.findCgroups(at.CgroupRoot, records, add)
	h.findMounts(at, add)
	return found
}

type leftoverFunc func(service core.ServiceName, kind LeftoverKind, what string)

// findCgroups checks the cgroups below the root, systemd's scopes, and the cgroups of all records.
func (h *host) findCgroups(root string, records []Record, add leftoverFunc) {
	groups := map[string]core.ServiceName{}
	for _, dir := range []string{root, filepath.Dir(Scope(root, ""))} {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			add("", LeftoverUnknown, err.Error())
		}
		for _, entry := range entries {
			if entry.IsDir() {
				name := strings.TrimPrefix(strings.TrimSuffix(entry.Name(), ".scope"), filepath.Base(root)+"-")
				groups[filepath.Join(dir, entry.Name())] = core.ServiceName(name)
			}
		}
	}
	for _, r := range records {
		for _, path := range []string{r.Cgroups.Container, r.Cgroups.Mapper} {
			_, listed := groups[path]
			if _, known := groups[filepath.Dir(path)]; !known && !listed && path != "" {
				groups[path] = r.Service
			}
		}
	}
	if len(groups) == 0 {
		groups[root] = "" // this reports an unreadable root
	}
	for path, service := range groups {
		populated, err := h.cgroups.Populated(path)
		switch {
		case err != nil:
			add(service, LeftoverUnknown, err.Error())
		case populated:
			add(service, LeftoverCgroup, path)
		}
	}
}

// findMounts lists mounted volumes with their devices, the FUSE mounts of mappers, and the mounts of jobs that fill a volume.
func (h *host) findMounts(at Paths, add leftoverFunc) {
	mounts, err := h.mounts.List()
	if err != nil {
		add("", LeftoverUnknown, err.Error())
	}
	services := ServicesDir(at.RunDir)
	for _, m := range mounts {
		switch {
		case at.Volumes != "" && m.Path != at.Volumes && m.Under(at.Volumes):
			add(serviceInPath(m.Path, at.Volumes), LeftoverMount, m.Path)
			if m.Major != 0 {
				add(serviceInPath(m.Path, at.Volumes), LeftoverDevice, m.Source)
			}
		case m.Path != services && m.Under(services):
			service, kind := serviceInPath(m.Path, services), LeftoverFuse
			if isOfRunningJob(m, Dir(at.RunDir, service)) {
				kind = LeftoverJob
			} else if m.Major != 0 {
				kind = LeftoverMount
			}
			add(service, kind, m.Path)
		}
	}
}

// serviceInPath returns the part of path that follows dir.
func serviceInPath(path, dir string) core.ServiceName {
	name, _, _ := strings.Cut(strings.TrimPrefix(path, strings.TrimSuffix(dir, "/")+"/"), "/")
	return core.ServiceName(name)
}
