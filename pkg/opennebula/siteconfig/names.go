package siteconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file checks that the container resolves the names of the hosts. A new container knows only its own name.

const (
	hostsFile = "/etc/hosts"
	// lookupsAtOnce is the number of names that are looked up concurrently.
	lookupsAtOnce = 64
	// notFound is the exit code of getent for an unknown name.
	notFound = 2
)

// lookupScript prints a line for each name: the name, the exit code of getent, and the first address.
const lookupScript = `for name; do
	(found=$(timeout 5 getent ahosts "$name" 2>/dev/null); code=$?; set -- $found; echo "$name $code $1") &
done
wait`

// validName matches what may be written to /etc/hosts, and passed to getent.
var validName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,252}$`)

// lookup is the result for one name.
type lookup struct {
	code    int
	address netip.Addr
}

func (s *Site) lookUpNames(ctx context.Context, names []string) (map[string]lookup, error) {
	all := map[string]lookup{}
	for batch := range slices.Chunk(names, lookupsAtOnce) {
		code, output, err := s.Files.Exec(ctx, oned.User{}, append([]string{"/bin/sh", "-c", lookupScript, "sh"}, batch...), nil)
		if err != nil {
			return nil, fmt.Errorf("look up names in the container: %w", err)
		}
		for line := range strings.Lines(output) {
			fields := append(strings.Fields(line), "", "", "")
			if exit, err := strconv.Atoi(fields[1]); err == nil {
				address, _ := netip.ParseAddr(fields[2]) // there is none after a failure
				all[fields[0]] = lookup{exit, address}
			}
		}
		if slices.ContainsFunc(batch, func(name string) bool { _, has := all[name]; return !has }) {
			return nil, fmt.Errorf("look up names in the container: exit code %d: %s", code, xmlrpc.Excerpt(output))
		}
	}
	return all, nil
}

// neededNames returns the names that the container must resolve. Until OpenNebula has hosts, these are the machines of the
// cluster document, so that `onehost create` works.
func (s *Site) neededNames(hosts []oned.Host, datastores []oned.CephDatastore) []string {
	var names []string
	for _, host := range hosts {
		if host.State != oned.HostOffline {
			names = append(names, host.Name)
		}
	}
	if len(hosts) == 0 {
		for _, machine := range s.Spec.Machines() {
			if !machine.Witness {
				names = append(names, cmp.Or(machine.HostName, string(machine.Name)))
			}
		}
	}
	for _, d := range datastores {
		names = append(names, d.Bridges...)
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		_, err := netip.ParseAddr(name)
		return err == nil || !validName.MatchString(name)
	})
	slices.Sort(names)
	return slices.Compact(names)
}

func (s *Site) checkNames(ctx context.Context) []finding {
	hosts, err := s.API.Hosts(ctx)
	datastores, err2 := s.API.CephDatastores(ctx)
	if err := errors.Join(err, err2); err != nil {
		return []finding{unchecked("names", err)}
	}
	names := s.neededNames(hosts, datastores)
	results, err := s.lookUpNames(ctx, names)
	if err != nil {
		return []finding{unchecked("names", err)}
	}
	var problems []finding
	var unanswered []string
	for _, name := range names {
		result := results[name]
		switch {
		case result.code == notFound:
			problems = append(problems, s.unknownName(name, hosts))
		case result.code != 0:
			unanswered = append(unanswered, name)
		case result.address.IsLoopback() || s.isOwn(result.address):
			problems = append(problems, bad("name "+name, "the container resolves it to %s, which is the container itself. Correct %s there", result.address, hostsFile))
		}
	}
	if len(unanswered) > 0 {
		problems = append(problems, note("names", "%d of %d are not checked, because `getent ahosts %s` in the container failed or took more than 5 s. Check /etc/resolv.conf there",
			len(unanswered), len(names), unanswered[0]))
	}
	if len(problems) > 0 {
		return problems
	}
	return []finding{fine("names", "the container resolves the names of all hosts")}
}

// unknownName returns the finding for a name that the container does not resolve.
func (s *Site) unknownName(name string, hosts []oned.Host) finding {
	what := "name " + name
	if slices.ContainsFunc(hosts, func(h oned.Host) bool { return h.Name == name && h.State == oned.HostMonitored }) {
		return note(what, "the container can't resolve it, although OpenNebula monitors this host. That is correct only if oneadmin's SSH configuration has its address")
	}
	found := bad(what, "the container can't resolve it, so OpenNebula can't log in there")
	if len(hosts) == 0 {
		found = note(what, "the container can't resolve it, so it can't become a host of OpenNebula")
	}
	address, ok := s.nodeAddress(name)
	if !ok {
		found.text += ". Add it to " + hostsFile + " in the container, or to DNS"
		return found
	}
	return found.withFix(func(ctx context.Context) (string, error) {
		text, err := s.Files.Read(ctx, hostsFile)
		if err != nil {
			return "", err
		}
		line := address.String() + " " + name
		if slices.Contains(strings.Split(text, "\n"), line) {
			return "", fmt.Errorf("%s already contains it: check the line for hosts in /etc/nsswitch.conf", hostsFile)
		}
		// The C library reads a carriage return as a blank.
		err = s.Files.Edit(ctx, hostsFile, text, appendLine(text, line))
		return fmt.Sprintf("Added %q to %s.", line, hostsFile), err
	})
}

// nodeAddress returns the address by which the container reaches a node: the link in the service's own network, or the
// node's only link. It returns false if the name is not a node's, or if the choice is open.
func (s *Site) nodeAddress(name string) (netip.Addr, bool) {
	machine, _ := s.Spec.MachineOf(name)
	at := slices.IndexFunc(s.Spec.Nodes, func(n core.NodeSpec) bool { return n.Name == machine })
	if at < 0 {
		return netip.Addr{}, false
	}
	links := s.Spec.Nodes[at].Links
	for _, link := range links {
		if slices.ContainsFunc(s.Service.Network.Addresses, func(p netip.Prefix) bool { return p.Contains(link) }) {
			return link, true
		}
	}
	if len(links) == 1 {
		return links[0], true
	}
	return netip.Addr{}, false
}
