package siteconfig

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file checks that OpenNebula does not delete the service's bridge. When a VM leaves a host, each network driver but
// dummy deletes the VM's bridge if no port is left besides the network's PHYDEV or its VLAN device, unless
// keep_empty_bridge is true. The container's port protects the bridge only on the holder. Without PHYDEV, the node's uplink
// counts as a port in use.

const (
	networkConfInRemotes = "etc/vnm/OpenNebulaNetwork.conf"
	networkConf          = "/var/lib/one/remotes/" + networkConfInRemotes
	// defaultRemoteDir is where a host has its copy of the remotes.
	defaultRemoteDir = "/var/tmp/one"

	keepBridge = "keep_empty_bridge"
	whatBridge = "bridge"

	hostCopyTimeout = 8 * time.Second
	// endMark follows a complete file in the output of a host.
	endMark = "keepone-end"
)

func (s *Site) checkBridge(ctx context.Context) []finding {
	bridge := s.Service.Network.Bridge
	networks, err := s.API.Networks(ctx)
	if err != nil {
		return []finding{unchecked(whatBridge, err)}
	}
	networks = slices.DeleteFunc(networks, func(n oned.Network) bool { return n.Bridge != bridge || n.Device == "" || n.Driver == "dummy" })
	if len(networks) == 0 {
		return []finding{fine(whatBridge, "no virtual network manages the service's bridge %s", bridge)}
	}
	hosts, err := s.API.Hosts(ctx)
	if err != nil {
		return []finding{unchecked(whatBridge, err)}
	}
	nodes := slices.DeleteFunc(slices.Clone(hosts), func(h oned.Host) bool {
		machine, _ := s.Spec.MachineOf(h.Name)
		return s.Spec.Node(machine) == nil
	})
	if len(hosts) > 0 && len(nodes) == 0 {
		return []finding{fine(whatBridge, "no node is a host of OpenNebula")}
	}
	var found []finding
	var byDefault []oned.Network
	for _, n := range networks {
		switch keeps, isSet := keepsBridge(n.Conf); {
		case !isSet:
			byDefault = append(byDefault, n)
		case !keeps:
			found = append(found, bad(whatBridge, "%s. The network's CONF disables %s: remove that with `onevnet update %d`. Existing VMs may keep the old value",
				s.danger(n), keepBridge, n.ID))
		}
	}
	if len(byDefault) > 0 {
		found = append(found, s.checkNetworkConf(ctx, byDefault[0], nodes)...)
	}
	if len(found) == 0 {
		return []finding{fine(whatBridge, "OpenNebula keeps the service's bridge %s when the last VM leaves a node", bridge)}
	}
	return slices.CompactFunc(found, func(a, b finding) bool { return a.text == b.text }) // of several address ranges
}

func (s *Site) danger(n oned.Network) string {
	return fmt.Sprintf("OpenNebula deletes the bridge %s on a node when the last VM of the virtual network %s leaves it. %s can't run on that node afterwards",
		n.Bridge, core.Truncate(n.Name, maxValue), s.Service.Name)
}

// keepsBridge reads the option from the CONF of a network, a list such as "a=1,b=2". As in OpenNebula, a blank before the
// equals sign becomes part of the name, and every value but false and no is true.
func keepsBridge(conf string) (keeps, isSet bool) {
	for option := range strings.SplitSeq(conf, ",") {
		name, value, hasValue := strings.Cut(option, "=")
		if hasValue && strings.TrimLeft(name, " \t\r\n") == keepBridge {
			value = strings.ToLower(strings.TrimSpace(value))
			keeps, isSet = value != "false" && value != "no", true
		}
	}
	return keeps, isSet
}

// checkNetworkConf returns the problems with the default of all networks, in the front-end and in the copies of the nodes.
func (s *Site) checkNetworkConf(ctx context.Context, example oned.Network, nodes []oned.Host) []finding {
	text, err := s.Files.Read(ctx, networkConf)
	if err != nil {
		return []finding{bad(whatBridge, "%s, unless :%s is true, which can't be checked: %v", s.danger(example), keepBridge, err)}
	}
	root, err := parseYAML(networkConf, text)
	if err != nil {
		return []finding{bad(whatBridge, "%s. The drivers use their defaults because of an %v", s.danger(example), err)}
	}
	if !isTruthy(lookUp(root, ":"+keepBridge)) {
		found := bad(whatBridge, "%s. :%s must be true in %s", s.danger(example), keepBridge, networkConf)
		return []finding{found.withFix(func(ctx context.Context) (string, error) { return s.keepBridges(ctx, text, nodes) })}
	}
	return s.checkHostCopies(ctx, example, nodes, text)
}

