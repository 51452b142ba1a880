package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// edit changes a cluster's document before the cluster is created.
type edit func(c *cluster)

// text returns the cluster document.
func (c *cluster) text() string { return c.textFor(c.Nodes()) }

// textFor returns a cluster document with these nodes.
func (c *cluster) textFor(nodes []*lab.Node) string {
	var b strings.Builder
	fmt.Fprintf(&b, "cluster = \"lab\"\nshots_per_hour = 100\nmanager = \"keepone\"\n\n")
	for _, n := range nodes {
		bmc := n.BMC()
		fmt.Fprintf(&b, "[[node]]\nname = %q\nlinks = [%q, %q]\n", n.Name, n.Address(0), n.Address(1))
		fmt.Fprintf(&b, "[node.bmc]\naddress = %q\nuser = %q\npassword = %q\ncipher_suite = 3\nguid = %q\n\n", bmc.Address, bmc.User, bmc.Password, bmc.GUID)
	}
	fmt.Fprintf(&b, `[[service]]
name = %q
start_limit = "30s"
stop_limit = "10s"
[service.volume]
pool = %q
image = "one"
fs = "ext4"
mapper = "librbd"
[service.network]
bridge = "svc0"
addresses = ["%s/24"]
[[service.probe]]
kind = "opennebula"
port = 2633
user = "oneadmin"
password = %q
interval = "500ms"
timeout = "1s"
failures = 4
`, service, lab.Pool, c.address, frontendPassword)
	return b.String()
}

// node returns a node's own configuration file.
func (c *cluster) node(n *lab.Node) string {
	more := ""
	if c.settings != nil {
		more = c.settings(n)
	}
	return fmt.Sprintf(`name = %q
links = [%q, %q]
cgroup_root = "/sys/fs/cgroup/keepone"

[ceph]
conf = "/etc/ceph/ceph.conf"
keyring = "%s"
user = "keepone"
[log]
level = "debug"
`, n.Name, n.Address(0), n.Address(1), lab.ClientKeyring) + more
}

// edit writes a changed cluster document to a file on a node, as an editor does.
func (c *cluster) edit(ctx context.Context, n *lab.Node, file string, change func(string) string) error {
	text, err := c.keepone(ctx, n, "config", "show", "--document")
	if err != nil {
		return err
	}
	changed := change(text)
	if changed == text {
		return errors.New("the document has nothing to change")
	}
	_, err = n.ExecInput(ctx, changed, "sh", "-c", "cat > "+file)
	return err
}

// bmcAlone accepts only the BMC as proof. If the BMC is dead, an operator must confirm that the
// node is off.
func bmcAlone(c *cluster) { c.document += "[service.fencing]\nproofs = [\"bmc-off\"]\n" }

// fenceableOnly accepts only the BMC as proof, and only candidates that can be fenced.
func fenceableOnly(c *cluster) {
	c.document += "\n[fencing]\nproofs = [\"bmc-off\"]\nfenceable_only = true\n"
}

// ipv6Only replaces the service's IPv4 address and gateway by IPv6 ones.
func ipv6Only(c *cluster) {
	old := c.address
	c.address = lab.ServiceAddress6(1)
	c.document = strings.Replace(c.document, fmt.Sprintf("[%q]", old+"/24"), fmt.Sprintf("[%q]\ngateway = %q", c.address+"/64", gateway6), 1)
}

var gateway6 = lab.LinkAddress6(254)

// moveAfter is shorter than the default, which allows for a switch that reboots.
const moveAfter = 15 * time.Second

// amongClients puts the service into the clients' network.
func amongClients(c *cluster) {
	old := c.address
	c.address = lab.ClientsAddress(1)
	c.document = strings.NewReplacer(
		`bridge = "svc0"`, fmt.Sprintf("bridge = %q\ngateway = %q\nmove_after = %q", lab.ClientsBridge, lab.ClientsRouter, moveAfter),
		old+"/24", c.address+"/24",
	).Replace(c.document)
}
