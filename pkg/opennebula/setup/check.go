package setup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// Machines is what the cluster knows about nodes and hosts.
type Machines struct {
	Spec    core.Spec
	Foreign opennebula.Foreign
	// BMC returns why the BMC of a node or host can't be used; empty: it can. tried is false if no node
	// has tried it yet.
	BMC func(core.NodeName) (problem string, tried bool)
}

// Check compares the front-end with what a fence of its hosts and a fast start need.
func (f *FrontEnd) Check(ctx context.Context, m Machines) ([]api.Check, error) {
	hooks, err := f.API.Hooks(ctx)
	if err != nil {
		return nil, err
	}
	hosts, err := f.API.Hosts(ctx)
	if err != nil {
		return nil, err
	}
	have, err := f.readFiles(ctx)
	if err != nil {
		return nil, err
	}
	checks := []api.Check{f.checkProgram(have), f.checkScript(have), f.checkHook(hooks), f.checkSocket(ctx, have)}
	start, err := f.checkStart(ctx, have.program)
	return slices.Concat(checks, start, checkHosts(hosts, m)), err
}

// again is the command that repairs the setup.
func (f *FrontEnd) again() string { return fmt.Sprintf("`keepone opennebula setup %s`", f.Service) }

func (f *FrontEnd) checkProgram(have files) api.Check {
	check := api.Check{What: "program"}
	switch {
	case have.program.Kind != oned.KindFile:
		check.Text = program + " is missing. Run " + f.again()
	case have.program.Mode != "755" || have.program.User != (oned.User{}):
		check.Text = program + " must belong to root, with mode 755. Run " + f.again()
	case have.program.Sum != oned.Sum(f.Program):
		check.OK, check.Text = true, program+" is from another version of keepone. It works with this one too. To update it, run "+f.again()
	default:
		check.OK, check.Text = true, program+" is installed"
	}
	return check
}

func (f *FrontEnd) checkScript(have files) api.Check {
	check := api.Check{What: "script"}
	switch {
	case have.hookScript.Kind != oned.KindFile:
		check.Text = ErrNoOpenNebula.Error()
	case installed(have.script):
		check.OK, check.Text = true, script+" asks keepone to fence a host"
	case have.script.Kind == oned.KindNone:
		check.Text = script + " is missing. Run " + f.again()
	default:
		check.Text = script + " is not keepone's. An upgrade of OpenNebula replaces it. Run " + f.again() + ", which keeps the current one as a backup"
	}
	return check
}

func (f *FrontEnd) checkHook(hooks []oned.Hook) api.Check {
	check := api.Check{What: "hook"}
	hooks = slices.DeleteFunc(slices.Clone(hooks), func(h oned.Hook) bool { return !runsHostError(h) })
	if len(hooks) == 0 {
		check.Text = "no OpenNebula hook runs ft/host_error.rb for a host in state ERROR. Run " + f.again()
		return check
	}
	hook := hooks[0]
	if faults := hookFaults(hook); len(faults) > 0 {
		check.Text = fmt.Sprintf("hook %s (%d) can't restart VMs elsewhere: %s. Correct it with `onehook update %[2]d` in the container. "+
			"Or remove it with `onehook delete %[2]d`, then run %s", hook.Name, hook.ID, strings.Join(faults, "; "), f.again())
		return check
	}
	if len(hooks) > 1 {
		check.Text = fmt.Sprintf("hooks %d and %d both run ft/host_error.rb when a host is lost. Remove one with `onehook delete ID` in the container",
			hook.ID, hooks[1].ID)
		return check
	}
	check.OK = true
	check.Text = fmt.Sprintf("%s (%d) restarts the VMs of a lost host elsewhere, if their disks are on a shared datastore", hook.Name, hook.ID)
	return check
}

// askTimeout limits a request of the container's program, which waits for keeponed while that restarts.
const askTimeout = 10 * time.Second

