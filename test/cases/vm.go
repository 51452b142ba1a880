package cases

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

	"github.com/keepone-ha/keepone/test/lab"
)

// Emulated virtual machines are several times slower than namespaces, and their speed differs by a
// factor of two between computers.
const (
	vmLimit     = 15 * time.Minute // for forming
	vmCaseLimit = 12 * time.Minute
	vmFormLimit = 5 * time.Minute
	vmTakeover  = 3 * time.Minute
	vmStep      = 2 * time.Minute

	// An emulated node needs up to a minute to receive the package, and up to two more to install it.
	vmInstall      = 4 * time.Minute
	vmUpgradeLimit = 20 * time.Minute

	vmAloneTakes = 3 * time.Minute // a case that boots a machine of its own

	watchdogTimeout = 15 * time.Second

	kernelVolume = "/var/lib/keepone/volumes/one"
)

// slowTiming is for emulated machines, where a handshake may take most of a second.
const slowTiming = `
[timing]
heartbeat = "500ms"
suspect = "4s"
lease = "13s"
lease_margin = "2s"
down = "13s"
raft_election = "2500ms"

`

// Each is formed once, and restored before each of its cases.
var (
	vmThree = &lab.Group{Name: "vm-three", Nodes: 3, Limit: vmLimit, Form: formShared, Begin: beginVM}
	vmOne   = &lab.Group{Name: "vm-one", Nodes: 1, Limit: vmLimit, Form: formShared, Begin: beginVM}
)

// addVM registers a case on a formed cluster of virtual machines.
func addVM(name string, group *lab.Group, run func(ctx context.Context, c *cluster) error) {
	addVMWithLimit(name, group, vmCaseLimit, run)
}

func addVMWithLimit(name string, group *lab.Group, limit time.Duration, run func(ctx context.Context, c *cluster) error) {
	lab.Register(lab.Case{
		Name: "vm/" + name, Nodes: group.Nodes, Machines: true, Limit: limit, Group: group,
		Run: func(ctx context.Context, t *lab.T) error {
			// The machines are restored before each case, so a case's changes to the document must not
			// reach the next one. It gets a copy of the result of formShared.
			c := *t.Formed.(*cluster)
			return c.withJournals(ctx, name, run)
		},
	})
}

// withJournals runs a case, and saves the nodes' journals if its logs are kept.
func (c *cluster) withJournals(ctx context.Context, name string, run func(ctx context.Context, c *cluster) error) error {
	err := run(ctx, c)
	if err != nil || lab.KeepsLogs() {
		c.keepJournals(ctx, strings.ReplaceAll(name, "/", "-"))
	}
	return err
}

// formShared forms a cluster and stops its service, because a snapshot of the nodes does not
// include Ceph's state of a mapping.
func formShared(ctx context.Context, t *lab.T) (any, error) { return formEdited(ctx, t) }

// formEdited is formShared with changes to the cluster's document.
func formEdited(ctx context.Context, t *lab.T, edits ...edit) (any, error) {
	c, err := formVM(ctx, t.Lab, edits...)
	if err != nil {
		return c, err
	}
	if _, err := c.keepone(ctx, c.Node(1), "service", "stop", service, "--yes"); err != nil {
		return c, err
	}
	if _, err := c.RBD(ctx, "export-diff", "--no-progress", image, c.savedImage()); err != nil {
		return c, fmt.Errorf("save the volume: %w", err)
	}
	return c, nil
}

// savedImage returns the file with the content that the volume had when the cluster was formed. It is
// a file because the cases would see a snapshot of the image.
func (c *cluster) savedImage() string { return filepath.Join(c.Work, "formed-volume.diff") }

// beginVM starts the service, and waits until every other node could take it.
func beginVM(ctx context.Context, formed any) error {
	c := formed.(*cluster) // the result of formShared
	if err := c.rewindImage(ctx); err != nil {
		return err
	}
	// Ceph continued while the nodes were restored. Their old connections to it are dead, and they
	// would wait for them.
	if err := each(c.Nodes(), func(n *lab.Node) error {
		_, err := sh(ctx, n, "ss --kill dst "+lab.LabAddress)
		return err
	}); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, c.Node(1), "service", "start", service, "--yes"); err != nil {
		return err
	}
	return errors.Join(c.awaitRunning(ctx, vmFormLimit), c.awaitCandidates(ctx, vmFormLimit))
}

