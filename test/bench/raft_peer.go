package bench

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// raftPeer is OpenNebula's own HA: the container of FRONTEND on the disk of each node, with OpenNebula's Raft and its hook for
// the floating address.
type raftPeer struct {
	*lab.Lab
	address string // of the leader
}

const (
	// defaultElection is ELECTION_TIMEOUT_MS of OpenNebula's oned.conf. tunedElection is four of its heartbeats.
	defaultElection = 5 * time.Second
	tunedElection   = 2 * time.Second

	peerDirectory = "/var/lib/lxc/one"
	peerAuthFile  = peerDirectory + "/rootfs/var/lib/one/.one/one_auth"
	// peerBound covers the creation of OpenNebula's database.
	peerBound = 3 * time.Minute
)

// serverAddress returns the address of a node's container.
func serverAddress(n *lab.Node) string { return lab.ServiceAddress(1 + n.Index) }

// formRaftPeer returns a zone that has a leader, and a follower on each other node.
func formRaftPeer(ctx context.Context, l *lab.Lab, election time.Duration) (*raftPeer, error) {
	p := &raftPeer{Lab: l, address: lab.ServiceAddress(1)}
	first := l.Node(1)
	if err := p.createZone(ctx, first); err != nil {
		return nil, fmt.Errorf("create the zone: %w", err)
	}
	for _, n := range l.Nodes()[1:] {
		if _, err := lab.RunTool(ctx, "cp", "-a", first.Path(peerDirectory), n.Path(peerDirectory)); err != nil {
			return nil, err
		}
	}
	for _, n := range l.Nodes() {
		if err := errors.Join(connectContainer(n), p.configureServer(n, election)); err != nil {
			return nil, err
		}
	}
	for _, n := range l.Nodes() {
		if _, err := startContainer(ctx, n); err != nil {
			return nil, err
		}
	}
	return p, p.awaitComplete(ctx)
}

// createZone leaves a stopped container on a node, whose database lists a server on each node.
func (p *raftPeer) createZone(ctx context.Context, n *lab.Node) error {
	tarball := filepath.Join(p.Work, "peer.tar")
	defer func() { _ = os.Remove(tarball) }()
	if _, err := p.RealTarball(tarball); err != nil {
		return err
	}
	if err := os.MkdirAll(n.Path(peerDirectory), 0o755); err != nil {
		return err
	}
	if _, err := lab.RunTool(ctx, "tar", "--numeric-owner", "-xf", tarball, "-C", n.Path(peerDirectory)); err != nil {
		return err
	}
	if err := errors.Join(os.Rename(n.Path(peerDirectory+"/config"), n.Path(peerDirectory+"/config.common")), connectContainer(n)); err != nil {
		return err
	}
	firstSession, err := os.ReadFile(n.Path(peerAuthFile))
	if err != nil {
		return err
	}
	container, err := startContainer(ctx, n)
	if err != nil {
		return err
	}
	err = harness.Await(ctx, peerBound, "the first start of OpenNebula", func() error {
		_, err := lab.CallOned(ctx, serverAddress(n), strings.TrimSpace(string(firstSession)), "one.user.passwd", 0, lab.FrontendPassword)
		return err
	})
	if err := errors.Join(err, os.WriteFile(n.Path(peerAuthFile), []byte(lab.Session+"\n"), 0o600)); err != nil {
		return fmt.Errorf("%w. The container has printed: %s", err, container.Output())
	}
	for _, server := range p.Nodes() {
		template := fmt.Sprintf("SERVER = [ NAME = %s, ENDPOINT = \"http://%s:2633/RPC2\" ]", server.Name, serverAddress(server))
		if _, err := lab.CallOned(ctx, serverAddress(n), lab.Session, "one.zone.addserver", 0, template); err != nil {
			return err
		}
	}
	_, err = n.Exec(ctx, "lxc-stop", "--name", "one")
	return err
}

