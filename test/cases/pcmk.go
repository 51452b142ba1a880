package cases

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// managed is a cluster whose service Pacemaker starts and stops, while keepone grants and fences.
type managed struct {
	*cluster
	style string
}

// The styles of `keepone pacemaker setup`.
const (
	styleOne        = "one"
	stylePromotable = "promotable"
)

// recommended has the totem settings that `keepone pacemaker setup` prints for the lab's timing.
const recommended = "token: 1000\ntoken_coefficient: 0\nconsensus: 1200"

// managedLimit bounds a case: two clusters form, and Pacemaker needs time.
const managedLimit = 5 * time.Minute

// managedNeeds lists the programs, with the agents.
var managedNeeds = slices.Concat(needs, []string{"ocf/rbd", "ocf/container", "ocf/controller", "fence_keepone"})

// managedKind describes a case's cluster.
type managedKind struct {
	style string
	nodes int
	totem string                  // empty: corosync.conf as printed by the setup
	past  bool                    // Pacemaker may fence without keepone
	more  string                  // resources in addition to keepone's
	cib   func(cib string) string // changes the printed configuration; nil: no change
	edit  edit
	// clients: the service is in the clients' network
	clients bool
	row     bool // the case leaves nothing that can't be repaired: it runs on a shared cluster
}

// addManaged registers a case that gets a formed cluster with Pacemaker.
func addManaged(name string, k managedKind, run func(ctx context.Context, m *managed) error) {
	c := lab.Case{
		Name: "pcmk/" + name, Nodes: k.nodes, Limit: managedLimit, Needs: managedNeeds,
		Run: func(ctx context.Context, t *lab.T) error {
			m, formed := t.Formed.(*managed)
			if !formed {
				var err error
				if m, err = formManaged(ctx, t.Lab, k); err != nil {
					return err
				}
			}
			end := m.watchTwins(ctx)
			return errors.Join(run(ctx, m), end())
		},
	}
	if k.row {
		c.Group = managedRows[k.style]
	}
	lab.Register(c)
}

// managedRows are the shared clusters, by style.
var managedRows = map[string]*lab.Group{styleOne: managedRow(styleOne), stylePromotable: managedRow(stylePromotable)}

func managedRow(style string) *lab.Group {
	return &lab.Group{
		Name: "pcmk-row-" + style, Nodes: 3, Limit: managedLimit,
		Form: func(ctx context.Context, t *lab.T) (any, error) {
			return formManaged(ctx, t.Lab, managedKind{style: style})
		},
		Begin: func(ctx context.Context, formed any) error { return formed.(*managed).repair(ctx) },
	}
}

// repair starts everything that a case stopped, and clears failures.
func (m *managed) repair(ctx context.Context) error {
	var errs []error
	for _, n := range m.Nodes() {
		errs = append(errs, repairNode(ctx, n, true))
	}
	if err := errors.Join(append(errs, m.AwaitPacemaker(ctx, formLimit), m.awaitOnline(ctx, formLimit))...); err != nil {
		return err
	}
	if err := m.crm(ctx, m.anyUp(), "crm_resource", "--cleanup"); err != nil {
		return err
	}
	if _, err := m.keepone(ctx, m.anyUp(), "service", "start", service, "--no-wait"); err != nil {
		return err
	}
	if err := m.awaitManaged(ctx, managedBound); err != nil {
		return err
	}
	for _, n := range m.Nodes() { // a case counts only its own power-offs
		n.BMC().ForgetOffOrders()
	}
	return await(ctx, formLimit, "every other node ready to take over", func() error {
		now, err := m.status(ctx, m.anyUp())
		if err == nil && (len(now.Services) != 1 || len(now.Services[0].Next) < len(m.Nodes())-1) {
			err = fmt.Errorf("only some are: %+v", now.Services)
		}
		return err
	})
}

// addBothStyles registers a case for each of the two styles.
func addBothStyles(name string, k managedKind, run func(ctx context.Context, m *managed) error) {
	for _, k.style = range []string{styleOne, stylePromotable} {
		addManaged(name+"-"+k.style, k, run)
	}
}