// rewindImage removes what Ceph has from after the snapshot: it cuts off the client that still has
// the image's lock, restores the volume's content and size, and sets an epoch that the restored
// cluster accepts.
func (c *cluster) rewindImage(ctx context.Context) error {
	out, err := c.RBD(ctx, "lock", "ls", image, "--format", "json")
	if err != nil {
		return fmt.Errorf("list locks: %w", err)
	}
	var locks []struct{ ID, Locker string }
	if err := json.Unmarshal([]byte(out), &locks); err != nil {
		return fmt.Errorf("list locks: %w: %s", err, out)
	}
	for _, l := range locks {
		if _, err := c.RBD(ctx, "lock", "rm", image, l.ID, l.Locker); err != nil {
			return fmt.Errorf("break lock: %w", err)
		}
	}
	// The file contains only the blocks that were in use, so all others must be discarded first.
	if _, err := c.RBD(ctx, "resize", "--no-progress", "--allow-shrink", "--size", "0", image); err != nil {
		return fmt.Errorf("empty the volume: %w", err)
	}
	if _, err := c.RBD(ctx, "import-diff", "--no-progress", c.savedImage(), image); err != nil {
		return fmt.Errorf("restore the volume: %w", err)
	}
	_, err = c.RBD(ctx, "image-meta", "set", image, "keepone.epoch", "1")
	return err
}

// formVM forms a cluster by the manual, on nodes with the installed package.
func formVM(ctx context.Context, l *lab.Lab, edits ...edit) (*cluster, error) {
	c := &cluster{Lab: l}
	return c, c.formMachines(ctx, true, edits...)
}

// formMachines is formVM. Without usual the nodes get neither Ceph nor a watchdog.
func (c *cluster) formMachines(ctx context.Context, usual bool, edits ...edit) (err error) {
	c.address, c.cli = lab.ServiceAddress(1), "/usr/sbin/keepone"
	equip := func(n *lab.Node) error {
		if usual {
			if err := watched(ctx, n); err != nil {
				return err
			}
		}
		return enable(ctx, n)
	}
	c.document = strings.NewReplacer("manager = \"keepone\"\n", "manager = \"keepone\"\n"+slowTiming, `"librbd"`, `"krbd"`, `"svc0"`, `"br0"`, `start_limit = "30s"`, `start_limit = "3m"`,
		`stop_limit = "10s"`, `stop_limit = "30s"`, `timeout = "1s"`, `timeout = "3s"`).Replace(c.text())
	for _, change := range edits {
		change(c)
	}
	defer func() {
		if err != nil && ctx.Err() == nil { // after Ctrl-C no journals are saved
			c.keepJournals(ctx, "form")
		}
	}()
	for _, n := range c.Nodes() {
		if !usual {
			break
		}
		if err := c.giveCeph(ctx, n); err != nil {
			return err
		}
	}
	first := c.Node(1)
	if err := put(ctx, first, clusterFile, c.document); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, first, append([]string{"init", "--config", clusterFile}, identity(first)...)...); err != nil {
		return err
	}
	if err := equip(first); err != nil {
		return err
	}
	for _, n := range c.Nodes()[1:] {
		token, err := c.keepone(ctx, first, "node", "add", n.Name, "--quiet")
		if err != nil {
			return err
		}
		join := append([]string{"join", "--token", strings.TrimSpace(token), "--server", first.Address(0)}, identity(n)...)
		if _, err := c.keepone(ctx, n, join...); err != nil {
			return err
		}
		if err := equip(n); err != nil {
			return err
		}
	}
	if err := c.awaitOnline(ctx, vmFormLimit); err != nil {
		return err
	}
	// A new node applies the document's raft_election to its own leadership only at its next start.
	for _, n := range c.Nodes()[1:] {
		if _, err := sh(ctx, n, "systemctl restart keeponed"); err != nil {
			return err
		}
	}
	if err := c.awaitOnline(ctx, vmFormLimit); err != nil {
		return err
	}
	tar := filepath.Join(c.Work, "one.tar")
	if err := c.Tarball(tar, lab.Payload{Credentials: session}); err != nil {
		return err
	}
	text, err := os.ReadFile(tar)
	if err != nil {
		return err
	}
	if err := put(ctx, first, "/root/front-end.tar", string(text)); err != nil {
		return err
	}
	if err := c.awaitProfiles(ctx); err != nil {
		return err
	}
	if c.beforeVolume != nil {
		if err := c.beforeVolume(); err != nil {
			return err
		}
	}
	if _, err := c.keepone(ctx, first, "volume", "create", service, "--size", cmp.Or(c.volumeSize, "256M"), "--from", "/root/front-end.tar"); err != nil {
		return err
	}
	if err := c.awaitRunning(ctx, vmFormLimit); err != nil {
		return err
	}
	return c.awaitCandidates(ctx, vmFormLimit)
}

