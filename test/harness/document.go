package harness

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
	"golang.org/x/sys/unix"
)

// Edit changes a cluster's document before the cluster is created.
type Edit func(c *Cluster)

// Text returns the cluster document.
func (c *Cluster) Text() string { return c.TextFor(c.Nodes()) }

// TextFor returns a cluster document with these nodes.
func (c *Cluster) TextFor(nodes []*lab.Node) string {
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
%sfs = "ext4"
mapper = "librbd"
[service.network]
bridge = "svc0"
addresses = ["%s/24"]
%s[[service.probe]]
kind = "opennebula"
port = 2633
user = "oneadmin"
password = %q
interval = "500ms"
timeout = "1s"
failures = 4
`, Service, lab.Pool, c.snapshotLines(), c.Address, c.backupSection(), FrontendPassword)
	return b.String()
}

// NoSnapshots are the lines of the cluster document that disable scheduled snapshots.
const NoSnapshots = "hourly_snapshots = 0\ndaily_snapshots = 0\n"

// snapshotLines disables the schedule, because its snapshot would meet a case's own work at a random moment. Earlier releases
// take none by default, and the first one lacks the settings.
func (c *Cluster) snapshotLines() string {
	if c.BeginsWithOlderPrograms() {
		return ""
	}
	return NoSnapshots
}

// NoBackups is the section of the cluster document that declines backups.
const NoBackups = "[service.backup]\nto = \"none\"\n"

// backupSection declines backups, so that a healthy cluster has no problem. Earlier releases lack that setting.
func (c *Cluster) backupSection() string {
	if c.BeginsWithOlderPrograms() {
		return ""
	}
	return NoBackups
}

// NodeFileText returns a node's own configuration file.
func (c *Cluster) NodeFileText(n *lab.Node) string {
	more := ""
	if c.Settings != nil {
		more = c.Settings(n)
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

// Edit writes a changed cluster document to a file on a node, as an editor does.
func (c *Cluster) Edit(ctx context.Context, n *lab.Node, file string, change func(string) string) error {
	text, err := c.Keepone(ctx, n, "config", "show", "--document")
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

// BMCAlone accepts only the BMC as proof. If the BMC is dead, an operator must confirm that the
// node is off.
func BMCAlone(c *Cluster) { c.Document += "[service.fencing]\nproofs = [\"bmc-off\"]\n" }

// FenceableOnly accepts only the BMC as proof, and only candidates that can be fenced.
func FenceableOnly(c *Cluster) {
	c.Document += "\n[fencing]\nproofs = [\"bmc-off\"]\nfenceable_only = true\n"
}

// IPv6Only replaces the service's IPv4 address and gateway by IPv6 ones.
func IPv6Only(c *Cluster) {
	old := c.Address
	c.Address = lab.ServiceAddress6(1)
	c.Document = strings.Replace(c.Document, fmt.Sprintf("[%q]", old+"/24"), fmt.Sprintf("[%q]\ngateway = %q", c.Address+"/64", Gateway6), 1)
}

var Gateway6 = lab.LinkAddress6(254)

// MoveAfter is shorter than the default, which allows for a switch that reboots.
const MoveAfter = 15 * time.Second

// AmongClients puts the service into the clients' network.
func AmongClients(c *Cluster) {
	old := c.Address
	c.Address = lab.ClientsAddress(1)
	c.Document = strings.NewReplacer(
		`bridge = "svc0"`, fmt.Sprintf("bridge = %q\ngateway = %q\nmove_after = %q", lab.ClientsBridge, lab.ClientsRouter, MoveAfter),
		old+"/24", c.Address+"/24",
	).Replace(c.Document)
}

// LimitsByDefault gives a start the time that it has on a real cluster. It may wait for Ceph for half of that.
func LimitsByDefault(c *Cluster) {
	c.Document = strings.Replace(c.Text(), "start_limit = \"30s\"\n", "", 1)
}

// In these cases no machine fails, and so nothing may be killed, cut off or powered off. keepone and Ceph have their default
// settings. Each node runs a monitor, an OSD and a real VM.

// WithDefaults removes the settings with which the lab's document speeds up other cases.
func WithDefaults(c *Cluster) {
	c.Document = regexp.MustCompile(`(?m)^(shots_per_hour|start_limit|stop_limit|interval|timeout|failures) = .*\n`).ReplaceAllString(c.Document, "")
}

// ProbesByDefault makes the holder probe the front-end as often as by default. The lab's document probes
// more often, so that other cases find a failure sooner.
func ProbesByDefault(c *Cluster) {
	c.Document = strings.Replace(c.Document, "interval = \"500ms\"\n", "", 1)
}

// WithFS sets the file system of the service's volume.
func WithFS(fs string) Edit {
	return func(c *Cluster) {
		c.Document = strings.Replace(c.Document, `fs = "ext4"`, fmt.Sprintf("fs = %q", fs), 1)
		c.VolumeSize = SmallestXFS
	}
}

// WithGrowingFS selects XFS if this machine does not allow ext4 to grow.
func WithGrowingFS(c *Cluster) {
	WithFS("ext4")(c)
	if allowed, _ := unix.PrctlRetInt(unix.PR_CAPBSET_READ, unix.CAP_SYS_RESOURCE, 0, 0, 0); allowed == 0 {
		c.Logf("this machine lacks CAP_SYS_RESOURCE, without which Linux does not grow ext4: the volume has XFS. vm/kernel/grow grows ext4")
		WithFS("xfs")(c)
	}
}
