package oned

import (
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// Plan is the list of migrations with which OpenNebula 7 balances a cluster. It is carried out even if a host is disabled.
type Plan struct {
	IsRunning bool
	Open      []PlannedMove // that have not begun
}

// PlannedMove is one action of a Plan.
type PlannedMove struct{ VM, Host int }

// Plan returns the plan of a cluster. It has no open moves if there is none.
func (c *Client) Plan(ctx context.Context, cluster int) (Plan, error) {
	const ready, applying = 0, 1
	answer, err := c.call(ctx, "one.cluster.info", xmlrpc.Int(cluster), xmlrpc.Bool(false))
	if err != nil {
		return Plan{}, err
	}
	var stored struct {
		State   int `xml:"PLAN>STATE"`
		Actions []struct {
			VM    int `xml:"VM_ID"`
			Host  int `xml:"HOST_ID"`
			State int `xml:"STATE"`
		} `xml:"PLAN>ACTION"`
	}
	if err := xmlrpc.Unmarshal(answer.Text(), &stored); err != nil {
		return Plan{}, fmt.Errorf("read cluster %d of OpenNebula: %s", cluster, xmlrpc.SyntaxError(err))
	}
	plan := Plan{IsRunning: stored.State == applying}
	for _, action := range stored.Actions {
		if stored.State <= applying && action.State <= ready {
			plan.Open = append(plan.Open, PlannedMove{VM: action.VM, Host: action.Host})
		}
	}
	return plan, nil
}

// DeletePlan deletes the plan of a cluster. The migrations that have begun continue.
func (c *Client) DeletePlan(ctx context.Context, cluster int) error {
	_, err := c.call(ctx, "one.cluster.plandelete", xmlrpc.Int(cluster))
	return err
}
