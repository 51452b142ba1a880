package config

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The default time limits of a service. A front-end starts within seconds and stops in three. The
// limits allow for a cold cache and a check of the file system.
const (
	defaultStartLimit = 2 * time.Minute
	defaultStopLimit  = 30 * time.Second
)

// The defaults of a probe. With core.DefaultProbeFailures in a row a dead service is noticed within
// 6 s, and a short pause is ignored.
const (
	defaultProbeInterval = 2 * time.Second
	defaultProbeTimeout  = 2 * time.Second
	opennebulaPort       = 2633
)

func readService(s section, cluster string) servicePart {
	part := servicePart{at: s}
	part.Name = core.ServiceName(s.label("name", maxServiceName))
	part.Volume = readVolume(s.table("volume"), cluster+"/"+string(part.Name))
	network := s.table("network")
	part.Network = readNetwork(network, cluster, string(part.Name))
	part.MoveAfter = readMoveAfter(network)
	for _, probe := range s.list("probe") {
		part.Probes = append(part.Probes, readProbe(probe))
	}
	part.Nodes = nodeNames(s.strings("nodes"))
	part.Prefer = nodeNames(s.strings("prefer"))
	if s.has("fencing") {
		policy := readPolicy(s.table("fencing"))
		part.Policy = &policy
	}
	if s.has("backup") {
		part.Backup = readBackup(s.table("backup"))
	}
	part.Restart = readRestart(s.table("restart"))
	frontEnd := s.table("opennebula")
	part.Reconcile, part.Guests = readReconcile(frontEnd), readGuests(frontEnd)
	part.StartLimit = s.duration("start_limit", defaultStartLimit)
	part.StopLimit = s.duration("stop_limit", defaultStopLimit)
	return part
}

func nodeNames(texts []string) []core.NodeName {
	var names []core.NodeName
	for _, text := range texts {
		names = append(names, core.NodeName(text))
	}
	return names
}

// The links that udev makes for a LUN: with an NAA identifier of 8 or 16 bytes, with an EUI-64 of 8, 12 or 16 bytes,
// and with a T10 vendor identifier.
var (
	naaLink = regexp.MustCompile("^" + core.LUNPrefix + "([0-9a-f]{16}){1,2}$")
	euiLink = regexp.MustCompile("^" + core.SCSIPrefix + "2([0-9a-f]{8}){2,4}$")
	t10Link = regexp.MustCompile("^" + core.SCSIPrefix + `1[\w#+.:=@-]{1,249}$`)

	partitionLink = regexp.MustCompile(`-part[0-9]+$`)
)

// lunLink returns the link in udev's spelling, and whether it is that of a whole LUN.
func lunLink(text string) (link string, ok bool) {
	if t10Link.MatchString(text) {
		return text, !partitionLink.MatchString(text)
	}
	link = strings.ToLower(text)
	return link, naaLink.MatchString(link) || euiLink.MatchString(link)
}

func readLUN(s section, owner string) core.VolumeSpec {
	link, ok := lunLink(s.str("lun", ""))
	volume := core.VolumeSpec{LUN: link, Owner: owner, FS: s.oneOf("fs", "ext4", "ext4", "xfs")}
	if volume.Thin = s.boolean("thin"); volume.Thin {
		volume.Snapshots = readSnapshots(s)
	}
	if !ok {
		s.problem("lun", fmt.Sprintf("%s is %q: write the whole LUN as %s…, which is the same on each node. `lsblk -o NAME,SIZE,WWN` shows the digits. "+
			"For a LUN without a WWN, write its link %s2… or %[4]s1…", s.fullKey("lun"), volume.LUN, core.LUNPrefix, core.SCSIPrefix))
	}
	return volume
}

func readVolume(s section, owner string) core.VolumeSpec {
	if s.has("lun") && !s.has("pool") && !s.has("image") {
		return readLUN(s, owner)
	}
	if s.str("lun", "") != "" {
		s.problem("lun", s.path+" has either lun, or pool and image")
	}
	if s.boolean("thin") {
		s.problem("thin", s.fullKey("thin")+" is only for a LUN: an image of Ceph has snapshots without it")
	}
	volume := core.VolumeSpec{
		Pool:      s.required("pool", "rbd"),
		Namespace: s.str("namespace", ""),
		Image:     s.required("image", "frontend"),
		FS:        s.oneOf("fs", "ext4", "ext4", "xfs"),
		Mapper:    s.oneOf("mapper", "krbd", "krbd", "librbd"),
	}
	volume.Snapshots = readSnapshots(s)
	if s.has("cache") {
		volume.Cache = readCache(s.table("cache"), volume.Mapper)
	}
	for _, part := range []struct{ key, text string }{{"pool", volume.Pool}, {"namespace", volume.Namespace}, {"image", volume.Image}} {
		if strings.ContainsAny(part.text, "/@ \t\n\x00") {
			s.problem(part.key, fmt.Sprintf("%s is %q: it must not contain /, @ or blanks", s.fullKey(part.key), part.text))
		}
	}
	return volume
}

func readNetwork(s section, cluster, service string) core.NetworkSpec {
	network := core.NetworkSpec{Bridge: s.required("bridge", "br0"), MAC: deriveMAC(cluster, service)}
	if len(network.Bridge) > 15 || strings.ContainsAny(network.Bridge, "/ \t\n\x00") {
		s.problem("bridge", fmt.Sprintf("%s is %q: that is not a valid name of an interface", s.fullKey("bridge"), network.Bridge))
	}
	if text := s.str("mac", network.MAC); text != network.MAC {
		network.MAC = readMAC(s, "mac", text)
	}
	network.Addresses = readPrefixes(s)
	if text := s.str("gateway", ""); text != "" {
		network.Gateway = readGateway(s, text, network.Addresses)
	}
	return network
}

