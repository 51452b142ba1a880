package config

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/keepone-ha/keepone/pkg/core"
)

// maxShares limits the shares of one service, because each node checks all of them every few seconds.
const maxShares = 32

func shareSettings(s *core.ShareSpec) settingTable {
	return settingTable{name: "service.share", settings: []setting{
		{
			key: "mount", isRequired: true, example: `"/mnt/one"`,
			field:  stringField{to: &s.Mount, isPath: true, check: checkShareDirectory},
			about:  "Mount point on the nodes, as `findmnt` lists it",
			effect: EffectNextStart, consequence: "the nodes check it at once",
		},
		{
			key: "source", isRequired: true, example: `"nas:/export/one"`,
			field:  stringField{to: &s.Source, check: func(_ keyAt, text string) string { return strings.TrimSpace(text) }},
			about:  "What must be mounted there, as `findmnt` lists it. Of a list of CephFS monitors, one has to match",
			effect: EffectNextStart, consequence: "the nodes check it at once",
		},
		{
			key: "path", defaultIs: "the same as `mount`", example: `"/var/lib/one/datastores/1"`,
			field:  stringField{to: &s.Path, isPath: true, check: checkShareDirectory},
			about:  "Directory in the container. It must not be a symbolic link, or below one",
			effect: summarized,
		},
		{
			key: "read_only", example: "true",
			field:  boolField{to: &s.ReadOnly},
			about:  "The container can't write to the share, and the nodes may mount it read-only",
			effect: EffectNextStart,
		},
		{
			key: "optional", example: "true",
			field:  boolField{to: &s.Optional},
			about:  "The service also starts on a node that can't use the share. `path` is then empty and read-only until the next start",
			effect: EffectAtOnce,
		},
	}}
}

func readShares(service section) []core.ShareSpec {
	var shares []core.ShareSpec
	for i, s := range service.list("share") {
		share := readShare(s)
		isTaken := slices.ContainsFunc(shares, func(other core.ShareSpec) bool { return other.Path == share.Path })
		if isTaken && share.Path != "" {
			s.problem("path", fmt.Sprintf("two shares have the path %s in the container: give each its own", share.Path))
		}
		if i == maxShares {
			s.problem("", fmt.Sprintf("a service can have at most %d shares: mount a common parent directory instead", maxShares))
		}
		shares = append(shares, share)
	}
	return shares
}

func readShare(s section) (share core.ShareSpec) {
	shareSettings(&share).read(s)
	if share.Path == "" {
		share.Path = share.Mount
	}
	// The container's systemd and LXC mount their own file systems there, which would hide the share.
	for _, dir := range []string{"/proc", "/sys", "/dev", "/run"} {
		if strings.HasPrefix(share.Path+"/", dir+"/") {
			s.problem("path", fmt.Sprintf("a share can't be at %s in the container, which has its own %s: choose another path", share.Path, dir))
		}
	}
	return share
}

// checkShareDirectory returns a directory in the form that a mount table has.
func checkShareDirectory(at keyAt, text string) string {
	dir := path.Clean(text)
	switch {
	case strings.ContainsFunc(text, unicode.IsControl):
		at.refuse(" is %q: it must not contain control characters", text)
	case !path.IsAbs(dir) || dir == "/":
		at.refuse(` is %q: it must be an absolute path below /, such as "/mnt/one"`, text)
	}
	return dir
}

// ShareSection returns the [[service.share]] section of a share.
func ShareSection(share core.ShareSpec) string {
	w := &documentWriter{}
	w.shares([]core.ShareSpec{share})
	return w.b.String()
}

func (w *documentWriter) shares(shares []core.ShareSpec) {
	for _, share := range shares {
		w.line("[[service.share]]")
		shareSettings(&share).show(w)
	}
}

// shares compares the shares of a service. Their paths in the container identify them.
func (d *differ) shares(old, changed []core.ShareSpec) {
	index := func(shares []core.ShareSpec, at string) int {
		return slices.IndexFunc(shares, func(s core.ShareSpec) bool { return s.Path == at })
	}
	for _, share := range old {
		if index(changed, share.Path) < 0 {
			d.add(Change{Text: fmt.Sprintf("%sshare %s is removed", d.subject, share.Path), Effect: EffectNextStart, Service: d.service})
		}
	}
	for _, share := range changed {
		if i := index(old, share.Path); i >= 0 {
			d.within("share "+share.Path, func() { diffSettings(d, shareSettings, old[i], share) })
			continue
		}
		change := Change{Text: fmt.Sprintf("%sshare %s is new", d.subject, share.Path), Effect: EffectNextStart, Service: d.service}
		if !share.Optional {
			change.Consequence = fmt.Sprintf("from now on, only a node that has mounted %s at %s is a candidate", share.Source, share.Mount)
		}
		d.add(change)
	}
}