// checkSocket checks that the container's program can reach keepone when it runs as OpenNebula's user.
func (f *FrontEnd) checkSocket(ctx context.Context, have files) api.Check {
	check := api.Check{What: "socket"}
	switch {
	case have.socket.Kind != oned.KindSocket:
		check.Text = fmt.Sprintf("the container has no %s, because it was started by an older version of keepone. "+
			"Restart it when a short outage is acceptable: `keepone service restart %s`", socket, f.Service)
		return check
	case have.program.Kind != oned.KindFile:
		check.OK, check.Text = true, socket+" exists"
		return check
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	code, output, err := f.Files.Exec(ctx, have.hooksDir.User, []string{program, "list"}, nil)
	switch {
	case ctx.Err() != nil:
		check.Text = fmt.Sprintf("`%s list` in the container got no response from keepone within %s", program, askTimeout)
	case err != nil:
		check.Text = fmt.Sprintf("`%s list` does not run in the container: %v", program, err)
	case code != 0:
		check.Text = fmt.Sprintf("`%s list` in the container exited with code %d: %s", program, code, xmlrpc.Excerpt(output))
	default:
		check.OK, check.Text = true, "the container can reach keepone"
	}
	return check
}

// checkHosts checks that keepone knows each host of OpenNebula, and can power it off.
func checkHosts(hosts []oned.Host, m Machines) []api.Check {
	if len(hosts) == 0 {
		return []api.Check{{What: "hosts", OK: true, Text: "OpenNebula has no hosts yet, or does not show them to this user"}}
	}
	var checks []api.Check
	known := map[core.NodeName]string{} // the host's name in OpenNebula
	for _, host := range hosts {
		check := api.Check{What: "host " + host.Name}
		name, ok := m.Spec.MachineOf(host.Name)
		switch first, twice := known[name]; {
		case !ok:
			check.Text = unknownHost(host.Name)
		case m.Foreign[host.Name] == name:
			check.Text = fmt.Sprintf("its name fits %s, but a login there reaches another machine, so it can't be fenced. "+
				"Add a [[host]] with host_name = %q and its BMC, or correct the name's address", name, host.Name)
		case twice:
			check.Text = fmt.Sprintf("OpenNebula's hosts %s and %s are both %s in the cluster document. Correct host_name there", first, host.Name, name)
		default:
			known[name] = host.Name
			check.OK, check.Text = canPowerOff(name, m)
		}
		checks = append(checks, check)
	}
	for _, host := range m.Spec.Hosts {
		if known[host.Name] == "" {
			checks = append(checks, api.Check{What: "host " + string(host.Name), Text: fmt.Sprintf(
				"the cluster document contains [[host]] %s, but OpenNebula has no host with this name. Set its host_name to the name in `onehost list`", host.Name)})
		}
	}
	return checks
}

// unknownHost returns advice on what to add to the cluster document for a host that keepone does not know.
func unknownHost(name string) string {
	return fmt.Sprintf("keepone does not know it, so it can't be fenced. If it is a node of keepone, add this to its [[node]] in the cluster document: "+
		"host_name = %q. If it does not run keepone, add a [[host]] with that host_name and its BMC", name)
}

func canPowerOff(name core.NodeName, m Machines) (ok bool, text string) {
	what := "node " + string(name)
	if m.Spec.Host(name) != nil {
		what = "[[host]] " + string(name)
	}
	machines := m.Spec.Machines()
	at := slices.IndexFunc(machines, func(n core.NodeSpec) bool { return n.Name == name })
	if machines[at].BMC == nil {
		return false, "it is " + what + ", which has no BMC in the cluster document. Without one keepone can't prove that it is off"
	}
	switch problem, tried := m.BMC(name); {
	case !tried:
		return true, "it is " + what + ". Its BMC has not been tested yet"
	case problem != "":
		return false, fmt.Sprintf("it is %s, whose BMC can't be used: %s. `keepone fence check` tests it again", what, strings.TrimSuffix(problem, "."))
	}
	return true, "it is " + what + ", and can be fenced"
}
