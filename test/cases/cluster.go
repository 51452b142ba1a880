// Package cases has the lab cases. Each one forms a real cluster with the operator's own commands,
// breaks something, and checks what users and operators see.
package cases

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

const (
	service   = "one"
	session   = "oneadmin:" + frontendPassword
	formLimit = 40 * time.Second
	nodeFile  = "/etc/keepone/node.toml"

	clusterFile = "/etc/keepone/cluster.toml"
	frontendTar = "/var/lib/keepone/one.tar"

	frontendPassword = "hush-frontend" // only in the document
)

// cluster is a formed keepone cluster.
type cluster struct {
	*lab.Lab
	document string // as first applied, with passwords in clear text
	address  string // of the front-end
	cli      string // folder of the operator's program on nodes; empty: BinDir
	tokens   []string

	hosts      int     // how many nodes at the end are KVM hosts without keepone
	emptyFiles int     // in the service's volume from its creation
	volumeSize string  // empty: enough for the container
	system     *system // nil: the front-end starts at once

	settings func(n *lab.Node) string // more of the node file, in tables; nil: nothing
}

// Nodes returns the nodes that run keepone.
func (c *cluster) Nodes() []*lab.Node {
	all := c.Lab.Nodes()
	return all[:len(all)-c.hosts]
}

// status has the fields of `keepone status -o json` that cases use.
type status struct {
	Quorum bool   `json:"quorum"`
	Leader string `json:"leader"`
	Seen   struct {
		FromLeader bool `json:"fromLeader"`
	} `json:"seen"`
	Nodes []struct {
		Name   string `json:"name"`
		State  string `json:"state"`
		Reason string `json:"reason"`
		Voter  bool   `json:"voter"`

		Watchdog float64 `json:"watchdogSeconds"`
	} `json:"nodes"`
	Services []struct {
		Name   string   `json:"name"`
		State  string   `json:"state"`
		Holder string   `json:"holder"`
		Epoch  uint64   `json:"epoch"`
		Reason string   `json:"reason"`
		Next   []string `json:"next"` // nodes that could take the service now
	} `json:"services"`
	Requests []struct {
		What string `json:"what"`
		Now  string `json:"now"`
	} `json:"requests"`
	Problems []struct {
		About string `json:"about"`
		Text  string `json:"text"`
	} `json:"problems"`
}

// event has the fields of `keepone history -o json` that cases use.
type event struct {
	ID      uint64             `json:"id"`
	At      time.Time          `json:"at"`
	Kind    string             `json:"kind"`
	Service string             `json:"service"`
	Node    string             `json:"node"`
	From    string             `json:"from"`
	To      string             `json:"to"`
	Epoch   uint64             `json:"epoch"`
	Proof   string             `json:"proof"`
	Reason  string             `json:"reason"`
	Phases  map[string]float64 `json:"phases"` // seconds
}

// edit changes a cluster's document before the cluster is created.
type edit func(c *cluster)

// form creates a cluster of all nodes in a lab with the operator's commands, and starts the
// service.
func form(ctx context.Context, l *lab.Lab, edits ...edit) (*cluster, error) {
	c, err := prepare(ctx, l, edits...)
	if err != nil {
		return nil, err
	}
	if err := c.createVolume(ctx); err != nil {
		return nil, err
	}
	if err := c.awaitRunning(ctx, c.system.startBound()); err != nil {
		return nil, err
	}
	return c, c.awaitCandidates(ctx, formLimit)
}

// awaitCandidates waits until every running node without the service could take it.
func (c *cluster) awaitCandidates(ctx context.Context, bound time.Duration) error {
	return await(ctx, bound, "every other node ready to take over", func() error {
		s, err := c.status(ctx, c.anyUp())
		if err != nil {
			return err
		}
		if !s.Seen.FromLeader || len(s.Services) == 0 { // a node that has just booted has no status yet, or an old one
			return errors.New("the leader is not heard yet")
		}
		for _, svc := range s.Services {
			if len(svc.Next) < c.countUp()-1 {
				return fmt.Errorf("only %v could take %s", svc.Next, svc.Name)
			}
		}
		return nil
	})
}

