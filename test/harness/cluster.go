// Package harness forms real clusters in a lab with the operator's own commands, breaks them, and observes what users and
// operators see. The lab cases, the benchmarks, the storms and the demo share it.
//
//	pcmk      a cluster under Pacemaker
//	cloud     a cluster with OpenNebula's hosts and VMs
//	machines  a cluster of virtual machines
//	browser   the web page
//	script    the language of test/cases/scripts
package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

const (
	Service   = "one"
	Session   = lab.Session
	FormLimit = 40 * time.Second
	NodeFile  = "/etc/keepone/node.toml"

	ClusterFile = "/etc/keepone/cluster.toml"
	FrontendTar = "/var/lib/keepone/one.tar"

	FrontendPassword = lab.FrontendPassword // only in the document
)

// Cluster is a formed keepone cluster.
type Cluster struct {
	*lab.Lab
	Document string // as first applied, with passwords in clear text
	Address  string // of the front-end
	CLI      string // folder of the operator's program on nodes; empty: BinDir
	Tokens   []string

	Hosts      int     // how many nodes at the end are KVM hosts without keepone
	EmptyFiles int     // in the service's volume from its creation
	VolumeSize string  // empty: enough for the container
	system     *System // nil: the front-end starts at once

	kept []any // see once

	Settings func(n *lab.Node) string // more of the node file, in tables; nil: nothing
}

// Once returns the cluster's value of a type, and calls create if it has none yet. The runs of a benchmark share what the
// first run has added to the cluster in this way.
func Once[T any](c *Cluster, create func() (T, error)) (T, error) {
	for _, kept := range c.kept {
		if value, isT := kept.(T); isT {
			return value, nil
		}
	}
	value, err := create()
	if err == nil {
		c.kept = append(c.kept, value)
	}
	return value, err
}

// Nodes returns the nodes that run keepone.
func (c *Cluster) Nodes() []*lab.Node {
	all := c.Lab.Nodes()
	return all[:len(all)-c.Hosts]
}

func Write(n *lab.Node, inside, text string) error {
	path := n.Path(inside)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("write %s of %s: %w", inside, n.Name, err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		return fmt.Errorf("write %s of %s: %w", inside, n.Name, err)
	}
	return nil
}

// Program returns the path of the operator's program.
func (c *Cluster) Program() string {
	return cmp.Or(c.CLI, filepath.Join(c.BinDir, "keepone"))
}

// Keepone runs the operator's program on a node.
func (c *Cluster) Keepone(ctx context.Context, n *lab.Node, args ...string) (string, error) {
	out, err := n.Exec(ctx, append([]string{c.Program()}, args...)...)
	c.Logf("%s: keepone %s → %s", n.Name, strings.Join(args, " "), strings.TrimSpace(out))
	if err != nil {
		return out, fmt.Errorf("keepone %s on %s: %w: %s", strings.Join(args, " "), n.Name, err, strings.TrimSpace(out))
	}
	return out, nil
}

// AnyUp returns a node that can be queried and is not one of those named, preferably with a running
// daemon.
func (c *Cluster) AnyUp(not ...*lab.Node) *lab.Node {
	var mute *lab.Node
	for _, n := range c.Nodes() {
		if !n.IsUp() || slices.Contains(not, n) {
			continue
		}
		if socket, err := n.LivePath("/run/keepone/keeponed.sock"); err == nil && Exists(socket) {
			return n
		}
		if mute == nil {
			mute = n
		}
	}
	if mute != nil {
		return mute
	}
	return c.Node(1)
}

// Named returns the node with that name, or nil.
func (c *Cluster) Named(name string) *lab.Node {
	for _, n := range c.Nodes() {
		if n.Name == name {
			return n
		}
	}
	return nil
}

func (c *Cluster) countUp() int {
	up := 0
	for _, n := range c.Nodes() {
		if n.IsUp() {
			up++
		}
	}
	return up
}

func (c *Cluster) Others(than *lab.Node) []*lab.Node {
	var all []*lab.Node
	for _, n := range c.Nodes() {
		if n != than {
			all = append(all, n)
		}
	}
	return all
}

// Last returns the last running node except one. The first nodes are used for queries.
func (c *Cluster) Last(not *lab.Node) *lab.Node {
	var last *lab.Node
	for _, n := range c.Nodes() {
		if n != not && n.IsUp() {
			last = n
		}
	}
	return last
}

// Each does the same on several nodes at the same time.
func Each(nodes []*lab.Node, do func(*lab.Node) error) error {
	errs := make([]error, len(nodes))
	var work sync.WaitGroup
	for i, n := range nodes {
		work.Go(func() { errs[i] = do(n) })
	}
	work.Wait()
	return errors.Join(errs...)
}

const Image = lab.Pool + "/one"

// Start starts the operator's program on a node and returns while it runs.
func (c *Cluster) Start(ctx context.Context, n *lab.Node, args ...string) (*lab.Process, error) {
	c.Logf("%s: keepone %s …", n.Name, strings.Join(args, " "))
	return n.Launch(ctx, append([]string{filepath.Join(c.BinDir, "keepone")}, args...)...)
}

// Inside runs a command in the service's container.
func (c *Cluster) Inside(ctx context.Context, n *lab.Node, argv ...string) error {
	full := append([]string{c.BinDir + "/keeponed", "helper", "exec", "--service", Service, "--"}, argv...)
	_, err := n.Exec(ctx, full...)
	return err
}

// RunAsAdmin runs a shell script on a machine that has Ceph's admin key.
func RunAsAdmin(ctx context.Context, l *lab.Lab, script string) (string, error) {
	cmd := exec.CommandContext(ctx, "sh")
	cmd.Stdin = strings.NewReader(script)
	cmd.Env = append(os.Environ(), "CEPH_CONF="+filepath.Join(l.Work, "ceph", "ceph.conf"))
	out, err := cmd.CombinedOutput()
	l.Logf("%s\n%s", script, out)
	return string(out), err
}
