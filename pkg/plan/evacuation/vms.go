package evacuation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// vmsRound is how long one poll follows the migration of the VMs.
const vmsRound = 10 * time.Second

// MoveVMs migrates the VMs away from a node, and waits until the node's libvirt runs none. OpenNebula's list is no
// proof of that: the front-end may be stopped, or its database may be older than the VM.
func MoveVMs(ctx context.Context, d *step.Daemon, state *core.State, node core.NodeName) step.Result {
	left, err := Migrate(ctx, d, state, node, nil)
	if err != nil {
		return step.WaitFor(err)
	}
	if len(left) > 0 {
		return step.Wait("%s", VMsLeftText(left))
	}
	domains, err := Domains(ctx, d, node)
	if err != nil {
		return step.WaitFor(err)
	}
	return step.Unless(DomainsText(state, node, domains))
}

// Migrate migrates the VMs of a node for one round, with some exceptions. It returns the VMs that have not left yet.
func Migrate(ctx context.Context, d *step.Daemon, state *core.State, node core.NodeName, except []int) ([]opennebula.VMLeft, error) {
	if len(step.FrontEnds(state)) == 0 {
		return nil, nil
	}
	request := opennebula.MoveRequest{Node: node, For: vmsRound, Except: except}
	moved, err := step.Call[opennebula.VMsMoved](ctx, d, opennebula.MethodMoveVMs, request)
	return moved.Left, err
}

// VMsLeftText names one of the VMs that have not left their node: the first one that is stuck, with its reason.
func VMsLeftText(left []opennebula.VMLeft) string {
	example := left[0].Name
	stuck := slices.IndexFunc(left, func(g opennebula.VMLeft) bool { return g.Reason != "" })
	if stuck >= 0 {
		example = left[stuck].Name + ": " + strings.TrimSuffix(left[stuck].Reason, ".")
	}
	return core.Truncate(step.LeftText(len(left), example), step.MaxReason)
}

// Domains returns the domains that libvirt runs on a node.
func Domains(ctx context.Context, d *step.Daemon, node core.NodeName) (opennebula.Domains, error) {
	domains, err := step.Call[opennebula.Domains](ctx, d, opennebula.MethodDomains, node)
	if err != nil {
		return domains, fmt.Errorf("%s may run VMs, and its libvirt does not respond: %w", node, err)
	}
	return domains, nil
}

// DomainsText names one of the domains that would stop with their node, and says what to do. It returns "" if there are
// none.
func DomainsText(state *core.State, node core.NodeName, domains opennebula.Domains) string {
	var name, reason string
	switch {
	case len(domains.VMs) > 0:
		name, reason = DomainName(domains.VMs[0]), WhyUnlisted(state)
	case len(domains.Foreign) > 0:
		name, reason = domains.Foreign[0], WhyForeign
	default:
		return ""
	}
	text := fmt.Sprintf("%s still runs the VM %s: %s", node, name, reason)
	if count := len(domains.VMs) + len(domains.Foreign); count > 1 {
		text = fmt.Sprintf("%s still runs %d VMs, such as %s: %s", node, count, name, reason)
	}
	return core.Truncate(text, step.MaxReason)
}

// DomainName returns libvirt's name for a VM of OpenNebula.
func DomainName(vm int) string { return fmt.Sprintf("one-%d", vm) }

// WhyForeign is why a domain that OpenNebula has not created can't migrate.
const WhyForeign = "OpenNebula does not manage it. Shut it down with virsh"

// WhyUnlisted returns why a VM that no running front-end lists on its node can't migrate.
func WhyUnlisted(state *core.State) string {
	for _, spec := range state.Spec.Services {
		if spec.IsFrontEnd() && state.Services[spec.Name].Stopped {
			return fmt.Sprintf("the front-end is stopped. `keepone service start %s` starts it", spec.Name)
		}
	}
	if len(step.FrontEnds(state)) == 0 {
		return "no service has an opennebula probe, so keepone can't migrate it. Run `onehost flush`"
	}
	return "OpenNebula does not list it as running there. `keepone opennebula reconcile` compares both"
}
