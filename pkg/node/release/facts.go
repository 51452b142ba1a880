package release

import (
	"context"
	"errors"
	"strings"
)

// Facts are what the kernel reports about a record now.
type Facts struct {
	InitAlive          bool // the container's init is running
	HasProcesses       bool // a process is in the container's cgroup
	Mounted            bool // the volume is mounted at its mount point
	MapperAlive        bool // the mapper is running. For a kernel mapping: the device exists
	MapperHasProcesses bool // a process is in the mapper's cgroup
	OrphanedMount      bool // the mapper's FUSE mount exists without the mapper
}

// Gone reports whether nothing of the record is left on this node.
func (f Facts) Gone() bool { return f == Facts{} }

// String lists what is left.
func (f Facts) String() string {
	var left []string
	for _, fact := range []struct {
		is   bool
		what string
	}{
		{f.InitAlive, "its init"},
		{f.HasProcesses, "its processes"},
		{f.Mounted, "its mount"},
		{f.MapperAlive, "its mapping"},
		{f.MapperHasProcesses, "its mapper's processes"},
		{f.OrphanedMount, "the FUSE mount of a dead mapper"},
	} {
		if fact.is {
			left = append(left, fact.what)
		}
	}
	return strings.Join(left, ", ")
}

// ReadFacts reads the facts about a record. After an error, a fact that is false may be true.
func ReadFacts(runDir string, r Record) (Facts, error) {
	return system().readFacts(runDir, r)
}

func (h *host) readFacts(runDir string, r Record) (Facts, error) {
	var f Facts
	var errs [4]error
	f.InitAlive, errs[0] = r.Init.Alive()
	if f.InitAlive && r.Marks.Contained && r.Init.isStuck() {
		f.InitAlive = false // it never runs again. HasProcesses shows that it has not exited
	}
	f.HasProcesses, errs[1] = h.cgroups.Populated(r.Cgroups.Container)
	f.MapperHasProcesses, errs[2] = h.cgroups.Populated(r.Cgroups.Mapper)
	mounts, err := h.mounts.List()
	for _, m := range mounts {
		f.Mounted = f.Mounted || (m.Path == r.Storage.Mount && m.Path != "")
		f.OrphanedMount = f.OrphanedMount || (m.Path == r.Storage.FuseDir && m.Path != "")
	}
	switch {
	case !r.Storage.Kind.ByKernel():
		f.MapperAlive, errs[3] = mapperOf(runDir, r).Alive()
		f.OrphanedMount = f.OrphanedMount && !f.MapperAlive
	case !r.Marks.Vacated: // a later mapping of the image was not made for this record
		var devices []string
		devices, errs[3] = h.devices.Find(context.Background(), r.deviceQuery()) // reads only sysfs, and so does not hang
		f.MapperAlive = len(devices) > 0
	}
	return f, errors.Join(append(errs[:], err)...)
}

// HasNoProcess reports whether the container's cgroup is empty. It returns false if that can't be
// read. It never waits.
func HasNoProcess(r Record) bool {
	populated, err := system().cgroups.Populated(r.Cgroups.Container)
	return err == nil && !populated
}
