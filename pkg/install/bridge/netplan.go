package bridge

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// movedKeys are the settings of netplan that belong to the interface with the addresses.
var movedKeys = []string{
	"addresses", "gateway4", "gateway6", "nameservers", "routes", "routing-policy", "dhcp4", "dhcp6", "dhcp4-overrides", "dhcp6-overrides",
	"dhcp-identifier", "accept-ra", "link-local", "ipv6-privacy", "ipv6-address-generation", "ipv6-address-token", "ipv6-mtu", "critical",
}

// bridgeNetplan returns the file with the addresses of port moved to a new bridge on it. It returns
// false if the file does not configure the port.
func bridgeNetplan(text, port, bridge, mac string) (string, bool, error) {
	var file yaml.Node
	if err := yaml.Unmarshal([]byte(text), &file); err != nil {
		return "", false, fmt.Errorf("parse YAML: %w", err)
	}
	if len(file.Content) == 0 {
		return "", false, nil
	}
	network := valueOf(file.Content[0], "network")
	id, settings, err := findNetplan(network, port)
	if err != nil || settings == nil {
		return "", false, err
	}
	bridges := valueOf(network, "bridges")
	if bridges == nil {
		bridges = &yaml.Node{Kind: yaml.MappingNode}
		network.Content = append(network.Content, scalar("bridges"), bridges)
	}
	if valueOf(bridges, bridge) != nil {
		return "", false, byHand("the file already contains a bridge %s", bridge)
	}
	var made yaml.Node
	if err := made.Encode(map[string]any{"interfaces": []string{id}, "macaddress": mac, "parameters": map[string]any{"stp": false, "forward-delay": 0}}); err != nil {
		return "", false, err
	}
	moveSettings(settings, &made)
	bridges.Content = append(bridges.Content, scalar(bridge), &made)
	var out bytes.Buffer
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	err = errors.Join(e.Encode(&file), e.Close())
	return out.String(), true, err
}

// moveSettings moves what belongs to the interface with the addresses.
func moveSettings(from, to *yaml.Node) {
	var kept []*yaml.Node
	for i := 0; i+1 < len(from.Content); i += 2 {
		pair := from.Content[i : i+2]
		if slices.Contains(movedKeys, pair[0].Value) {
			to.Content = append(to.Content, pair...)
		} else {
			kept = append(kept, pair...)
		}
	}
	from.Content = kept
	if len(kept) == 0 {
		from.Style = yaml.FlowStyle // {}
	}
}

func scalar(text string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: text} }

// valueOf returns the value of a key, or nil.
func valueOf(mapping *yaml.Node, key string) *yaml.Node {
	if mapping == nil || mapping.Kind != yaml.MappingNode {
		return nil
	}
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i+1]
		}
	}
	return nil
}

// findNetplan returns netplan's name of the port, and its settings. That name may differ from the kernel's, which
// set-name then defines.
func findNetplan(network *yaml.Node, port string) (id string, settings *yaml.Node, err error) {
	for _, kind := range []string{"ethernets", "bonds", "vlans"} {
		group := valueOf(network, kind)
		for i := 0; group != nil && i+1 < len(group.Content); i += 2 {
			name, found := group.Content[i].Value, group.Content[i+1]
			match := valueOf(found, "match")
			given := valueOf(found, "set-name")
			switch {
			case given != nil && given.Value == port, name == port && match == nil:
				return name, found, nil
			case match != nil && given == nil:
				if pattern := valueOf(match, "name"); pattern != nil {
					if is, _ := filepath.Match(pattern.Value, port); is && pattern.Value != port {
						return "", nil, byHand("%s configures %s together with other interfaces, using the pattern %s", name, port, pattern.Value)
					} else if is {
						return name, found, nil
					}
				}
			}
		}
	}
	return "", nil, nil
}

// netplan plans the change in the netplan file that configures the port. netplan has no setting for the DHCP
// client's identity, so a drop-in file passes it to networkd.
func (p Plan) netplan(dir, mac string, was link) (Plan, error) {
	p.Tool = "netplan"
	paths, err := filepath.Glob(filepath.Join(dir, "*.yaml"))
	if err != nil {
		return p, err
	}
	for _, path := range paths {
		file, err := readFile(path)
		if err != nil {
			return p, err
		}
		text, found, err := bridgeNetplan(file.Old, p.Port, p.Bridge, mac)
		if err != nil {
			return p, fmt.Errorf("%s: %w", path, err)
		}
		if found {
			file.New = text
			p.Files = append(p.Files, file)
		}
	}
	if len(p.Files) != 1 {
		return p, byHand("%d files in %s configure %s by its name", len(p.Files), dir, p.Port)
	}
	if identity := was.dhcpIdentity(); len(identity) > 0 {
		p.Files = append(p.Files, File{
			Path: filepath.Join(networkdDir, "10-netplan-"+p.Bridge+".network"+additions, "keepone.conf"), Created: true, Mode: 0o644,
			New: "# DHCP servers give " + p.Bridge + " the addresses that " + p.Port + " had.\n" + writeUnit(identity),
		})
	}
	apply := []string{"netplan", "apply"}
	p.After = [][]string{apply}
	p.Undo = [][]string{{"ip", "link", "delete", p.Bridge}}
	p.Restore = [][]string{apply}
	return p, nil
}

// madeByNetplan reports whether netplan wrote a file of systemd-networkd.
func madeByNetplan(path string) bool { return strings.Contains(filepath.Base(path), "-netplan-") }
