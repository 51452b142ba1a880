package pcmk

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Pcs runs pcs on a running node.
func (m *Managed) Pcs(ctx context.Context, argv ...string) error {
	return m.CRM(ctx, m.AnyUp(), append([]string{"pcs"}, argv...)...)
}

// Shows waits until the status has the words.
func (m *Managed) Shows(ctx context.Context, words ...string) error {
	return m.showsAt(ctx, m.AnyUp(), words...)
}

// showsAt is shows on a given node.
func (m *Managed) showsAt(ctx context.Context, n *lab.Node, words ...string) error {
	return harness.Await(ctx, 15*time.Second, fmt.Sprintf("%q in the status", words), func() error {
		out, err := m.Keepone(ctx, n, "status", "--all")
		if err != nil {
			return err
		}
		out = strings.Join(strings.Fields(out), " ") // lines are wrapped
		for _, w := range words {
			if !strings.Contains(out, w) {
				return fmt.Errorf("no %q: %s", w, out)
			}
		}
		return nil
	})
}

// MovedByPCS moves the whole service, or its promoted volume, which the rest follows.
func (m *Managed) MovedByPCS(how string, to ...string) []string {
	argv := append([]string{"resource", how, m.Resources()[0]}, to...)
	if m.Style == StylePromotable {
		argv = append(argv, "--promoted")
	}
	return argv
}

// Resources lists the top-level resources of the service.
func (m *Managed) Resources() []string {
	if m.Style == StyleOne {
		return []string{m.Resource()}
	}
	return []string{"rbd-" + harness.Service + "-clone", "group-" + harness.Service}
}

// NothingShot returns an error if any node was powered off.
func NothingShot(c *harness.Cluster) error {
	for _, n := range c.Nodes() {
		if powerOffs := n.BMC().OffOrders(); powerOffs > 0 {
			return fmt.Errorf("%s was ordered off", n.Name)
		}
	}
	return nil
}

// NoConstraintStays: a remaining constraint would tie the service to a node permanently.
func (m *Managed) NoConstraintStays(ctx context.Context) error {
	out, err := m.AnyUp().Exec(ctx, "cibadmin", "--query", "--scope", "constraints")
	if err == nil && strings.Contains(out, "cli-") {
		err = fmt.Errorf("a constraint of a move stays: %s", out)
	}
	return err
}
