// Package machine collects this machine's settings for the cluster document: its name, its links and its BMC. It
// also offers to prepare the machine: bridges, firewall, watchdog and group.
package machine

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
)

// Keys are the answers that Describe may need.
var Keys = []string{
	"name", "links", "bmc-address", "bmc-create-user", "bmc-user", "bmc-password",
	"create-bridge", "bridge-port", "open-firewall", "join-group", "watchdog",
}

// Machine is the machine that this program runs on, while it becomes a node.
type Machine struct {
	c *console.Console
	a *dialogue.Answers

	// Watchdog is the device that the operator has chosen in Prepare; empty: none.
	Watchdog string
}

// New returns this machine. Every change to it needs the operator's consent in the answers.
func New(a *dialogue.Answers) *Machine { return &Machine{c: a.Console, a: a} }

// Describe asks for this node's section of the cluster document, and prepares this machine for
// keepone as far as the operator agrees. cluster has the other nodes; it is empty on the first one.
func (m *Machine) Describe(ctx context.Context, cluster core.Spec) (core.NodeSpec, error) {
	var node core.NodeSpec
	name, err := m.askName(ctx, cluster)
	if err != nil {
		return node, err
	}
	node.Name = core.NodeName(name)
	if node.Links, err = m.askLinks(ctx, cluster); err != nil {
		return node, err
	}
	if node.BMC, err = newBMCQuestions(m.a, cluster, node.Links).ask(ctx); err != nil {
		return node, err
	}
	return node, m.Prepare(ctx, node, cluster)
}

// askName asks for a name that the cluster does not have yet.
func (m *Machine) askName(ctx context.Context, cluster core.Spec) (string, error) {
	host, _ := os.Hostname()
	proposal, source := nameFrom(host)
	return m.a.Text(ctx, dialogue.Question{
		Key: "name", Text: "Name of this node", Proposal: proposal, Source: source,
		Check: func(name string) error {
			if cluster.Node(core.NodeName(name)) != nil {
				return fmt.Errorf("the cluster already has a node %s. If this machine replaces it, first run `keepone node remove %s` there", name, name)
			}
			return pki.CheckName(core.NodeName(name))
		},
	})
}

// nameFrom returns a node name for a host name: the part before the domain, in lower case. It
// returns "" if that is no node name.
func nameFrom(host string) (name, source string) {
	short, _, _ := strings.Cut(host, ".")
	name = strings.ReplaceAll(strings.ToLower(short), "_", "-")
	if name == "localhost" || pki.CheckName(core.NodeName(name)) != nil {
		return "", fmt.Sprintf("the host name %q is not a valid node name", host)
	}
	return name, "host name"
}

// SystemUUID returns the UUID of this machine's firmware, which many BMCs report too. It returns ""
// if there is none.
func SystemUUID() string {
	text, _ := os.ReadFile("/sys/class/dmi/id/product_uuid")
	return strings.TrimSpace(string(text))
}
