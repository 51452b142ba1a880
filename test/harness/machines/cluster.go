// Package machines forms clusters of virtual machines, with the installed package.
package machines

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Emulated virtual machines are several times slower than namespaces, and their speed differs by a
// factor of two between computers.
const (
	GroupLimit    = 15 * time.Minute // for forming
	CaseLimit     = 12 * time.Minute
	FormLimit     = 5 * time.Minute
	TakeoverLimit = 3 * time.Minute
	StepLimit     = 2 * time.Minute

	// An emulated node needs up to a minute to receive the package, and up to two more to install it.
	InstallLimit = 4 * time.Minute
	UpgradeLimit = 20 * time.Minute

	AloneTakes = 3 * time.Minute // a case that boots a machine of its own

	WatchdogTimeout = 15 * time.Second

	KernelVolume = "/var/lib/keepone/volumes/one"
)

// SlowTiming returns the document's timing for emulated machines, where a handshake may take most of a second. Its
// timeouts take the same real time in slow motion, where a longer raft_election would not fit into the lease.
func SlowTiming(l *lab.Lab) string {
	second := time.Second / time.Duration(l.Slowdown())
	return fmt.Sprintf(`
[timing]
heartbeat = "500ms"
suspect = "%[1]v"
lease = "%[2]v"
lease_margin = "%[3]v"
down = "%[2]v"
raft_election = "%[4]v"

`, 4*second, 13*second, 2*second, 12*second/5)
}

// Each is formed once, and restored before each of its cases.
var (
	Three = &lab.Group{Name: "vm-three", Nodes: 3, Limit: GroupLimit, Form: formShared, Begin: Begin}
	One   = &lab.Group{Name: "vm-one", Nodes: 1, Limit: GroupLimit, Form: formShared, Begin: Begin}
	// Another is like One. The cases of both run side by side.
	Another = &lab.Group{Name: "vm-another", Nodes: 1, Limit: GroupLimit, Form: formShared, Begin: Begin}
)

// Setup describes a formed cluster of virtual machines, which cases share.
type Setup struct {
	Group *lab.Group
	Limit time.Duration // 0 means CaseLimit
}

// Case returns a case that gets the cluster as it was after forming.
func (k Setup) Case(name string, run func(ctx context.Context, c *harness.Cluster) error) lab.Case {
	return lab.Case{
		Name: name, Nodes: k.Group.Nodes, Machines: true, Limit: cmp.Or(k.Limit, CaseLimit), Group: k.Group,
		Run: func(ctx context.Context, t *lab.T) error {
			// The machines are restored before each case, so a case's changes to the document must not
			// reach the next one. It gets a copy of the result of formShared.
			c := *t.Formed.(*harness.Cluster)
			return WithJournals(ctx, &c, name, run)
		},
	}
}

// WithJournals runs a case, and saves the nodes' journals if its logs are kept.
func WithJournals(ctx context.Context, c *harness.Cluster, name string, run func(ctx context.Context, c *harness.Cluster) error) error {
	err := run(ctx, c)
	isInterrupted := errors.Is(ctx.Err(), context.Canceled)
	if (err != nil || lab.KeepsLogs()) && !isInterrupted {
		KeepJournals(ctx, c, strings.ReplaceAll(strings.TrimPrefix(name, "vm/"), "/", "-"))
	}
	return err
}

// formShared forms a cluster and stops its service, because a snapshot of the nodes does not
// include Ceph's state of a mapping.
func formShared(ctx context.Context, t *lab.T) (any, error) { return FormEdited(ctx, t) }

// FormEdited is formShared with changes to the cluster's document.
func FormEdited(ctx context.Context, t *lab.T, edits ...harness.Edit) (any, error) {
	c, err := Form(ctx, t.Lab, edits...)
	if err != nil {
		return c, err
	}
	if _, err := c.Keepone(ctx, c.Node(1), "service", "stop", harness.Service, "--yes"); err != nil {
		return c, err
	}
	if _, err := c.RBD(ctx, "export-diff", "--no-progress", harness.Image, savedImage(c)); err != nil {
		return c, fmt.Errorf("save the volume: %w", err)
	}
	return c, nil
}

// savedImage returns the file with the content that the volume had when the cluster was formed. It is
// a file because the cases would see a snapshot of the image.
func savedImage(c *harness.Cluster) string { return filepath.Join(c.Work, "formed-volume.diff") }

