// Package pcmk forms and observes clusters under Pacemaker.
package pcmk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Managed is a cluster whose service Pacemaker starts and stops, while keepone grants and fences.
type Managed struct {
	*harness.Cluster
	Style string
}

// The styles of `keepone pacemaker setup`.
const (
	StyleOne        = "one"
	StylePromotable = "promotable"
)

// Recommended has the totem settings that `keepone pacemaker setup` prints for the lab's timing.
const Recommended = "token: 1000\ntoken_coefficient: 0\nconsensus: 1200"

// CaseLimit bounds a case: two clusters form, and Pacemaker needs time.
const CaseLimit = 5 * time.Minute

// Needs lists the programs, with the agents.
var Needs = slices.Concat(harness.Needs, []string{"ocf/rbd", "ocf/container", "ocf/controller", "fence_keepone"})

// Setup describes a case's cluster.
type Setup struct {
	Style string
	Nodes int
	Totem string                  // empty: corosync.conf as printed by the setup
	Past  bool                    // Pacemaker may fence without keepone
	More  string                  // resources in addition to keepone's
	CIB   func(cib string) string // changes the printed configuration; nil: no change
	Edit  harness.Edit
	// Clients: the service is in the clients' network
	Clients bool
	Row     bool // the case leaves nothing that can't be repaired: it runs on a shared cluster
	// AtBoot: a node starts corosync and Pacemaker when it boots. It boots in milliseconds, so that can disturb a failover.
	AtBoot bool
}

// FormRecommended is a harness.FormFunc for the setup that the manual recommends. Pass its case to WithAgents.
func FormRecommended(ctx context.Context, l *lab.Lab, edits ...harness.Edit) (*harness.Cluster, error) {
	m, err := Form(ctx, l, Setup{Style: StyleOne, AtBoot: true, Edit: func(c *harness.Cluster) {
		for _, edit := range edits {
			edit(c)
		}
	}})
	if err != nil {
		return nil, err
	}
	return m.Cluster, m.AwaitReady(ctx)
}

// WithAgents gives a case of another feature the programs and the time that it needs under Pacemaker.
func WithAgents(c lab.Case) lab.Case {
	c.Needs = Needs
	c.Limit = max(c.Limit, CaseLimit)
	return c
}

// WithoutPatience changes a CIB, so that Pacemaker fences a lost node at once and stops its resources without a quorum. The
// setup of version 0.4 did that.
func WithoutPatience(cib string) string {
	return strings.NewReplacer(`name="spare_vms" value="1"`, `name="spare_vms" value="0"`, `value="freeze"`, `value="stop"`).Replace(cib)
}

// Case returns a case that gets a formed cluster with Pacemaker.
func (k Setup) Case(name string, run func(ctx context.Context, m *Managed) error) lab.Case {
	c := lab.Case{
		Name: name, Nodes: k.Nodes, Limit: CaseLimit, Needs: Needs,
		Run: func(ctx context.Context, t *lab.T) error {
			m, formed := t.Formed.(*Managed)
			if !formed {
				var err error
				if m, err = Form(ctx, t.Lab, k); err != nil {
					return err
				}
			}
			end := m.WatchTwins(ctx)
			return errors.Join(run(ctx, m), end())
		},
	}
	if k.Row {
		c.Group = Rows[k.Style]
	}
	return c
}

// Rows are the shared clusters, by style.
var Rows = map[string]*lab.Group{StyleOne: managedRow(StyleOne), StylePromotable: managedRow(StylePromotable)}

func managedRow(style string) *lab.Group {
	return &lab.Group{
		Name: "pcmk-row-" + style, Nodes: 3, Limit: CaseLimit,
		Form: func(ctx context.Context, t *lab.T) (any, error) {
			return Form(ctx, t.Lab, Setup{Style: style})
		},
		Begin: func(ctx context.Context, formed any) error { return formed.(*Managed).repair(ctx) },
	}
}

// Styles lists both styles, for the cases that run in each.
var Styles = []string{StyleOne, StylePromotable}

