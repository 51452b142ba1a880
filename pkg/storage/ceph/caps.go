package ceph

import (
	"cmp"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Use is a pool, or a namespace in it, that keepone's Ceph user needs.
type Use struct {
	Pool      string
	Namespace string // empty: all of the pool
	ReadOnly  bool   // it has an image that a volume was cloned from, or the disks of virtual machines
}

func (u Use) cap() string {
	text := "profile rbd"
	if u.ReadOnly {
		text += "-read-only"
	}
	text += " pool=" + capWord(u.Pool)
	if u.Namespace != "" {
		text += " namespace=" + capWord(u.Namespace)
	}
	return text
}

// capWord quotes a name if Ceph would not read it as one word of a cap.
func capWord(name string) string {
	if strings.Trim(strings.ToLower(name), "abcdefghijklmnopqrstuvwxyz0123456789_.-") == "" {
		return name
	}
	return `"` + name + `"`
}

// Volumes returns the uses that the volumes' settings name. Only Ceph knows the pools of an image's
// data and of the images that it was cloned from.
func Volumes(spec core.Spec) []Use {
	var uses []Use
	for _, svc := range spec.Services {
		if svc.Volume.LUN == "" {
			uses = append(uses, Use{Pool: svc.Volume.Pool, Namespace: svc.Volume.Namespace})
		}
	}
	return uses
}

// Right is a capability of keepone's Ceph user on the monitors.
type Right struct {
	Cap     string
	Reason  string            // what keepone needs it for
	lacking func(Access) bool // nil: only its use shows it
}

// Rights are all caps for the monitors.
var Rights = []Right{
	{"profile rbd", "use images, and put a lost node's client on the blocklist", nil},
	{
		`allow command "osd blocklist" with blocklistop=rm`,
		"release a host from its storage fence, and replace a blocklist entry that would expire too soon",
		func(a Access) bool { return !a.FixesBlocklist },
	},
	{`allow command "osd down"`, "mark the OSDs of a lost node down", func(a Access) bool { return !a.MarksDown }},
	{
		`allow command "osd set-group" with flags=noout`,
		"keep the data on the OSDs of a node that is powered off for a roll or a low battery",
		nil,
	},
	{`allow command "osd unset-group" with flags=noout`, "clear the noout flag again", nil},
}

// Caps are the caps of keepone's user.
type Caps struct {
	Mon, OSD, Mgr string
}

// NewCaps returns the caps for all uses.
func NewCaps(uses []Use) Caps {
	var mon, osd []string
	for _, right := range Rights {
		mon = append(mon, right.Cap)
	}
	for _, u := range distinct(uses) {
		osd = append(osd, u.cap())
	}
	return Caps{Mon: strings.Join(mon, ", "), OSD: strings.Join(osd, ", "), Mgr: "allow r"}
}

// distinct sorts the uses and removes those that another one includes.
func distinct(uses []Use) []Use {
	sorted := slices.SortedFunc(slices.Values(uses), func(a, b Use) int {
		return cmp.Or(strings.Compare(a.Pool, b.Pool), strings.Compare(a.Namespace, b.Namespace))
	})
	var kept []Use
	for i, u := range sorted {
		includes := func(v Use) bool {
			coversNamespace := v.Namespace == "" || v.Namespace == u.Namespace
			coversAccess := !v.ReadOnly || u.ReadOnly
			return v.Pool == u.Pool && coversNamespace && coversAccess
		}
		equal := func(v Use) bool { return v == u }
		if !slices.ContainsFunc(sorted, func(v Use) bool { return v != u && includes(v) }) && !slices.ContainsFunc(sorted[:i], equal) {
			kept = append(kept, u)
		}
	}
	return kept
}
