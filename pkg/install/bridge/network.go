package bridge

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// This file lists what works on a port, so that a change can be compared with it, and a revert can put it back.

// item is an address, a route, or the membership of a VLAN in a bridge.
type item struct {
	Device string
	Text   string // for the operator, and for the comparison
	// Label is that of an address, if it differs from Device.
	Label string `json:",omitempty"`
	// Repair is the command that adds the item. It is empty for one that only a daemon may add, such as a lease.
	Repair []string `json:",omitempty"`
}

// listedLink is an interface in the output of `ip -json -details address`.
type listedLink struct {
	Name     string `json:"ifname"`
	Parent   string `json:"link"`
	Master   string
	LinkInfo struct {
		Kind string `json:"info_kind"`
	}
	Addresses []struct {
		Local, Scope, Label                       string
		PrefixLen                                 int
		Dynamic, Temporary, Deprecated, DADFailed bool
	} `json:"addr_info"`
}

// listedRoute is a route in the output of `ip -json route`.
type listedRoute struct {
	Dst, Gateway, Dev, Protocol, Table, PrefSrc string
	Metric                                      int
	Flags                                       []string
	NextHops                                    []listedRoute
}

// readNetwork returns the items of some interfaces, and of the VLANs on them.
func readNetwork(ctx context.Context, devices ...string) ([]item, error) {
	var links []listedLink
	if err := askIP(ctx, &links, "-details", "address"); err != nil {
		return nil, err
	}
	items, devices := linkItems(links, devices)
	for _, family := range []string{"-4", "-6"} {
		var routes []listedRoute
		if err := askIP(ctx, &routes, family, "route", "show", "table", "all"); err != nil {
			return nil, err
		}
		items = append(items, routeItems(routes, family, devices)...)
	}
	return items, nil
}

func askIP(ctx context.Context, result any, args ...string) error {
	out, err := ask(ctx, append([]string{"ip", "-json"}, args...)...)
	if err == nil {
		err = json.Unmarshal([]byte(out), result)
	}
	if err != nil {
		return fmt.Errorf("read the addresses and routes: %w", err)
	}
	return nil
}

// linkItems also returns the devices together with their VLANs.
func linkItems(links []listedLink, devices []string) (items []item, withVLANs []string) {
	for _, link := range links {
		isVLAN := link.LinkInfo.Kind == "vlan" && slices.Contains(devices, link.Parent)
		if !isVLAN && !slices.Contains(devices, link.Name) {
			continue
		}
		withVLANs = append(withVLANs, link.Name)
		if isVLAN && link.Master != "" {
			items = append(items, item{
				Device: link.Name, Text: "its place in " + link.Master, Repair: []string{"ip", "link", "set", link.Name, "up", "master", link.Master},
			})
		}
		for _, a := range link.Addresses {
			prefix, err := netip.ParsePrefix(fmt.Sprint(a.Local, "/", a.PrefixLen))
			isPassing := a.Temporary || a.DADFailed || (a.Deprecated && a.Dynamic)
			if err != nil || isPassing || (prefix.Addr().Is6() && a.Scope == "link") {
				continue
			}
			found := item{Device: link.Name, Text: "the address " + prefix.String()}
			if a.Label != link.Name {
				found.Label = a.Label
			}
			switch {
			case !a.Dynamic:
				found.Repair = []string{"ip", "address", "add", prefix.String(), "dev", link.Name}
			case prefix.Addr().Is6(): // an autoconfigured address may differ on a bridge
				found.Text = "an address in " + prefix.Masked().String()
			}
			items = append(items, found)
		}
	}
	return items, withVLANs
}

func routeItems(routes []listedRoute, family string, devices []string) []item {
	var items []item
	for _, route := range routes {
		if route.Protocol == "kernel" || route.Protocol == "redirect" { // they follow from the addresses, or expire
			continue
		}
		for _, hop := range append(route.NextHops, route) {
			if !slices.Contains(devices, hop.Dev) {
				continue
			}
			words := []string{route.Dst}
			if hop.Gateway != "" {
				words = append(words, "via", hop.Gateway)
			}
			if route.Table != "" {
				words = append(words, "table", route.Table)
			}
			found := item{Device: hop.Dev, Text: "the route " + strings.Join(words, " ")}
			if protocol := cmp.Or(route.Protocol, "boot"); len(route.NextHops) == 0 && (protocol == "boot" || protocol == "static") {
				found.Repair = slices.Concat([]string{"ip", family, "route", "add"}, words, route.options(protocol))
			}
			items = append(items, found)
		}
	}
	// A gateway may be reachable only through a route without one.
	slices.SortStableFunc(items, func(a, b item) int {
		return cmp.Compare(slices.Index(a.Repair, "via"), slices.Index(b.Repair, "via"))
	})
	return items
}

func (r listedRoute) options(protocol string) []string {
	options := []string{"dev", r.Dev, "metric", fmt.Sprint(r.Metric), "protocol", protocol}
	if r.PrefSrc != "" {
		options = append(options, "src", r.PrefSrc)
	}
	if slices.Contains(r.Flags, "onlink") {
		options = append(options, "onlink")
	}
	return options
}

// missing returns the items of before that are not among the present ones. Those of a port are expected on heir.
func missing(before, present []item, port, heir string) []item {
	var lost []item
	for _, was := range before {
		if was.Device == port {
			was.Device = heir
		}
		if !slices.ContainsFunc(present, func(is item) bool { return is.Device == was.Device && is.Text == was.Text }) {
			lost = append(lost, was)
		}
	}
	return lost
}

// describe returns a sentence such as "br0 lacks the address 10.0.0.2/24".
func describe(lost []item) string {
	const most = 3
	var texts []string
	for _, one := range lost[:min(len(lost), most)] {
		texts = append(texts, one.Device+" lacks "+one.Text)
	}
	if len(lost) > most {
		texts = append(texts, fmt.Sprintf("%d more are missing", len(lost)-most))
	}
	return strings.Join(texts, ", and ")
}
