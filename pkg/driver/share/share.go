// Package share checks the network file systems that a service's container gets from its node.
//
// A call into a share may hang for as long as its server is away. This package therefore reads only mount
// tables itself, and leaves the one call that reaches the server to a child process.
package share

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Cause is why a share can't be used.
type Cause string

// The causes. They are sent between nodes.
const (
	NotMounted   Cause = "not-mounted"
	WrongSource  Cause = "wrong-source"
	ReadOnly     Cause = "read-only"
	Failing      Cause = "failing" // it returns an error, for example because it is stale
	Unresponsive Cause = "unresponsive"
	Unchecked    Cause = "unchecked" // the first check has not finished, or no check is possible
)

// Problem is why a node can't use a share. Its text names no node, so that the status can tell that
// all nodes have the same problem.
type Problem struct {
	Share  core.ShareSpec
	Cause  Cause
	Detail string // the other source, or the error
}

func (p *Problem) Error() string {
	s := p.Share
	switch p.Cause {
	case NotMounted:
		return fmt.Sprintf("the share %s is not mounted at %s: mount it, and add it to /etc/fstab", s.Source, s.Mount)
	case WrongSource:
		return fmt.Sprintf("the mount at %s is %s instead of the share %s: mount the share, or correct source in [[service.share]]", s.Mount, p.Detail, s.Source)
	case ReadOnly:
		return fmt.Sprintf("the share %s is mounted read-only at %s: mount it read-write, or set read_only = true in [[service.share]]", s.Source, s.Mount)
	case Failing:
		return fmt.Sprintf("the share %s at %s returns an error (%s): check its export, then unmount it and mount it again", s.Source, s.Mount, p.Detail)
	case Unresponsive:
		return fmt.Sprintf("the share %s at %s does not respond: check its server and the network to it", s.Source, s.Mount)
	case Unchecked:
	}
	return fmt.Sprintf("the share %s at %s is not checked yet: %s", s.Source, s.Mount, p.Detail)
}

// Refusal returns the problem as the reason why a service does not start, with the setting that allows the start.
func (p *Problem) Refusal() string {
	if p.Cause != Unresponsive && p.Cause != Failing {
		return p.Error()
	}
	return p.Error() + ". To start without the share, set optional = true in its [[service.share]]"
}

// Mount is what a mount table has about one mount point.
type Mount struct {
	ID       int
	Device   string // major:minor
	Root     string // the directory of the file system that is mounted
	Source   string
	ReadOnly bool
	// Automatic is true for the placeholder of autofs or of x-systemd.automount, on which nothing is mounted yet.
	Automatic bool
}

// Table has the topmost mount of each mount point.
type Table map[string]Mount

// TableOf returns the mounts that a process sees. Reading them does not reach any file system.
func TableOf(pid int) (Table, error) { return readTable("/proc/" + strconv.Itoa(pid) + "/mountinfo") }

// OwnTable returns the mounts of this process.
func OwnTable() (Table, error) { return readTable("/proc/self/mountinfo") }

func readTable(path string) (Table, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read mounts: %w", err)
	}
	defer func() { _ = file.Close() }()
	all, err := mountinfo.GetMountsFromReader(file, nil)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return tableFrom(all), nil
}

func tableFrom(all []*mountinfo.Info) Table {
	t := Table{}
	for _, m := range all { // a later mount covers an earlier one
		options := strings.Split(m.Options+","+m.VFSOptions, ",")
		t[m.Mountpoint] = Mount{
			ID: m.ID, Device: fmt.Sprintf("%d:%d", m.Major, m.Minor), Root: m.Root, Source: m.Source,
			ReadOnly: slices.Contains(options, "ro"), Automatic: m.FSType == "autofs",
		}
	}
	return t
}

// find returns the mount of a share, or what is wrong with it.
func (t Table) find(s core.ShareSpec) (Mount, *Problem) {
	m, isMounted := t[s.Mount]
	switch {
	case !isMounted || m.Automatic:
		return m, &Problem{Share: s, Cause: NotMounted}
	case !s.HasSource(m.Source):
		return m, &Problem{Share: s, Cause: WrongSource, Detail: m.Source}
	case m.ReadOnly && !s.ReadOnly:
		return m, &Problem{Share: s, Cause: ReadOnly}
	}
	return m, nil
}