// connectContainer writes the configuration of a node's container.
func connectContainer(n *lab.Node) error {
	config := fmt.Sprintf(`lxc.include = %[1]s/config.common
lxc.rootfs.path = dir:%[1]s/rootfs
lxc.net.0.type = veth
lxc.net.0.link = svc0
lxc.net.0.flags = up
lxc.net.0.name = eth0
lxc.net.0.hwaddr = 02:00:00:ab:00:%02[2]x
lxc.net.0.ipv4.address = %[3]s/24
`, peerDirectory, n.Index, serverAddress(n))
	return os.WriteFile(n.Path(peerDirectory+"/config"), []byte(config), 0o644)
}

var (
	serverID        = regexp.MustCompile(`(?m)^(\s*SERVER_ID\s*=\s*)-1`)
	electionTimeout = regexp.MustCompile(`(?m)^(\s*ELECTION_TIMEOUT_MS\s*=\s*)\d+`)
)

// configureServer makes the oned of a node a server of the zone.
func (p *raftPeer) configureServer(n *lab.Node, election time.Duration) error {
	path := n.Path(peerDirectory + "/rootfs/etc/one/oned.conf")
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if !serverID.Match(text) || !electionTimeout.Match(text) {
		return errors.New("oned.conf of FRONTEND must have SERVER_ID = -1, and ELECTION_TIMEOUT_MS")
	}
	text = serverID.ReplaceAll(text, fmt.Append(nil, "${1}", n.Index-1))
	text = electionTimeout.ReplaceAll(text, fmt.Append(nil, "${1}", election.Milliseconds()))
	for _, role := range []string{"leader", "follower"} {
		text = fmt.Appendf(text, "\nRAFT_%s_HOOK = [ COMMAND = \"raft/vip.sh\", ARGUMENTS = \"%s eth0 %s/24\" ]\n", strings.ToUpper(role), role, p.address)
	}
	return os.WriteFile(path, text, 0o640)
}

func startContainer(ctx context.Context, n *lab.Node) (*lab.Process, error) {
	return n.Launch(ctx, "lxc-start", "--foreground", "--name", "one")
}

// leader returns the leader's node, or an error unless all other servers follow it.
func (p *raftPeer) leader(ctx context.Context) (*lab.Node, error) {
	const follower, leader = 2, 3
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	var leaders []*lab.Node
	for _, n := range p.Nodes() {
		text, err := lab.CallOned(ctx, serverAddress(n), lab.Session, "one.zone.raftstatus")
		if err != nil {
			return nil, err
		}
		var status struct {
			State int `xml:"STATE"`
		}
		if err := xml.Unmarshal([]byte(text), &status); err != nil {
			return nil, err
		}
		if status.State == leader {
			leaders = append(leaders, n)
		} else if status.State != follower {
			return nil, fmt.Errorf("the server on %s has the state %d", n.Name, status.State)
		}
	}
	if len(leaders) != 1 {
		return nil, fmt.Errorf("the zone has %d leaders", len(leaders))
	}
	return leaders[0], nil
}

// awaitComplete waits until all servers take part, and the leader's hook has finished.
func (p *raftPeer) awaitComplete(ctx context.Context) error {
	// The hook announces the address for 10 s, and then starts OneFlow.
	const hookTime = 12 * time.Second
	err := harness.Await(ctx, peerBound, "a leader with all followers", func() error {
		_, err := p.leader(ctx)
		return errors.Join(err, writeOnce(ctx, p.address))
	})
	if err != nil {
		return err
	}
	return harness.Pass(ctx, hookTime)
}

// lose returns the time from a fault of the leader's node to the next write. It then boots that node again.
func (p *raftPeer) lose(ctx context.Context, fault func(context.Context, *lab.Node) error) (float64, error) {
	n, err := p.leader(ctx)
	if err != nil {
		return 0, err
	}
	took, err := untilWrite(ctx, p.Lab, p.address, n, fault)
	if err := errors.Join(err, n.PowerCut(ctx), n.Heal(ctx), n.PowerOn(ctx)); err != nil {
		return 0, err
	}
	if _, err := startContainer(ctx, n); err != nil {
		return 0, err
	}
	return took.Seconds(), p.awaitComplete(ctx)
}