// Form creates the cluster with the operator's commands: first keepone's, then those that
// `keepone pacemaker setup` prints.
func Form(ctx context.Context, l *lab.Lab, k Setup) (*Managed, error) {
	if k.Clients {
		if err := l.AddClients(ctx); err != nil {
			return nil, err
		}
		k.Edit = harness.AmongClients
	}
	c, err := Found(ctx, l, k.Edit)
	if err != nil {
		return nil, err
	}
	m := &Managed{Cluster: c, Style: k.Style}
	cib, err := m.setup(ctx, k)
	if err != nil {
		return nil, err
	}
	p := lab.Pacemaker{Totem: k.Totem, CIB: cib, Manual: !k.AtBoot}
	if k.Totem == "" {
		if p.Conf, err = CorosyncConf(ctx, c); err != nil {
			return nil, err
		}
	}
	if err := l.StartPacemaker(ctx, p); err != nil {
		return nil, err
	}
	if err := l.AwaitPacemaker(ctx, harness.FormLimit); err != nil {
		return nil, err
	}
	if l.HasRealFrontend() {
		if err := m.AwaitFirstStart(ctx); err != nil {
			return nil, err
		}
	}
	return m, m.AwaitManaged(ctx, harness.FormLimit)
}

// Found creates keepone's own cluster with a volume and installs the agents. Nothing starts
// the service yet.
func Found(ctx context.Context, l *lab.Lab, change harness.Edit) (*harness.Cluster, error) {
	c, err := harness.Prepare(ctx, l, func(c *harness.Cluster) {
		if change != nil {
			change(c)
		}
		c.Document = strings.Replace(c.Document, `manager = "keepone"`, `manager = "pacemaker"`, 1)
	})
	if err != nil {
		return nil, err
	}
	if err := c.CreateVolume(ctx); err != nil {
		return nil, err
	}
	return c, InstallAgents(c)
}

// InstallAgents copies the agents to where Pacemaker looks for them.
func InstallAgents(c *harness.Cluster) error {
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

// CorosyncConf returns the corosync.conf that keepone prints.
func CorosyncConf(ctx context.Context, c *harness.Cluster) (string, error) {
	return c.Keepone(ctx, c.Node(1), "pacemaker", "setup", "--format", "corosync")
}

// setup returns the configuration that keepone prints, with changes for the lab.
func (m *Managed) setup(ctx context.Context, k Setup) (string, error) {
	args := []string{"pacemaker", "setup", "--style", k.Style, "--format", "xml"}
	if k.Past {
		if err := m.Install(passwordScript, m.passwords()); err != nil {
			return "", err
		}
		args = append(args, "--bmc-password-script", passwordScript)
	}
	cib, err := m.Keepone(ctx, m.Node(1), args...)
	if err != nil {
		return "", err
	}
	const options, resources = `<cluster_property_set id="cib-bootstrap-options">`, "<resources>"
	if !strings.Contains(cib, options) || !strings.Contains(cib, resources) {
		return "", fmt.Errorf("the setup is no CIB: %s", cib)
	}
	// The first election waits this long for missing nodes.
	cib = strings.Replace(cib, options, options+lab.NVPair("lab-dc-deadtime", "dc-deadtime", "2s"), 1)
	cib = strings.Replace(cib, resources, resources+k.More, 1)
	if k.CIB != nil {
		cib = k.CIB(cib)
	}
	return cib, nil
}

// AwaitManaged waits until the service answers, and Pacemaker and keepone agree on its node.
func (m *Managed) AwaitManaged(ctx context.Context, bound time.Duration) error {
	if err := m.AwaitRunning(ctx, bound); err != nil {
		return err
	}
	return m.Agree(ctx, bound)
}

// Agree waits until Pacemaker shows the container on the node with keepone's grant.
func (m *Managed) Agree(ctx context.Context, bound time.Duration) error {
	return m.AwaitCRM(ctx, bound, "Pacemaker and keepone of one mind", func(v lab.CRMView) error {
		holder, _, err := m.Holder(ctx, m.AnyUp())
		if err != nil {
			return err
		}
		if at := v.Holder(m.Resource()); at != holder.Name {
			return fmt.Errorf("keepone's grant is on %s, Pacemaker has %s on %q", holder.Name, m.Resource(), at)
		}
		return nil
	})
}

// Resource returns the container's ID in the configuration.
func (m *Managed) Resource() string { return "container-" + harness.Service }