// Begin starts the service, and waits until every other node could take it.
func Begin(ctx context.Context, formed any) error {
	c := formed.(*harness.Cluster) // the result of formShared
	if err := rewindImage(ctx, c); err != nil {
		return err
	}
	// Ceph continued while the nodes were restored. Their old connections to it are dead, and they
	// would wait for them.
	if err := harness.Each(c.Nodes(), func(n *lab.Node) error {
		_, err := harness.Sh(ctx, n, "ss --kill dst "+lab.LabAddress)
		return err
	}); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, c.Node(1), "service", "start", harness.Service, "--yes"); err != nil {
		return err
	}
	return errors.Join(c.AwaitRunning(ctx, FormLimit), c.AwaitCandidates(ctx, FormLimit))
}

// rewindImage removes what Ceph has from after the snapshot: it cuts off the client that still has
// the image's lock, restores the volume's content and size, and sets an epoch that the restored
// cluster accepts.
func rewindImage(ctx context.Context, c *harness.Cluster) error {
	out, err := c.RBD(ctx, "lock", "ls", harness.Image, "--format", "json")
	if err != nil {
		return fmt.Errorf("list locks: %w", err)
	}
	var locks []struct{ ID, Locker string }
	if err := json.Unmarshal([]byte(out), &locks); err != nil {
		return fmt.Errorf("list locks: %w: %s", err, out)
	}
	for _, l := range locks {
		if _, err := c.RBD(ctx, "lock", "rm", harness.Image, l.ID, l.Locker); err != nil {
			return fmt.Errorf("break lock: %w", err)
		}
	}
	// The file contains only the blocks that were in use, so all others must be discarded first.
	if _, err := c.RBD(ctx, "resize", "--no-progress", "--allow-shrink", "--size", "0", harness.Image); err != nil {
		return fmt.Errorf("empty the volume: %w", err)
	}
	if _, err := c.RBD(ctx, "import-diff", "--no-progress", savedImage(c), harness.Image); err != nil {
		return fmt.Errorf("restore the volume: %w", err)
	}
	_, err = c.RBD(ctx, "image-meta", "set", harness.Image, "keepone.epoch", "1")
	return err
}

// Form forms a cluster by the manual, on nodes with the installed package.
func Form(ctx context.Context, l *lab.Lab, edits ...harness.Edit) (*harness.Cluster, error) {
	c := &harness.Cluster{Lab: l}
	return c, FormWith(ctx, c, edits...)
}

// FormWith is Form for a cluster of which some machines may not be nodes.
func FormWith(ctx context.Context, c *harness.Cluster, edits ...harness.Edit) error {
	return WithJournals(ctx, c, "form", func(ctx context.Context, c *harness.Cluster) error {
		if err := Join(ctx, c, true, edits...); err != nil {
			return err
		}
		return CreateVolume(ctx, c)
	})
}

// Join forms a cluster without a volume. Without usual the nodes get neither Ceph nor a watchdog.
func Join(ctx context.Context, c *harness.Cluster, usual bool, edits ...harness.Edit) error {
	c.Address, c.CLI = lab.ServiceAddress(1), "/usr/sbin/keepone"
	equip := func(n *lab.Node) error {
		if usual {
			if err := watched(ctx, n); err != nil {
				return err
			}
		}
		return enable(ctx, n)
	}
	c.Document = strings.NewReplacer("manager = \"keepone\"\n", "manager = \"keepone\"\n"+SlowTiming(c.Lab), `"librbd"`, `"krbd"`, `"svc0"`, `"br0"`, `start_limit = "30s"`, `start_limit = "3m"`,
		`stop_limit = "10s"`, `stop_limit = "30s"`, `interval = "500ms"`, `interval = "2s"`, `timeout = "1s"`, `timeout = "3s"`).Replace(c.Text())
	for _, change := range edits {
		change(c)
	}
	c.DeclineAutoSetup()
	for _, n := range c.Nodes() {
		if !usual {
			break
		}
		if err := GiveCeph(ctx, c, n); err != nil {
			return err
		}
	}
	first := c.Node(1)
	if err := harness.Put(ctx, first, harness.ClusterFile, c.Document); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, first, append([]string{"init", "--config", harness.ClusterFile}, identity(first)...)...); err != nil {
		return err
	}
	if err := equip(first); err != nil {
		return err
	}
	for _, n := range c.Nodes()[1:] {
		token, err := c.Keepone(ctx, first, "node", "add", n.Name, "--quiet")
		if err != nil {
			return err
		}
		join := append([]string{"join", "--token", strings.TrimSpace(token), "--server", first.Address(0)}, identity(n)...)
		if _, err := c.Keepone(ctx, n, join...); err != nil {
			return err
		}
		if err := equip(n); err != nil {
			return err
		}
	}
	if err := c.AwaitOnline(ctx, FormLimit); err != nil {
		return err
	}
	// A new node applies the document's raft_election to its own leadership only at its next start.
	for _, n := range c.Nodes()[1:] {
		if _, err := harness.Sh(ctx, n, "systemctl restart keeponed"); err != nil {
			return err
		}
	}
	if err := c.AwaitOnline(ctx, FormLimit); err != nil {
		return err
	}
	tar := filepath.Join(c.Work, "one.tar")
	if err := c.Tarball(tar, lab.Payload{Credentials: harness.Session}); err != nil {
		return err
	}
	text, err := os.ReadFile(tar)
	if err != nil {
		return err
	}
	if err := harness.Put(ctx, first, "/root/front-end.tar", string(text)); err != nil {
		return err
	}
	return AwaitProfiles(ctx, c)
}

