package bridge

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/network/hostnet"
	"github.com/keepone-ha/keepone/pkg/network/segment"
)

// Choose asks for the bridge into the front-end's network. If this machine has none, it offers to
// create one. If that fails, an operator can choose again.
func Choose(ctx context.Context, a *dialogue.Answers) (string, error) {
	q := dialogue.Question{Key: "bridge", Text: "Bridge into the front-end's network", Check: CheckName}
	_, given := a.Given[q.Key]
	for {
		if !given {
			host, err := hostnet.Read()
			if err != nil {
				return "", err
			}
			switches, err := segment.SwitchBridges(ctx)
			if err != nil {
				a.Console.Notice("The bridges of Open vSwitch are not known: %v.", err)
			}
			if names := proposals(host, switches); len(names) > 0 {
				q.Proposal, q.Source = names[0], "bridges of this machine: "+strings.Join(names, ", ")
			} else {
				q.Proposal, q.Source = DefaultName, "this machine has no bridge to an external network yet"
			}
		}
		name, err := a.Text(ctx, q)
		if err != nil {
			return "", err
		}
		failed, err := offer(ctx, a, name)
		if err != nil || !failed || given {
			return name, err
		}
		if again, err := a.Again(ctx, "bridge-again", "choose the bridge and its interface again"); err != nil || !again {
			return name, err
		}
	}
}

// offer creates a bridge that this machine does not have, if the operator agrees. If it is not
// created, it prints that. failed reports that the bridge could not be planned, or that its
// creation failed.
func offer(ctx context.Context, a *dialogue.Answers, name string) (failed bool, err error) {
	host, err := hostnet.Read()
	if err != nil || host.Named(name) != nil {
		return false, err
	}
	missing := fmt.Sprintf("This machine has no bridge %s, without which the front-end can't run here", name)
	later := fmt.Sprintf("%s. Create it with `keepone bridge create %s`.", missing, name)
	if !a.Asks && a.Given["create-bridge"] == "" {
		a.Console.Notice("%s", later)
		return false, nil
	}
	port, err := askPort(ctx, a, host, name)
	if err != nil {
		return false, err
	}
	plan, err := planOn(ctx, host, name, port)
	if err != nil {
		a.Console.Notice("%s: %v.", missing, err)
		return true, nil
	}
	printPlan(a.Console, plan)
	agreed, err := a.Agree(ctx, "create-bridge", fmt.Sprintf("Create the bridge %s on %s?", name, plan.Port))
	if err != nil {
		return false, err
	}
	if !agreed {
		a.Console.Notice("%s", later)
		return false, nil
	}
	if err := runInUnit(ctx, a.Console, plan); err != nil {
		a.Console.Notice("%s: %v.", missing, err)
		return true, nil
	}
	return false, nil
}

// askPort asks for the interface on the front-end's network. It returns "" if none is suitable.
func askPort(ctx context.Context, a *dialogue.Answers, host hostnet.Host, name string) (string, error) {
	uplink := host.Uplink()
	if uplink == nil {
		return "", nil
	}
	return a.Text(ctx, dialogue.Question{
		Key: "bridge-port", Text: "Interface for the new bridge " + name, Proposal: uplink.Name, Source: "it has the default route, or the first address",
		Check: func(port string) error {
			if host.Named(port) == nil {
				return fmt.Errorf("there is no interface %s", port)
			}
			return nil
		},
	})
}

// OfferMissing offers to create the bridges of the services that the node may run.
func OfferMissing(ctx context.Context, a *dialogue.Answers, node core.NodeSpec, cluster core.Spec) error {
	var names []string
	for _, service := range cluster.Services {
		isExcluded := len(service.Nodes) > 0 && !slices.Contains(service.Nodes, node.Name)
		if node.Witness || isExcluded {
			continue
		}
		if name := service.Network.Bridge; name != "" && !slices.Contains(names, name) {
			names = append(names, name)
			if err := offerUntilCreated(ctx, a, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// offerUntilCreated offers a bridge whose name is fixed, until it exists or the operator leaves it
// for later.
func offerUntilCreated(ctx context.Context, a *dialogue.Answers, name string) error {
	for {
		failed, err := offer(ctx, a, name)
		if err != nil || !failed {
			return err
		}
		if again, err := a.Again(ctx, "bridge-again", "try again"); err != nil || !again {
			return err
		}
	}
}
