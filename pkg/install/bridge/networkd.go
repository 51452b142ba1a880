package bridge

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// networkdDir contains the administrator's files for systemd-networkd.
const networkdDir = "/etc/systemd/network"

// link is what `networkctl status` reports about an interface.
type link struct {
	file string // from which it is configured; empty: networkd does not manage it
	// the interface's DHCP identities, in decimal; empty without DHCP
	iaid, iaid6 string
}

// dhcpIdentity returns the settings with which DHCP servers give the link's addresses to the bridge. networkd
// derives the default identity of a card from its slot, and that of a bridge from its MAC address.
func (l link) dhcpIdentity() []section {
	var all []section
	if l.iaid != "" {
		all = append(all, section{"DHCPv4", []string{"IAID=" + l.iaid}})
	}
	if l.iaid6 != "" {
		all = append(all, section{"DHCPv6", []string{"IAID=" + l.iaid6}})
	}
	return all
}

var clientID = regexp.MustCompile(`IAID:(0x[0-9a-fA-F]+)`)

func parseNetworkctl(text string) link {
	var l link
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(line, ":")
		value = strings.TrimSpace(value)
		switch strings.TrimSpace(name) {
		case "Network File":
			if filepath.IsAbs(value) {
				l.file = value
			}
		case "DHCP4 Client ID":
			if id := clientID.FindStringSubmatch(value); id != nil {
				l.iaid = decimal(id[1])
			}
		case "DHCP6 Client IAID":
			l.iaid6 = decimal(value)
		}
	}
	return l
}

// decimal returns a number of 32 bits as networkd reads it, or "".
func decimal(text string) string {
	number, err := strconv.ParseUint(text, 0, 32)
	if err != nil {
		return ""
	}
	return strconv.FormatUint(number, 10)
}

func askNetworkctl(ctx context.Context, name string) link {
	out, err := ask(ctx, "networkctl", "status", "--no-pager", "--lines=0", name)
	if err != nil {
		return link{}
	}
	return parseNetworkctl(out)
}

// section is a part of a unit file: its name and its lines.
type section struct {
	name  string
	lines []string
}

func parseUnit(text string) []section {
	var all []section
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "[") && strings.HasSuffix(line, "]") {
			all = append(all, section{name: line[1 : len(line)-1]})
		} else if len(all) > 0 && line != "" {
			all[len(all)-1].lines = append(all[len(all)-1].lines, line)
		}
	}
	return all
}

var (
	// portSections belong to the interface below the bridge (systemd.network(5)).
	portSections = []string{"Link", "SR-IOV", "QDisc", "CAN"}
	// portSettings are the keys in [Network] that belong to the interface below the bridge.
	portSettings = []string{"VLAN", "MACVLAN", "MACVTAP", "IPVLAN", "IPVTAP", "LLDP", "EmitLLDP", "BindCarrier", "Description"}
)

// networkdFiles returns the files that replace old for the port: for the port, the bridge itself, and
// the bridge's addresses. Their names sort before any other, because networkd uses the first file that
// matches an interface.
func networkdFiles(dir, text, port, bridge, mac string, was link) []File {
	own := section{name: "Network", lines: []string{"Bridge=" + bridge, "LinkLocalAddressing=no"}}
	link := []section{{"Match", []string{"Name=" + port}}}
	addresses := []section{{"Match", []string{"Name=" + bridge}}}
	for _, s := range parseUnit(text) {
		switch {
		case s.name == "Match":
		case slices.Contains(portSections, s.name):
			link = append(link, s)
		case s.name == "Network":
			moved := section{name: s.name}
			for _, line := range s.lines {
				key, _, _ := strings.Cut(line, "=")
				if slices.Contains(portSettings, strings.TrimSpace(key)) {
					own.lines = append(own.lines, line)
				} else {
					moved.lines = append(moved.lines, line)
				}
			}
			addresses = append(addresses, moved)
		default:
			addresses = append(addresses, s)
		}
	}
	addresses = append(addresses, was.dhcpIdentity()...)
	netdev := []section{{"NetDev", []string{"Name=" + bridge, "Kind=bridge", "MACAddress=" + mac}}, {"Bridge", []string{"STP=no", "ForwardDelaySec=0"}}}
	file := func(name, what string, sections []section) File {
		return File{Path: filepath.Join(dir, name), New: "# " + what + "\n" + writeUnit(sections), Created: true, Mode: 0o644}
	}
	return []File{
		file("0-"+bridge+".netdev", "The bridge into the front-end's network.", netdev),
		file("0-"+bridge+"-port.network", port+" is a port of "+bridge+". This file replaces "+was.file+" for it.", append(link, own)),
		file("0-"+bridge+".network", "The addresses that "+port+" had in "+was.file+".", addresses),
	}
}

func writeUnit(sections []section) string {
	var b strings.Builder
	for _, s := range sections {
		fmt.Fprintf(&b, "\n[%s]\n", s.name)
		for _, line := range s.lines {
			b.WriteString(line + "\n")
		}
	}
	return b.String()
}

// networkd plans the change with new files for systemd-networkd. Existing ones stay as they are.
func (p Plan) networkd(l link, mac string) (Plan, error) {
	p.Tool = "systemd-networkd"
	text, err := os.ReadFile(l.file)
	if err != nil {
		return p, err
	}
	for _, dir := range []string{networkdDir, "/run/systemd/network", "/usr/lib/systemd/network"} {
		if more, _ := filepath.Glob(filepath.Join(dir, filepath.Base(l.file)+".d", "*.conf")); len(more) > 0 {
			return p, byHand("%s is a drop-in for %s", more[0], l.file)
		}
	}
	p.Files = networkdFiles(networkdDir, string(text), p.Port, p.Bridge, mac, l)
	for _, f := range p.Files {
		if _, err := os.Stat(f.Path); err == nil {
			return p, byHand("%s already exists", f.Path)
		}
	}
	reload := []string{"networkctl", "reload"}
	p.After = [][]string{reload}
	p.Undo = [][]string{{"ip", "link", "delete", p.Bridge}}
	p.Restore = [][]string{reload, {"networkctl", "reconfigure", p.Port}}
	return p, nil
}