// identity returns the arguments that identify a node for init and join.
func identity(n *lab.Node) []string {
	return []string{"--name", n.Name, "--link", n.Address(0), "--link", n.Address(1)}
}

// giveCeph copies the access to Ceph to a node, as an operator does.
func (c *cluster) giveCeph(ctx context.Context, n *lab.Node) error {
	for _, path := range []string{lab.ClientConf, lab.ClientKeyring} {
		text, err := os.ReadFile(n.Path(path))
		if err != nil {
			return fmt.Errorf("read Ceph client files: %w", err)
		}
		if err := put(ctx, n, path, string(text)); err != nil {
			return err
		}
	}
	return nil
}

// put writes a file through a program on the node, which works in namespaces and on machines.
func put(ctx context.Context, n *lab.Node, path, text string) error {
	ctx, cancel := context.WithTimeout(ctx, vmStep)
	defer cancel()
	_, err := n.ExecInput(ctx, text, "sh", "-c", `mkdir -p "$(dirname "$0")" && umask 077 && cat >"$0"`, path)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// watched adds the watchdog to the node's file, and loads its module as described in
// docs/fencing.md.
func watched(ctx context.Context, n *lab.Node) error {
	_, err := sh(ctx, n, `printf '\n[watchdog]\ndevice = "/dev/watchdog0"\ntimeout = "`+watchdogTimeout.String()+`"\n' >>`+nodeFile+`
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

// sh runs a shell command on a node.
func sh(ctx context.Context, n *lab.Node, line string) (string, error) {
	return shWithin(ctx, n, vmStep, line)
}

// shWithin is sh with another timeout.
func shWithin(ctx context.Context, n *lab.Node, timeout time.Duration, line string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out, err := n.Exec(ctx, "sh", "-c", line)
	if err != nil {
		return out, fmt.Errorf("%w: %s", err, strings.TrimSpace(out))
	}
	return strings.TrimSpace(out), nil
}

// keepJournals saves the journals of the nodes that can be reached.
func (c *cluster) keepJournals(ctx context.Context, name string) {
	for _, n := range c.Nodes() {
		ctx := context.WithoutCancel(ctx) // sh has its own timeout
		out, err := sh(ctx, n, "journalctl --no-pager -o short-precise; dmesg | tail -50; cat /proc/mounts; systemd-cgls --no-pager")
		if err != nil {
			out += "\n" + err.Error()
		}
		_ = os.WriteFile(filepath.Join(c.Work, name+"-"+n.Name+".journal"), []byte(out), 0o600) //nolint:gosec // the case fails for another reason
	}
}

// mapping is one of the kernel's mappings on a node: pool, image and client.
func mapping(ctx context.Context, n *lab.Node) (string, error) {
	return sh(ctx, n, "cd /sys/bus/rbd/devices && for d in *; do [ -e $d/name ] && echo $d $(cat $d/pool) $(cat $d/name) $(cat $d/client_addr) \"$(cat $d/config_info)\"; done; true")
}

var errNotMapped = errors.New("the kernel has no mapping of the volume")