// prepare creates the cluster and lets every node join. The service has no volume yet.
func prepare(ctx context.Context, l *lab.Lab, edits ...edit) (*cluster, error) {
	c, err := found(ctx, l, edits...)
	if err != nil {
		return nil, err
	}
	for _, n := range c.Nodes()[1:] {
		if err := c.join(ctx, n); err != nil {
			return nil, err
		}
	}
	return c, c.awaitOnline(ctx, formLimit)
}

// planned returns a cluster that exists only as a document.
func planned(l *lab.Lab, edits ...edit) *cluster {
	c := &cluster{Lab: l, address: lab.ServiceAddress(1)}
	c.document = c.text()
	for _, change := range edits {
		change(c)
	}
	return c
}

// found creates the cluster on the first node. Its document names all nodes.
func found(ctx context.Context, l *lab.Lab, edits ...edit) (*cluster, error) {
	c := planned(l, edits...)
	for _, n := range c.Nodes() {
		if err := write(n, nodeFile, c.node(n)); err != nil {
			return nil, err
		}
	}
	first := l.Node(1)
	if err := write(first, clusterFile, c.document); err != nil {
		return nil, err
	}
	if _, err := c.keepone(ctx, first, "init", "--config", clusterFile); err != nil {
		return nil, err
	}
	return c, boot(ctx, first)
}

// join lets one node join with a token of its own.
func (c *cluster) join(ctx context.Context, n *lab.Node) error {
	// Asks the newest member, usually a follower: any member can do it.
	asked := c.Node(max(1, n.Index-1))
	if err := c.admit(ctx, asked, n); err != nil {
		return err
	}
	return boot(ctx, n)
}

// admit creates a token on a member and enters it on the new node's standard input, so that no log
// or process list has it.
func (c *cluster) admit(ctx context.Context, asked, n *lab.Node) error {
	token, err := asked.Exec(ctx, c.program(), "node", "add", n.Name, "--quiet")
	if err != nil {
		return err
	}
	c.tokens = append(c.tokens, strings.TrimSpace(token))
	out, err := n.ExecInput(ctx, token, c.program(), "join", "--server", asked.Address(0))
	c.Logf("%s: keepone join → %s", n.Name, strings.TrimSpace(out))
	return errors.Join(err, contains("keepone join", out, []string{"Done: " + n.Name + " is a member."}))
}

// boot starts the programs that systemd would start.
func boot(ctx context.Context, n *lab.Node) error {
	if err := n.Start(ctx, lab.Guard); err != nil {
		return err
	}
	if err := n.Start(ctx, lab.Daemon); err != nil {
		return err
	}
	return await(ctx, formLimit, "keeponed of "+n.Name+" ready", func() error {
		socket, err := n.LivePath("/run/keepone/keeponed.sock")
		if err == nil {
			_, err = os.Stat(socket)
		}
		return err
	})
}

// createVolume creates the service's image, file system and container from a tarball.
func (c *cluster) createVolume(ctx context.Context) error {
	tar := c.Node(1).Path(frontendTar)
	payload, size, err := c.system.payload(c.Lab)
	if err != nil {
		return err
	}
	payload.EmptyFiles = c.emptyFiles
	if err := c.Tarball(tar, payload); err != nil {
		return err
	}
	_, err = c.keepone(ctx, c.Node(1), "volume", "create", service, "--size", cmp.Or(c.volumeSize, fmt.Sprintf("%dM", size)), "--from", frontendTar)
	return err
}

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

func write(n *lab.Node, inside, text string) error {
	path := n.Path(inside)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("write %s of %s: %w", inside, n.Name, err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		return fmt.Errorf("write %s of %s: %w", inside, n.Name, err)
	}
	return nil
}

// program returns the path of the operator's program.
func (c *cluster) program() string {
	return cmp.Or(c.cli, filepath.Join(c.BinDir, "keepone"))
}

// keepone runs the operator's program on a node.
func (c *cluster) keepone(ctx context.Context, n *lab.Node, args ...string) (string, error) {
	out, err := n.Exec(ctx, append([]string{c.program()}, args...)...)
	c.Logf("%s: keepone %s → %s", n.Name, strings.Join(args, " "), strings.TrimSpace(out))
	if err != nil {
		return out, fmt.Errorf("keepone %s on %s: %w: %s", strings.Join(args, " "), n.Name, err, strings.TrimSpace(out))
	}
	return out, nil
}

