package cephrotate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

var errInterrupted = errors.New("interrupted by the test")

// testCluster has the nodes n1 to n3 with real files, and a fake Ceph. n1 holds the service one, whose volume was mapped
// as client.keepone. Commands run on n2.
type testCluster struct {
	*requeststest.OneMember
	t      *testing.T
	nodes  map[core.NodeName]*node
	server *requests.Server
	output bytes.Buffer

	mu        sync.Mutex
	users     map[string]string // Ceph's keys by user
	noMarking map[string]bool   // users that may not mark OSDs down
	noBlock   map[string]bool   // users that may not blocklist
	clients   []string          // of other programs
	oldKernel core.NodeName     // it knows only aes
	silent    core.NodeName     // its keeponed does not respond
	// beforeEffect runs before and after each commit and each change in Ceph. Its error interrupts the command.
	beforeEffect func() error
}

func newTestCluster(t *testing.T) *testCluster {
	c := &testCluster{
		t: t, OneMember: &requeststest.OneMember{}, nodes: map[core.NodeName]*node{}, beforeEffect: func() error { return nil },
		users: map[string]string{"keepone": cephconf.SampleKey(cephconf.AES)}, noMarking: map[string]bool{}, noBlock: map[string]bool{},
	}
	c.Has = core.State{Cluster: "test", Level: core.Level, Nodes: map[core.NodeName]core.Node{}}
	c.Has.Spec.Services = []core.ServiceSpec{{Name: "one", Volume: core.VolumeSpec{Pool: "rbd", Image: "one", Mapper: core.MapperKernel}}}
	for _, name := range []core.NodeName{"n1", "n2", "n3"} {
		c.Has.Spec.Nodes = append(c.Has.Spec.Nodes, core.NodeSpec{Name: name})
		c.Has.Nodes[name] = core.Node{Name: name, State: core.NodeOnline}
		dir := t.TempDir()
		file := config.DefaultNode()
		file.Ceph.Keyring = filepath.Join(dir, "shared.keyring")
		text := fmt.Sprintf("name = %q\nlinks = [\"10.0.0.1\"]\nrun_dir = %q\n[ceph]\nkeyring = %q\n", name, dir, file.Ceph.Keyring)
		c.must(os.WriteFile(filepath.Join(dir, "node.toml"), []byte(text), 0o640))
		c.must(writeKeyring(file.Ceph.Keyring, "keepone", c.users["keepone"]))
		c.startDaemon(name, filepath.Join(dir, "node.toml"))
	}
	c.server = &requests.Server{Node: "n2", Cluster: c, Keys: c, Call: c.callNode, Log: slog.New(slog.DiscardHandler)}
	(&server{Server: c.server, user: c.nodes["n2"].user}).register()
	c.grant("n1")
	return c
}

func (c *testCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// startDaemon replaces a node by one that knows only its files.
func (c *testCluster) startDaemon(name core.NodeName, nodeFile string) {
	file, err := config.LoadNode(nodeFile)
	c.must(err)
	c.nodes[name] = &node{
		name: name, nodeFile: file.Path, runDir: file.RunDir, saved: file.Ceph.User, user: storage.NewCephUser(file.Ceph.User, file.Ceph.Keyring),
		cluster: c, unseal: c.Unseal, log: slog.New(slog.DiscardHandler),
		checks: keyChecks{library: c.connect, kernel: func(_ context.Context, keyType cephconf.KeyType) error {
			if name == c.oldKernel && keyType != cephconf.AES {
				return &cephconf.UnsupportedError{Type: keyType, Kernel: "6.1"}
			}
			return nil
		}},
	}
}

// grant moves the service to a node, and returns the user with which its volume is mapped.
func (c *testCluster) grant(name core.NodeName) string {
	epoch := c.State().Services["one"].Epoch + 1
	c.Change(func(s *core.State) {
		s.Services = map[core.ServiceName]core.Service{"one": {Name: "one", Epoch: epoch, Grant: &core.Grant{Node: name, Epoch: epoch}}}
	})
	n := c.nodes[name]
	plan := helper.Plan{Service: "one", Epoch: epoch, Volume: storage.Volume{Ceph: storage.Ceph{}.Following(n.user)}}
	n.beforeStart(&plan)
	return plan.Volume.Ceph.User
}

func (c *testCluster) setState(name core.NodeName, state core.NodeState) {
	c.Change(func(s *core.State) { s.Nodes[name] = core.Node{Name: name, State: state} })
}

func (c *testCluster) rotation() Rotation {
	state := c.State()
	return load(&state)
}

func (c *testCluster) userOf(name core.NodeName) string {
	user, _ := c.nodes[name].user.Get()
	return user
}

// rotate runs the command with the admin key, and checks its exit code and its output.
func (c *testCluster) rotate(o Options, wantExit int, wantTexts ...string) {
	c.t.Helper()
	err := c.command(o).run(c.t.Context())
	c.expect(err, wantExit, wantTexts...)
}

func (c *testCluster) expect(err error, wantExit int, wantTexts ...string) {
	c.t.Helper()
	printed := fmt.Sprint(c.output.String(), err)
	if exit := console.ExitCode(err); exit != wantExit {
		c.t.Fatalf("exit code %d, want %d: %s", exit, wantExit, printed)
	}
	for _, text := range wantTexts {
		if !strings.Contains(printed, text) {
			c.t.Fatalf("the output lacks %q: %s", text, printed)
		}
	}
}

func (c *testCluster) command(o Options) *command {
	c.output.Reset()
	return &command{
		Options: o, admin: c, c: &console.Console{Out: &c.output, Err: &c.output, Daemon: c, Yes: true},
		isRejected: func(_ context.Context, user, _ string) (bool, error) { return c.users[user] == "", nil },
	}
}

// effect runs a change that the test may interrupt before or after it.
func (c *testCluster) effect(change func() error) error {
	if err := c.beforeEffect(); err != nil {
		return err
	}
	return errors.Join(change(), c.beforeEffect())
}

func (c *testCluster) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	var outcome core.Outcome
	err := c.effect(func() (err error) {
		outcome, err = c.OneMember.Propose(ctx, command)
		return err
	})
	if errors.Is(err, errInterrupted) {
		return core.Unknown, err
	}
	return outcome, err
}

