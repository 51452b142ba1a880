package pcmk

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// passwordScript is an operator's script on every node.
const passwordScript = "/etc/keepone/bmc-password"

const AgentFolder = "/usr/lib/ocf/resource.d/keepone/"

// Files of this case on the first node.
const (
	WorkFolder   = "/var/lib/keepone/"
	MetadataFile = WorkFolder + "metadata.xml"
	CommandsFile = WorkFolder + "setup.sh"
)

// Bound is for a failover with Pacemaker and the recommended totem settings, on a machine
// where two other clusters form at the same time.
const Bound = 80 * time.Second

// passwords returns that script. It prints the BMC password of the node in its argument.
func (m *Managed) passwords() []byte {
	script := "#!/bin/sh\ncase $1 in\n"
	for _, n := range m.Nodes() {
		script += fmt.Sprintf("%s) echo %s ;;\n", n.Name, n.BMC().Password)
	}
	return []byte(script + "esac\n")
}

// LoadSetup loads the configuration that keepone prints into Pacemaker.
func (m *Managed) LoadSetup(ctx context.Context) error {
	const file = WorkFolder + "setup.xml"
	cib, err := m.Keepone(ctx, m.Node(1), "pacemaker", "setup", "--style", m.Style, "--format", "xml")
	if err != nil {
		return err
	}
	if err := harness.Put(ctx, m.Node(1), file, cib); err != nil {
		return err
	}
	return m.CRM(ctx, m.Node(1), "cibadmin", "--modify", "--allow-create", "--scope", "configuration", "--xml-file", file)
}

// Maintained changes the manager in maintenance mode, with the steps for Pacemaker in between.
func (m *Managed) Maintained(ctx context.Context, manager string, do func() error) error {
	other := map[string]string{"keepone": "pacemaker", "pacemaker": "keepone"}[manager]
	m.Document = strings.Replace(m.Document, fmt.Sprintf("manager = %q", other), fmt.Sprintf("manager = %q", manager), 1)
	if _, err := m.Keepone(ctx, m.Node(1), "maintenance", "on", "--for", "10m"); err != nil {
		return err
	}
	if err := harness.Put(ctx, m.Node(1), harness.ClusterFile, m.Document); err != nil {
		return err
	}
	if _, err := m.Keepone(ctx, m.Node(1), "config", "apply", harness.ClusterFile, "--yes"); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	_, err := m.Keepone(ctx, m.Node(1), "maintenance", "off")
	return err
}

// CRM runs one of Pacemaker's own tools.
func (m *Managed) CRM(ctx context.Context, n *lab.Node, argv ...string) error {
	return m.CRMWithin(ctx, Bound, n, argv...) // pcs waits for the result
}

// CRMWithin is CRM with another timeout.
func (m *Managed) CRMWithin(ctx context.Context, timeout time.Duration, n *lab.Node, argv ...string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out, err := n.Exec(ctx, argv...)
	m.Logf("%s: %s → %s", n.Name, strings.Join(argv, " "), strings.TrimSpace(out))
	return err
}