// anyUp returns a node that can be queried and is not one of those named, preferably with a running
// daemon.
func (c *cluster) anyUp(not ...*lab.Node) *lab.Node {
	var mute *lab.Node
	for _, n := range c.Nodes() {
		if !n.IsUp() || slices.Contains(not, n) {
			continue
		}
		if socket, err := n.LivePath("/run/keepone/keeponed.sock"); err == nil && exists(socket) {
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

// named returns the node with that name, or nil.
func (c *cluster) named(name string) *lab.Node {
	for _, n := range c.Nodes() {
		if n.Name == name {
			return n
		}
	}
	return nil
}

func (c *cluster) status(ctx context.Context, n *lab.Node) (status, error) {
	var s status
	out, err := c.keepone(ctx, n, "status", "-o", "json")
	if out == "" && err != nil {
		return s, err
	}
	// After the answer the program may write a line about its exit code to standard error.
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&s); err != nil {
		return s, fmt.Errorf("read status of %s: %w", n.Name, err)
	}
	return s, nil
}

func (c *cluster) history(ctx context.Context, n *lab.Node) ([]event, error) {
	var h struct {
		Events []event `json:"events"`
	}
	out, err := c.keepone(ctx, n, "history", "-o", "json", "--all")
	if err != nil {
		return nil, err
	}
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&h); err != nil {
		return nil, fmt.Errorf("read history: %w", err)
	}
	return h.Events, nil
}

// holder returns the node that runs the service.
func (c *cluster) holder(ctx context.Context, ask *lab.Node) (*lab.Node, uint64, error) {
	s, err := c.status(ctx, ask)
	if err != nil {
		return nil, 0, err
	}
	for _, svc := range s.Services {
		if svc.Name != service || svc.State != "running" {
			continue
		}
		if n := c.named(svc.Holder); n != nil {
			return n, svc.Epoch, nil
		}
	}
	return nil, 0, errors.New("the service runs nowhere")
}

// await repeats ok until it succeeds, and returns its last error otherwise. It pauses for longer
// than ok takes: an emulated machine would have no time for anything else.
func await(ctx context.Context, bound time.Duration, what string, ok func() error) error {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	for {
		began := time.Now()
		err := ok()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s within %s: %w", what, bound, err)
		case <-time.After(lab.PollInterval(time.Since(began))):
		}
	}
}

// awaitOnline waits until every running node is online.
func (c *cluster) awaitOnline(ctx context.Context, bound time.Duration) error {
	return await(ctx, bound, "every node online", func() error {
		s, err := c.status(ctx, c.anyUp())
		if err != nil {
			return err
		}
		online := 0
		for _, n := range s.Nodes {
			if n.State == "online" {
				online++
			}
		}
		voters := 0
		for _, n := range s.Nodes {
			if n.Voter {
				voters++
			}
		}
		up := c.countUp()
		odd := up - (up+1)%2 // a second voter would not make two nodes safer
		if online < up || !s.Quorum || voters < min(up, 5) && voters%2 == 0 || voters < min(odd, 3) {
			return fmt.Errorf("%d of %d online, %d voters, quorum %v", online, up, voters, s.Quorum)
		}
		return nil
	})
}

func (c *cluster) countUp() int {
	up := 0
	for _, n := range c.Nodes() {
		if n.IsUp() {
			up++
		}
	}
	return up
}

// awaitRunning waits until the service runs and answers.
func (c *cluster) awaitRunning(ctx context.Context, bound time.Duration) error {
	if err := await(ctx, bound, "service running", func() error {
		_, _, err := c.holder(ctx, c.anyUp())
		return err
	}); err != nil {
		return err
	}
	_, err := lab.AwaitAnswer(ctx, c.address, session, bound)
	return err
}

// awaitHolder waits until the service runs and answers on another node than not.
func (c *cluster) awaitHolder(ctx context.Context, bound time.Duration, not *lab.Node) (*lab.Node, error) {
	var found *lab.Node
	err := await(ctx, bound, "service on another node than "+not.Name, func() error {
		n, _, err := c.holder(ctx, c.anyUp(not))
		if err == nil && n == not {
			err = fmt.Errorf("still on %s", not.Name)
		}
		found = n
		return err
	})
	return found, err
}