// formManaged creates the cluster with the operator's commands: first keepone's, then those that
// `keepone pacemaker setup` prints.
func formManaged(ctx context.Context, l *lab.Lab, k managedKind) (*managed, error) {
	if k.clients {
		if err := l.AddClients(ctx); err != nil {
			return nil, err
		}
		k.edit = amongClients
	}
	c, err := foundManaged(ctx, l, k.edit)
	if err != nil {
		return nil, err
	}
	m := &managed{cluster: c, style: k.style}
	cib, err := m.setup(ctx, k)
	if err != nil {
		return nil, err
	}
	// A node of the lab boots in milliseconds. If it joined during a failover, it would disturb it.
	p := lab.Pacemaker{Totem: k.totem, CIB: cib, Manual: true}
	if k.totem == "" {
		if p.Conf, err = c.corosyncConf(ctx); err != nil {
			return nil, err
		}
	}
	if err := l.StartPacemaker(ctx, p); err != nil {
		return nil, err
	}
	if err := l.AwaitPacemaker(ctx, formLimit); err != nil {
		return nil, err
	}
	return m, m.awaitManaged(ctx, formLimit)
}

// foundManaged creates keepone's own cluster with a volume and installs the agents. Nothing starts
// the service yet.
func foundManaged(ctx context.Context, l *lab.Lab, change edit) (*cluster, error) {
	c, err := prepare(ctx, l, func(c *cluster) {
		if change != nil {
			change(c)
		}
		c.document = strings.Replace(c.document, `manager = "keepone"`, `manager = "pacemaker"`, 1)
	})
	if err != nil {
		return nil, err
	}
	if err := c.createVolume(ctx); err != nil {
		return nil, err
	}
	return c, c.installAgents()
}

// installAgents copies the agents to where Pacemaker looks for them.
func (c *cluster) installAgents() error {
	for from, to := range map[string]string{
		"ocf/rbd":        "/usr/lib/ocf/resource.d/keepone/rbd",
		"ocf/container":  "/usr/lib/ocf/resource.d/keepone/container",
		"ocf/controller": "/usr/lib/ocf/resource.d/keepone/controller",
		"fence_keepone":  "/usr/sbin/fence_keepone",
	} {
		program, err := os.ReadFile(filepath.Join(c.BinDir, from))
		if err != nil {
			return fmt.Errorf("read agent: %w", err)
		}
		if err := c.Install(to, program); err != nil {
			return err
		}
	}
	return nil
}

// corosyncConf returns the corosync.conf that keepone prints.
func (c *cluster) corosyncConf(ctx context.Context) (string, error) {
	return c.keepone(ctx, c.Node(1), "pacemaker", "setup", "--format", "corosync")
}

// setup returns the configuration that keepone prints, with changes for the lab.
func (m *managed) setup(ctx context.Context, k managedKind) (string, error) {
	args := []string{"pacemaker", "setup", "--style", k.style, "--format", "xml"}
	if k.past {
		if err := m.Install(passwordScript, m.passwords()); err != nil {
			return "", err
		}
		args = append(args, "--bmc-password-script", passwordScript)
	}
	cib, err := m.keepone(ctx, m.Node(1), args...)
	if err != nil {
		return "", err
	}
	const options, resources = `<cluster_property_set id="cib-bootstrap-options">`, "<resources>"
	if !strings.Contains(cib, options) || !strings.Contains(cib, resources) {
		return "", fmt.Errorf("the setup is no CIB: %s", cib)
	}
	// The first election waits this long for missing nodes.
	cib = strings.Replace(cib, options, options+lab.NVPair("lab-dc-deadtime", "dc-deadtime", "2s"), 1)
	cib = strings.Replace(cib, resources, resources+k.more, 1)
	if k.cib != nil {
		cib = k.cib(cib)
	}
	return cib, nil
}

// awaitManaged waits until the service answers, and Pacemaker and keepone agree on its node.
func (m *managed) awaitManaged(ctx context.Context, bound time.Duration) error {
	if err := m.awaitRunning(ctx, bound); err != nil {
		return err
	}
	return m.agree(ctx, bound)
}

// agree waits until Pacemaker shows the container on the node with keepone's grant.
func (m *managed) agree(ctx context.Context, bound time.Duration) error {
	return m.AwaitCRM(ctx, bound, "Pacemaker and keepone of one mind", func(v lab.CRMView) error {
		holder, _, err := m.holder(ctx, m.anyUp())
		if err != nil {
			return err
		}
		if at := v.Holder(m.resource()); at != holder.Name {
			return fmt.Errorf("keepone's grant is on %s, Pacemaker has %s on %q", holder.Name, m.resource(), at)
		}
		return nil
	})
}

// resource returns the container's ID in the configuration.
func (m *managed) resource() string { return "container-" + service }