// CreateVolume follows Join. It returns when the service runs, and every other node could take it.
func CreateVolume(ctx context.Context, c *harness.Cluster) error {
	if _, err := c.Keepone(ctx, c.Node(1), "volume", "create", harness.Service, "--size", cmp.Or(c.VolumeSize, "256M"), "--from", "/root/front-end.tar"); err != nil {
		return err
	}
	if err := c.AwaitRunning(ctx, FormLimit); err != nil {
		return err
	}
	return c.AwaitCandidates(ctx, FormLimit)
}

// identity returns the arguments that identify a node for init and join.
func identity(n *lab.Node) []string {
	return []string{"--name", n.Name, "--link", n.Address(0), "--link", n.Address(1)}
}

// GiveCeph copies the access to Ceph to a node, as an operator does.
func GiveCeph(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	for _, path := range []string{lab.ClientConf, lab.ClientKeyring} {
		text, err := os.ReadFile(n.Path(path))
		if err != nil {
			return fmt.Errorf("read Ceph client files: %w", err)
		}
		if err := harness.Put(ctx, n, path, string(text)); err != nil {
			return err
		}
	}
	return nil
}

// watched adds the watchdog to the node's file, and loads its module as described in
// docs/how-to/fencing.md.
func watched(ctx context.Context, n *lab.Node) error {
	_, err := harness.Sh(ctx, n, `printf '\n[watchdog]\ndevice = "/dev/watchdog0"\ntimeout = "`+WatchdogTimeout.String()+`"\n' >>`+harness.NodeFile+`
		mkdir -p /etc/systemd/system/keepone-guard.service.d
		printf '[Service]\nExecStartPre=-/sbin/modprobe i6300esb\n' >/etc/systemd/system/keepone-guard.service.d/watchdog.conf
		systemctl daemon-reload`)
	return err
}

// enable runs the commands that the manual has after init and join.
func enable(ctx context.Context, n *lab.Node) error {
	_, err := n.Exec(ctx, "systemctl", "enable", "--quiet", "--now", "keepone-guard", "keeponed", "keepone-shutdown")
	return err
}

// KeepJournals saves the journals of the nodes that can be reached.
func KeepJournals(ctx context.Context, c *harness.Cluster, name string) {
	for _, n := range c.Nodes() {
		ctx := context.WithoutCancel(ctx) // sh has its own timeout
		out, err := harness.Sh(ctx, n, "journalctl --no-pager -o short-precise; dmesg | tail -50; cat /proc/mounts; systemd-cgls --no-pager")
		if err != nil {
			out += "\n" + err.Error()
		}
		_ = os.WriteFile(filepath.Join(c.Work, name+"-"+n.Name+".journal"), []byte(out), 0o600) //nolint:gosec // the case fails for another reason
	}
}

// Mapping is one of the kernel's mappings on a node: pool, image and client.
func Mapping(ctx context.Context, n *lab.Node) (string, error) {
	return harness.Sh(ctx, n, "cd /sys/bus/rbd/devices && for d in *; do [ -e $d/name ] && echo $d $(cat $d/pool) $(cat $d/name) $(cat $d/client_addr) \"$(cat $d/config_info)\"; done; true")
}

var ErrNotMapped = errors.New("the kernel has no mapping of the volume")
