package scheduler

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/cibxml"
)

// The scheduler takes every fence for a success, and pacemaker-fenced can't be asked about a copy of the CIB. So this file
// selects the devices for a node by the rules of that daemon.

// canFence reports whether Pacemaker has a usable device for a node.
func (o outcome) canFence(host string) bool {
	if isFalse(cmp.Or(o.cib.Property("fencing-enabled"), o.cib.Property("stonith-enabled"))) {
		return true // keepone fences the node by itself
	}
	levels := o.levelsOf(host)
	if len(levels) == 0 {
		return slices.ContainsFunc(o.after.Resources, func(r crm.Resource) bool { return o.isUsable(r.ID, host) })
	}
	isUnusable := func(device string) bool { return !o.isUsable(strings.TrimSpace(device), host) }
	return slices.ContainsFunc(levels, func(level *cibxml.Element) bool {
		return !slices.ContainsFunc(strings.Split(level.Value("devices"), ","), isUnusable)
	})
}

// levelsOf returns the fencing levels of a node. Those with its name take precedence over those with a pattern or an attribute.
func (o outcome) levelsOf(host string) []*cibxml.Element {
	var named, matching []*cibxml.Element
	for level := range o.cib.All("fencing-level") {
		switch {
		case strings.EqualFold(level.Value("target"), host):
			named = append(named, level)
		case matches(level.Value("target-pattern"), host), o.hasAttribute(host, level.Value("target-attribute"), level.Value("target-value")):
			matching = append(matching, level)
		}
	}
	if len(named) > 0 {
		return named
	}
	return matching
}

// matches reports whether a pattern, which is not anchored, matches a name.
func matches(pattern, host string) bool {
	expression, err := regexp.CompilePOSIX(pattern)
	return pattern != "" && err == nil && expression.MatchString(host)
}

// hasAttribute reports whether a node has a permanent attribute with a value.
func (o outcome) hasAttribute(host, name, value string) bool {
	for node := range o.cib.Section("nodes").All("node") {
		if node.Value("uname") == host {
			return value != "" && node.Parameter(name) == value
		}
	}
	return false
}

// isUsable reports whether a fence device is meant for a node, and is neither disabled nor banned from all other nodes.
func (o outcome) isUsable(device, target string) bool {
	definition := o.cib.ByID("primitive", device)
	if definition == nil || definition.Value("class") != "stonith" || !isMeantFor(definition, target) {
		return false
	}
	return slices.ContainsFunc(o.after.Resources, func(r crm.Resource) bool {
		isOnlyUnmanaged := !r.Managed && !strings.EqualFold(r.TargetRole, "Stopped") // a device need not be started to be used
		return r.ID == device && (isOnlyUnmanaged || runsOn(o.after, device) != "")
	})
}

// isMeantFor reports whether the list or the map of a device names a node. It returns true if Pacemaker asks the device instead.
func isMeantFor(device *cibxml.Element, target string) bool {
	isSeparator := func(r rune) bool { return strings.ContainsRune(" ,;\t", r) }
	hosts := strings.FieldsFunc(device.Parameter("pcmk_host_list"), isSeparator)
	for entry := range strings.FieldsFuncSeq(device.Parameter("pcmk_host_map"), isSeparator) {
		if end := strings.IndexAny(entry, ":="); end > 0 { // otherwise it is a further port of the entry before
			hosts = append(hosts, entry[:end])
		}
	}
	check := device.Parameter("pcmk_host_check")
	isStatic := strings.EqualFold(check, "static-list") || (check == "" && len(hosts) > 0)
	return !isStatic || slices.ContainsFunc(hosts, func(host string) bool { return strings.EqualFold(host, target) })
}

func isFalse(value string) bool {
	return slices.Contains([]string{"false", "no", "off", "n", "0"}, strings.ToLower(value))
}