// Call implements console.Daemon.
func (c *testCluster) Call(ctx context.Context, method string, request any, _ func(json.RawMessage), response any) error {
	if method == api.MethodSnapshot {
		state := c.State()
		*response.(*api.Snapshot) = api.Snapshot{State: state.WithoutSecretRows(), Facts: api.Facts{Quorum: true}}
		return nil
	}
	return overWire(request, response, func(body json.RawMessage) (any, error) {
		return c.server.Serve(ctx, requests.Caller{Name: "root", Access: rpc.AccessChange}, method, body, requeststest.Ignore)
	})
}

func (c *testCluster) callNode(ctx context.Context, name core.NodeName, method string, request, response any) error {
	if name == c.silent {
		return errors.New("connection refused")
	}
	serve := c.nodes[name].serveTest
	if method == peerFollow {
		serve = c.nodes[name].serveFollow
	}
	return overWire(request, response, func(body json.RawMessage) (any, error) { return serve(ctx, "n2", body) })
}

func overWire(request, response any, serve func(json.RawMessage) (any, error)) error {
	body, err := format1.Marshal(request)
	if err != nil {
		return err
	}
	out, err := serve(body)
	if err != nil {
		return err
	}
	if body, err = format1.Marshal(out); err != nil {
		return err
	}
	return format1.Unmarshal(body, response)
}

func (*testCluster) Seal(text string) (string, error) { return fmt.Sprintf("%x", text), nil }
func (*testCluster) NewToken() pki.Token              { return pki.Token{} }

func (*testCluster) Unseal(sealed string) (text string, err error) {
	_, err = fmt.Sscanf(sealed, "%x", &text)
	return text, err
}

// connect responds as Ceph does to a client with this keyring.
func (c *testCluster) connect(_ context.Context, user, path string, r helper.Request) (helper.Response, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key, err := cephconf.Key(path, user)
	switch {
	case err != nil:
		return helper.Response{}, err
	case key != c.users[user]:
		return helper.Response{}, &fault.Failure{Code: fault.CodeNoCap, Message: "Ceph refuses to connect"}
	case r.Check != nil && c.noBlock[user]:
		return helper.Response{}, &fault.Failure{Code: fault.CodeNoCap, Message: "the keyring may not blocklist"}
	}
	return helper.Response{Survey: &ceph.Survey{Access: ceph.Access{MarksDown: !c.noMarking[user]}}}, nil
}

func (*testCluster) HasKeyTypes(context.Context) (bool, error) { return true, nil }

func (c *testCluster) ClientsOf(context.Context, string) ([]string, error) { return c.clients, nil }

func (c *testCluster) CopyUser(_ context.Context, from, to, keyType string) (string, error) {
	err := c.effect(func() error {
		switch {
		case c.users[from] == "":
			return cephcli.ErrNoUser
		case c.users[to] != "":
		case keyType == "aes256k":
			c.users[to] = cephconf.SampleKey(cephconf.AES256K)
		default:
			c.users[to] = cephconf.SampleKey(cephconf.AES)
		}
		return nil
	})
	return c.users[to], err
}

func (c *testCluster) DeleteUser(_ context.Context, user string) error {
	return c.effect(func() error {
		delete(c.users, user)
		return nil
	})
}

// checkAccess fails the test unless Ceph accepts the key of each node, both as it runs and after a restart of its keeponed.
func (c *testCluster) checkAccess() {
	c.t.Helper()
	for name, n := range c.nodes {
		file, err := config.LoadNode(n.nodeFile)
		c.must(err)
		user, path := n.user.Get()
		_, running := c.connect(c.t.Context(), user, path, helper.Request{})
		_, restarted := c.connect(c.t.Context(), file.Ceph.User, file.Ceph.Keyring, helper.Request{})
		if err := errors.Join(running, restarted); err != nil {
			c.t.Fatalf("%s has no access to Ceph: %v", name, err)
		}
	}
}
