//go:build cgo

package lxc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/share"
)

// checkShares returns within share.Timeout.
func checkShares(shares []core.ShareSpec) []share.Result {
	return new(share.Monitor).Check(context.Background(), shares)
}

// shareItems returns the configuration that gives the container its shares, whose states are in results. It
// fails if a share that is not optional can't be used, because OpenNebula would take the empty mount point
// for its datastore.
func shareItems(shares []core.ShareSpec, results []share.Result) (items [][2]string, err error) {
	order := make([]int, len(shares)) // a share comes before those inside it
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(shares[a].Path, shares[b].Path) })
	var empty []string
	for _, i := range order {
		s, result := shares[i], results[i]
		isInEmpty := slices.ContainsFunc(empty, func(dir string) bool { return strings.HasPrefix(s.Path, dir+"/") })
		switch {
		case result.Problem != nil && !s.Optional:
			return nil, fail(fault.CodeContainerConfig, "%s", result.Problem.Refusal())
		case isInEmpty && !s.Optional:
			return nil, fail(fault.CodeContainerConfig, "the share at %s is inside an optional share that can't be used: make both optional", s.Path)
		case isInEmpty: // it has no mount point
		case result.Problem != nil:
			empty = append(empty, s.Path)
			items = append(items, emptyEntry(s))
		default:
			items = append(items, bindEntry(s), shareHook(s, result.Mount))
		}
	}
	return items, nil
}

// mountEscaper escapes a path as fstab and /proc/PID/mountinfo do.
var mountEscaper = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`)

func targetOf(s core.ShareSpec) string { return mountEscaper.Replace(strings.TrimPrefix(s.Path, "/")) }

func bindEntry(s core.ShareSpec) [2]string {
	options := "bind,create=dir"
	if s.ReadOnly {
		options += ",ro"
	}
	return [2]string{"lxc.mount.entry", fmt.Sprintf("%s %s none %s 0 0", mountEscaper.Replace(s.Mount), targetOf(s), options)}
}

// emptyEntry covers the path of a missing share, so that no image is written to the volume instead.
func emptyEntry(s core.ShareSpec) [2]string {
	return [2]string{"lxc.mount.entry", fmt.Sprintf("keepone-missing-share %s tmpfs ro,mode=755,size=4k,create=dir 0 0", targetOf(s))}
}

// shareHook returns the hook that fails the start, before the container's init runs, unless LXC has bound the
// mount that was checked. The share may have been unmounted since. That matters most when the container reboots,
// because LXC then binds the mount point again by itself.
func shareHook(s core.ShareSpec, m share.Mount) [2]string {
	line := fmt.Sprintf(" %s %s %s ", m.Device, mountEscaper.Replace(m.Root), mountEscaper.Replace(s.Path))
	message := fmt.Sprintf("the share %s is not mounted at %s any more", s.Source, s.Mount)
	const script = `grep -qF -e "$1" "/proc/$LXC_PID/mountinfo" || { printf '%s\n' "$2"; exit 1; }`
	return [2]string{"lxc.hook.start-host", shell.Join("/bin/sh", "-c", script, "sh", line, message)}
}