// minMoveAfter is more than it takes to notice that a gateway is silent.
const minMoveAfter = 15 * time.Second

// readMoveAfter returns 0 for the default, which older versions know too.
func readMoveAfter(s section) time.Duration {
	limit := s.duration("move_after", core.DefaultMoveAfter)
	if limit < minMoveAfter {
		s.problem("move_after", fmt.Sprintf("%s is %s: use at least %s, and more than the reboot of a switch takes",
			s.fullKey("move_after"), FormatDuration(limit), FormatDuration(minMoveAfter)))
	}
	if limit == core.DefaultMoveAfter {
		return 0
	}
	return limit
}

func readMAC(s section, key, text string) string {
	address, err := net.ParseMAC(text)
	if err != nil || len(address) != 6 {
		s.problem(key, fmt.Sprintf("%s is %q: it must be a MAC address such as \"02:00:5e:10:00:01\"", s.fullKey(key), text))
		return text
	}
	if address[0]&1 != 0 {
		s.problem(key, fmt.Sprintf("%s is %s, a multicast address: the second digit must be even", s.fullKey(key), address))
	}
	return address.String()
}

func readPrefixes(s section) []netip.Prefix {
	var list []netip.Prefix
	for _, p := range s.texts("addresses") {
		prefix, err := netip.ParsePrefix(p.text)
		switch {
		case err != nil:
			s.r.add(p.place, "%s: %q is not an address with its prefix length, such as \"10.0.0.10/24\"", s.fullKey("addresses"), p.text)
		case prefix.Addr().IsUnspecified() || prefix.Addr().IsMulticast() || !prefix.IsSingleIP() && prefix.Masked().Addr() == prefix.Addr() && prefix.Bits() < prefix.Addr().BitLen()-1:
			s.r.add(p.place, "%s: %s is the address of a network, not of a container", s.fullKey("addresses"), prefix)
		default:
			list = append(list, prefix)
		}
	}
	if !s.has("addresses") || s.isEmpty("addresses") {
		s.problem("addresses", fmt.Sprintf("%s is missing: addresses = [\"10.0.0.10/24\"]", s.fullKey("addresses")))
	}
	return list
}

func readGateway(s section, text string, addresses []netip.Prefix) netip.Addr {
	gateway, err := netip.ParseAddr(text)
	if err != nil {
		s.problem("gateway", fmt.Sprintf("%s is %q: it must be an IP address", s.fullKey("gateway"), text))
		return netip.Addr{}
	}
	for _, prefix := range addresses {
		if prefix.Contains(gateway) || gateway.IsLinkLocalUnicast() {
			return gateway
		}
	}
	if len(addresses) > 0 {
		s.problem("gateway", fmt.Sprintf("%s is %s, which is in none of the networks of addresses", s.fullKey("gateway"), gateway))
	}
	return gateway
}

// probeKinds are the kinds of probes.
var probeKinds = []string{"tcp", "http", "opennebula", "raftstatus", "exec"}

func readProbe(s section) core.ProbeSpec {
	probe := core.ProbeSpec{
		Kind:     s.oneOf("kind", "", append([]string{}, probeKinds...)...),
		Path:     s.str("path", ""),
		Command:  s.strings("command"),
		User:     s.str("user", ""),
		Password: s.str("password", ""),
		Interval: s.duration("interval", defaultProbeInterval),
		Timeout:  s.duration("timeout", defaultProbeTimeout),
		Failures: s.number("failures", core.DefaultProbeFailures, 1, 1000),
		Action:   s.str("action", ""),
	}
	if probe.Action != "" && probe.Action != core.ActionWarn {
		s.problem("action", fmt.Sprintf("%s is %q: write %q for a probe that only warns, or leave it out", s.fullKey("action"), probe.Action, core.ActionWarn))
	}
	port := 0
	if probe.Kind == "opennebula" || probe.Kind == "raftstatus" {
		port = opennebulaPort
	}
	probe.Port = s.number("port", port, 1, 65535)
	switch {
	case probe.Kind == "exec" && len(probe.Command) == 0:
		s.problem("command", `an exec probe needs a command: command = ["/usr/bin/true"]`)
	case (probe.Kind == "tcp" || probe.Kind == "http") && probe.Port == 0:
		s.problem("port", fmt.Sprintf("a %s probe needs a port", probe.Kind))
	case probe.Kind == "http" && probe.Path == "":
		probe.Path = "/"
	}
	return probe
}

func readRestart(s section) core.RestartSpec {
	restart := DefaultRestart()
	restart.Failures = s.number("failures", restart.Failures, 1, 1000)
	restart.Window = s.duration("window", restart.Window)
	restart.Backoff = s.duration("backoff", restart.Backoff)
	restart.MaxBackoff = s.duration("max_backoff", max(restart.MaxBackoff, restart.Backoff))
	if restart.MaxBackoff < restart.Backoff {
		s.problem("max_backoff", fmt.Sprintf("%s is %s, less than backoff, which is %s",
			s.fullKey("max_backoff"), FormatDuration(restart.MaxBackoff), FormatDuration(restart.Backoff)))
	}
	return restart
}

// checkLUNs refuses what the agents for Pacemaker do not have.
func checkLUNs(doc document) {
	for _, service := range doc.services {
		if service.Volume.LUN != "" && doc.manager == core.ManagerPacemaker {
			service.at.table("volume").problem("lun", `a LUN can't be used with manager = "pacemaker"`)
		}
	}
}