func (s *Site) keepBridges(ctx context.Context, text string, nodes []oned.Host) (string, error) {
	changed := appendLine(text, ":"+keepBridge+": true")
	root, _ := parseYAML(networkConf, text) // the check has parsed it
	if old := lookUp(root, ":"+keepBridge); scalar(old) != "" {
		var err error
		if changed, err = replaceScalar(text, old, "true"); err != nil {
			return "", fmt.Errorf("change %s: %w", networkConf, err)
		}
	}
	if !keepsBridges(changed) {
		return "", fmt.Errorf("change %s: %w", networkConf, errNotEditable)
	}
	if err := s.Files.Edit(ctx, networkConf, text, changed); err != nil {
		return "", err
	}
	did := fmt.Sprintf("Set :%s to true in %s, so that OpenNebula deletes no bridge on any host.", keepBridge, networkConf)
	if len(nodes) == 0 {
		return did, nil
	}
	copied, err := s.copyToNodes(ctx, nodes, changed)
	if err != nil {
		copied = fmt.Sprintf("Could not %v.", err)
	}
	return did + " " + copied, nil
}

// copyScript replaces a file in one step.
const copyScript = `f=%s; mkdir -p "${f%%/*}" && printf %%s %s >"$f.keepone" && mv "$f.keepone" "$f" && echo ` + endMark

// copyToNodes gives the nodes the front-end's OpenNebulaNetwork.conf. `onehost sync` would also publish every other
// change that an operator has made in the front-end's copy of the drivers.
func (s *Site) copyToNodes(ctx context.Context, nodes []oned.Host, text string) (string, error) {
	var copied, failed []string
	for i, output := range s.runOnNodes(ctx, nodes, fmt.Sprintf(copyScript, shell.Quote(s.hostCopy(ctx)), shell.Quote(text))) {
		if strings.HasSuffix(output, endMark) {
			copied = append(copied, nodes[i].Name)
		} else {
			failed = append(failed, nodes[i].Name)
		}
	}
	if len(failed) > 0 {
		return "", fmt.Errorf("copy %s to %s: repeat the setup when the front-end can log in there", path.Base(networkConf), terminal.Names(failed, "and"))
	}
	return fmt.Sprintf("Copied %s to %s.", path.Base(networkConf), terminal.Names(copied, "and")), nil
}

// hostCopy returns the path of OpenNebulaNetwork.conf on a host.
func (s *Site) hostCopy(ctx context.Context) string {
	dir := defaultRemoteDir
	if conf, _, err := s.readConf(ctx, oned.OnedConf); err == nil {
		dir = cmp.Or(conf.Get("", "SCRIPTS_REMOTE_DIR"), dir)
	}
	return path.Join(dir, networkConfInRemotes)
}

// runOnNodes runs a script on all nodes at once, and returns their outputs. The script prints endMark to show its success.
func (s *Site) runOnNodes(ctx context.Context, nodes []oned.Host, script string) []string {
	ctx, cancel := clock.WithTimeout(ctx, hostCopyTimeout)
	defer cancel()
	outputs := make([]string, len(nodes))
	var logins clock.Group
	for i, node := range nodes {
		logins.Go(ctx, func(ctx context.Context) {
			output, _ := s.RunOnHost(ctx, node.Name, script)
			outputs[i] = strings.TrimSpace(string(output))
		})
	}
	logins.Wait()
	return outputs
}

// keepsBridges reports whether the drivers keep empty bridges with this content of OpenNebulaNetwork.conf.
func keepsBridges(text string) bool {
	root, err := parseYAML(networkConf, text)
	return err == nil && isTruthy(lookUp(root, ":"+keepBridge))
}

// checkHostCopies reads the file on the nodes, because the drivers run there with the copy of the last synchronization.
func (s *Site) checkHostCopies(ctx context.Context, example oned.Network, nodes []oned.Host, wanted string) []finding {
	// A missing file prints nothing, which stands for the drivers' defaults.
	outputs := s.runOnNodes(ctx, nodes, "cat "+shell.Quote(s.hostCopy(ctx))+" 2>/dev/null; echo "+endMark)
	var outdated, unread []string
	for i, node := range nodes {
		text, isComplete := strings.CutSuffix(outputs[i], endMark)
		if !isComplete {
			unread = append(unread, node.Name)
		} else if !keepsBridges(text) {
			outdated = append(outdated, node.Name)
		}
	}
	var found []finding
	if len(outdated) > 0 {
		behind := slices.DeleteFunc(slices.Clone(nodes), func(h oned.Host) bool { return !slices.Contains(outdated, h.Name) })
		problem := bad(whatBridge, "%s. :%s is true in the front-end, but not yet on %s", s.danger(example), keepBridge, terminal.Names(outdated, "and"))
		found = append(found, problem.withFix(func(ctx context.Context) (string, error) { return s.copyToNodes(ctx, behind, wanted) }))
	}
	if len(unread) > 0 {
		found = append(found, note(whatBridge, ":%s is true in the front-end. It is not checked on %s, where the front-end can't log in", keepBridge, terminal.Names(unread, "and")))
	}
	return found
}
