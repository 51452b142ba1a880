package cases

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// pcs runs pcs on a running node.
func (m *managed) pcs(ctx context.Context, argv ...string) error {
	return m.crm(ctx, m.anyUp(), append([]string{"pcs"}, argv...)...)
}

// shows waits until the status has the words.
func (m *managed) shows(ctx context.Context, words ...string) error {
	return m.showsAt(ctx, m.anyUp(), words...)
}

// showsAt is shows on a given node.
func (m *managed) showsAt(ctx context.Context, n *lab.Node, words ...string) error {
	return await(ctx, 15*time.Second, fmt.Sprintf("%q in the status", words), func() error {
		out, err := m.keepone(ctx, n, "status", "--all")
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

// movedByPCS moves the whole service, or its promoted volume, which the rest follows.
func (m *managed) movedByPCS(how string, to ...string) []string {
	argv := append([]string{"resource", how, m.resources()[0]}, to...)
	if m.style == stylePromotable {
		argv = append(argv, "--promoted")
	}
	return argv
}

// resources lists the top-level resources of the service.
func (m *managed) resources() []string {
	if m.style == styleOne {
		return []string{m.resource()}
	}
	return []string{"rbd-" + service + "-clone", "group-" + service}
}

// nothingShot returns an error if any node was powered off.
func (c *cluster) nothingShot() error {
	for _, n := range c.Nodes() {
		if powerOffs := n.BMC().OffOrders(); powerOffs > 0 {
			return fmt.Errorf("%s was ordered off", n.Name)
		}
	}
	return nil
}

// noConstraintStays: a remaining constraint would tie the service to a node permanently.
func (m *managed) noConstraintStays(ctx context.Context) error {
	out, err := m.anyUp().Exec(ctx, "cibadmin", "--query", "--scope", "constraints")
	if err == nil && strings.Contains(out, "cli-") {
		err = fmt.Errorf("a constraint of a move stays: %s", out)
	}
	return err
}
