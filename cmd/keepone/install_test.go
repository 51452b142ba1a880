package main

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install"
)

// serveIntroduction answers new nodes on loopback like a member whose clock is three minutes
// behind. The cluster document has n2. Each join is refused.
func serveIntroduction(t *testing.T) (netip.AddrPort, pki.Token) {
	t.Helper()
	id, err := pki.Init(t.TempDir(), "n1")
	if err != nil {
		t.Fatal(err)
	}
	token, local := id.NewToken(), []netip.Addr{netip.MustParseAddr("127.0.0.1")}
	spec := core.Spec{
		Cluster: "demo", Nodes: []core.NodeSpec{{Name: "n1", Links: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}, {Name: "n2", Links: local}},
		Services: []core.ServiceSpec{{Name: "one", Network: core.NetworkSpec{Bridge: "no-such-bridge"}}},
	}
	mux := rpc.NewMux(id, nil, slog.New(slog.DiscardHandler))
	rpc.ServeJoin(mux, id, func(context.Context, pki.JoinRequest) (string, []netip.Addr, error) { return token.Hash(), local, nil },
		func(context.Context, pki.JoinRequest, string) (*pki.Introduction, error) {
			return &pki.Introduction{Name: "n2", Spec: spec, Members: []core.NodeName{"n1"}, Wall: time.Now().Add(-3 * time.Minute)}, nil
		}, func(context.Context, pki.JoinRequest, string) (pki.Welcome, error) {
			return pki.Welcome{}, rpc.Refuse("enough for this test")
		})
	listener, err := rpc.Listen(t.Context(), netip.MustParseAddrPort("127.0.0.1:0"))
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- mux.Serve(listener) }()
	t.Cleanup(func() {
		if err := errors.Join(mux.Close(), <-served); err != nil {
			t.Error(err)
		}
	})
	return netip.MustParseAddrPort(listener.Addr().String()), token
}

// TestJoinChecksMachine: also a node that the cluster document has already is checked before it
// joins, whatever the way.
func TestJoinChecksMachine(t *testing.T) {
	member, token := serveIntroduction(t)
	line := pki.Invitation{Members: []netip.Addr{member.Addr()}, Port: member.Port(), Token: token}.String()
	for name, args := range map[string][]string{
		"line":   {"join", line},
		"server": {"join", "--server", member.String(), "--token", token.String()},
	} {
		var out bytes.Buffer
		c := console.New(strings.NewReader(""), &out, &out)
		dir := t.TempDir()
		file := filepath.Join(dir, "node.toml")
		if err := os.WriteFile(file, []byte("name = \"n2\"\nlinks = [\"127.0.0.1\"]\ndata_dir = \""+dir+"/data\"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		code := run(t.Context(), c, append(args, "--yes", "--node-file", file))
		if text := out.String(); code != console.ExitRefused || !strings.Contains(text, "enough for this test") ||
			!strings.Contains(text, "clock is 3m0s ahead of the cluster's (± ") || !strings.Contains(text, "has no bridge no-such-bridge") || !strings.Contains(text, "watchdog") {
			t.Errorf("%s: exit code %d\n%s", name, code, text)
		}
	}
}

// TestLineIsHidden: while join waits, the line is not among its arguments, where every user could
// read the secret.
func TestLineIsHidden(t *testing.T) {
	id, err := pki.Init(t.TempDir(), "a")
	if err != nil {
		t.Fatal(err)
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0") // accepts, and never answers
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	address := silent.Addr().(*net.TCPAddr).AddrPort()
	line := pki.Invitation{Members: []netip.Addr{address.Addr()}, Port: address.Port(), Token: id.NewToken()}.String()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), program)
	half := len(line) / 2
	cmd.Args = []string{"keepone", "join", line[:half], line[half:], "--yes", "--node-file", filepath.Join(t.TempDir(), "node.toml")}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}()
	conn, err := silent.Accept() // it has read the line
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	arguments, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(cmd.Process.Pid), "cmdline"))
	if err != nil || !strings.Contains(string(arguments), install.LineFileFlag) || strings.Contains(string(arguments), line[half:]) || strings.Contains(string(arguments), line[:half]) {
		t.Errorf("other users see %q, %v", arguments, err)
	}
}
