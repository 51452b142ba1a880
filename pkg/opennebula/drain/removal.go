package drain

import (
	"cmp"
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// checkRemoval refuses to remove a node while VMs depend on it. keepone can't fence a machine that is no member, and so
// would never restart them.
func (s *Server) checkRemoval(ctx context.Context, c requests.Caller, node core.NodeName) error {
	state := s.Cluster.State()
	if spec := state.Spec.Node(node); spec == nil || spec.Witness {
		return nil
	}
	for _, service := range state.ServiceNames() {
		if _, restarts := opennebula.Restarts(&state, service); !restarts || state.Services[service].Stopped {
			continue
		}
		names, err := s.dependentVMs(ctx, c, &state, vmOrder{Service: service, Node: node})
		switch {
		case err != nil:
			return rpc.Refuse("it is not known whether VMs depend on %s: %v. Try again when the front-end responds, or use --force", node, err)
		case names != "":
			return rpc.Refuse("VMs depend on %s: %s. %s. With --force, keepone removes the node and never restarts them", node, names, howToFreeVMs(state.Nodes[node]))
		}
	}
	return nil
}

// dependentVMs names the VMs that OpenNebula lists on a node, or that have not started elsewhere yet. It returns "" for none.
func (s *Server) dependentVMs(ctx context.Context, c requests.Caller, state *core.State, order vmOrder) (string, error) {
	holder, err := s.HolderOf(order.Service)
	if err != nil {
		return "", err
	}
	loss, _ := opennebula.Losses.Get(state, opennebula.LossKey(order.Service, order.Node))
	if loss.Value.Open {
		order.Except = loss.Value.Left
	}
	ctx, cancel := clock.WithTimeout(ctx, vmsTimeout)
	defer cancel()
	listed, err := requests.Ask[vmCount](ctx, s.Server, c, holder, workCountVMs, order, func(string) {})
	if err != nil || listed.Running > 0 {
		return cmp.Or(listed.Names, phrase.Count(listed.Running, "virtual machine")), err
	}
	now := s.Cluster.State() // a restart is stored before OpenNebula lists the VM elsewhere
	loss, _ = opennebula.Losses.Get(&now, opennebula.LossKey(order.Service, order.Node))
	if len(loss.Value.DownVMs()) > 0 {
		return loss.Value.Summary(order.Node), nil
	}
	return "", nil
}

func howToFreeVMs(node core.Node) string {
	switch node.State {
	case core.NodeOnline:
		return fmt.Sprintf("Migrate them first: `keepone drain %s --guests`", node.Name)
	case core.NodeFenced:
		return "Wait until they run elsewhere. `keepone status` shows what they wait for"
	}
	return fmt.Sprintf("Make sure that the node is off, run `keepone fence confirm %s`, and wait until they run elsewhere", node.Name)
}
