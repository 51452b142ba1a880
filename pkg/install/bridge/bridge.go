// Package bridge creates a bridge on one of this machine's interfaces, so that containers reach its
// network. The interface's addresses move to the bridge. The machine's own configuration tool does
// it, and the change is undone if the network fails.
package bridge

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/network/firewall"
	"github.com/keepone-ha/keepone/pkg/network/hostnet"
)

// ErrByHand means that an operator must create the bridge manually.
var ErrByHand = errors.New("keepone can't create this bridge")

// Plan is a change that was not made yet.
type Plan struct {
	Tool         string // that configures the interface, such as ifupdown
	Bridge, Port string
	Files        []File
	// Before runs with the old files, After with the new ones.
	Before, After [][]string
	// Undo runs with the new files, Restore with the old ones.
	Undo, Restore [][]string
	// Addresses are the primary ones of the port.
	Addresses []netip.Prefix
	// Gateways are those of the default routes through the port.
	Gateways []netip.Addr
	// Neighbours are machines on the network that may respond to a check.
	Neighbours []netip.Addr
}

// File is a file that changes.
type File struct {
	Path     string
	Old, New string
	Created  bool // there is no old one
	Mode     os.FileMode
}

// Diff shows what changes in the files.
func (p Plan) Diff() string {
	var all strings.Builder
	for _, f := range p.Files {
		_, changes, _ := strings.Cut(string(diff.Diff(f.Path, []byte(f.Old), f.Path+" (new)", []byte(f.New))), "\n") // after the line "diff …"
		all.WriteString(changes)
	}
	return all.String()
}

// Make plans a bridge on a port of this machine. The error is ErrByHand with the reason if the port's
// tool is not supported, or its configuration is unusual.
func Make(ctx context.Context, host hostnet.Host, bridge string, port hostnet.Interface) (Plan, error) {
	plan := Plan{Bridge: bridge, Port: port.Name, Addresses: port.Addresses}
	if err := CheckName(bridge); err != nil {
		return plan, err
	}
	if host.Named(bridge) != nil {
		return plan, fmt.Errorf("interface %s already exists", bridge)
	}
	var stacked []string // VLANs on the port go down with it
	for _, i := range host.Interfaces {
		if i.Parent == port.Index && i.Kind == "vlan" {
			stacked = append(stacked, i.Name)
		}
	}
	var err error
	plan.Neighbours, err = hostnet.Neighbours(port.Index)
	if err != nil {
		return plan, err
	}
	for _, gateway := range host.Gateways {
		if gateway.Interface == port.Index && gateway.Address.IsValid() {
			plan.Gateways = append(plan.Gateways, gateway.Address)
		}
	}
	plan.Neighbours = append(slices.Clone(plan.Gateways), plan.Neighbours...)
	if out, err := ask(ctx, "nmcli", "--get-values", "GENERAL.STATE", "device", "show", port.Name); err == nil && strings.HasPrefix(out, "100") {
		return plan, byHand("NetworkManager configures %[1]s. Create a connection of the type bridge with `nmtui`, "+
			"with %[1]s as its port and the same addresses", port.Name)
	}
	if err := plan.refuseOtherUsersOfPort(ctx); err != nil {
		return plan, err
	}
	if out, err := ask(ctx, "ifquery", "--state", port.Name); err == nil && strings.HasPrefix(out, port.Name+"=") {
		return plan.ifupdown("/etc/network/interfaces", stacked)
	}
	if l := askNetworkctl(ctx, port.Name); madeByNetplan(l.file) {
		return plan.netplan("/etc/netplan", port.MAC, l)
	} else if l.file != "" {
		return plan.networkd(l, port.MAC)
	}
	return plan, byHand("neither ifupdown nor systemd-networkd configures %s", port.Name)
}

// refuseOtherUsersOfPort returns an error if something outside of the port's configuration depends on its name. The check after
// the change could not notice a firewall that locks others out, or stops blocking them.
func (p Plan) refuseOtherUsersOfPort(ctx context.Context) error {
	rules, err := firewall.Host{}.RulesThatDiffer(ctx, p.Port, p.Bridge)
	if err != nil {
		return err
	}
	if len(rules) > 0 {
		return byHand("the packets of %s would arrive on %s, and rules of the firewall or of policy routing treat the two differently, such as `%s`. "+
			"Make each such rule apply to both names, also in its file, and repeat this command", p.Port, p.Bridge, rules[0])
	}
	items, err := readNetwork(ctx, p.Port)
	if err != nil {
		return err
	}
	for _, one := range items {
		if one.Label != "" && one.Device == p.Port {
			return byHand("the alias %s has %s, and would not move to the bridge. Configure that address on %s itself, and repeat this command",
				one.Label, one.Text, p.Port)
		}
	}
	return nil
}

// CheckName refuses what the kernel does not accept as the name of an interface.
func CheckName(name string) error {
	hasValidLength := len(name) >= 1 && len(name) <= 15
	isDirectoryName := name == "." || name == ".." // interfaces are folders in /sys
	hasBadCharacter := strings.ContainsAny(name, "/: \t\n%") || strings.HasPrefix(name, "-")
	if !hasValidLength || isDirectoryName || hasBadCharacter {
		return fmt.Errorf("%q is not a valid interface name: use 1 to 15 letters and digits, such as br0", name)
	}
	return nil
}

func ask(ctx context.Context, argv ...string) (string, error) {
	if _, err := exec.LookPath(argv[0]); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	out, err := program.Output(ctx, argv...)
	return strings.TrimSpace(string(out)), err
}

// ifupdown plans the change with ifupdown and bridge-utils.
func (p Plan) ifupdown(interfaces string, stacked []string) (Plan, error) {
	p.Tool = "ifupdown"
	path, err := interfacesFile(interfaces, p.Port)
	if err != nil {
		return p, err
	}
	file, err := readFile(path)
	if err != nil {
		return p, err
	}
	if file.New, err = bridgeInterfaces(file.Old, p.Port, p.Bridge); err != nil {
		return p, err
	}
	if _, err := exec.LookPath("brctl"); err != nil {
		return p, byHand("ifupdown needs bridge-utils for a bridge: `apt install bridge-utils`, then repeat this command")
	}
	p.Files = []File{file}
	command := func(name string, interfaces ...string) (all [][]string) {
		for _, i := range interfaces {
			all = append(all, []string{name, i})
		}
		return all
	}
	p.Before = append(command("ifdown", stacked...), command("ifdown", p.Port)...)
	p.After = append(command("ifup", p.Port, p.Bridge), command("ifup", stacked...)...)
	p.Undo = append(command("ifdown", stacked...), command("ifdown", p.Bridge, p.Port)...)
	p.Undo = append(p.Undo, []string{"ip", "link", "delete", p.Bridge})
	p.Restore = append(command("ifup", p.Port), command("ifup", stacked...)...)
	return p, nil
}

func readFile(path string) (File, error) {
	info, err := os.Stat(path)
	if err != nil {
		return File{}, err
	}
	text, err := os.ReadFile(path)
	return File{Path: path, Old: string(text), Mode: info.Mode().Perm()}, err
}
