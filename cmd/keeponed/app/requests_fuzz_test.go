package app

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// reaching are methods that would make the daemon connect to an address in the input, or to
// Ceph or Pacemaker of this machine.
var reaching = []string{
	api.MethodConfigApply, pacemaker.MethodFence, api.MethodPower, api.MethodPowerOn, volume.MethodCreate, api.MethodDoctor, pacemaker.MethodPublish,
	volume.MethodTakeSnapshot, volume.MethodListSnapshots, volume.MethodRollback, volume.MethodRehearse, volume.MethodUpgrade, volume.MethodDrillRestore,
}

// FuzzRequests: a real daemon answers any request over its socket, and continues to work.
func FuzzRequests(f *testing.F) {
	for _, seed := range []string{
		`{"method":"look"}`,
		`{"method":"ask","body":{"What":"stop","Service":"one","NoWait":true}}`,
		`{"method":"ask","body":{"What":"maintenance-on","For":60000000000,"NoWait":true}}`,
		`{"method":"ask","body":{"What":"drain","Node":"n1","NoWait":true}}`,
		`{"method":"config","body":{}}`,
		`{"method":"config-check","body":{"Text":"cluster = \"x\"","File":"c.toml"}}`,
		`{"method":"token","body":{"Node":"n2","For":60000000000}}`,
		`{"method":"leave","body":{"Node":"n2"}}`,
		`{"method":"finalize"}`,
		`{"method":"claim","body":{"Service":"one","Stage":"running"}}`,
		`{"method":"probe","body":{"Service":"one","Depth":20}}`,
		`{"method":"health"}`, `{"method":"wake","body":{"Service":"one"}}`, `{"method":"no such"}`, `{"method":3}`, `[]`,
	} {
		f.Add([]byte(seed))
	}
	a := alone(f)
	socket := filepath.Join(a.file.RunDir, "keeponed.sock")
	f.Fuzz(func(t *testing.T, request []byte) {
		var asked struct{ Method string }
		if json.Unmarshal(request, &asked) == nil && slices.Contains(reaching, asked.Method) || slices.Contains(request, '\n') {
			return
		}
		if _, err := ask(socket, request, 200*time.Millisecond); err != nil {
			t.Fatal(err)
		}
		answer, err := ask(socket, []byte(`{"method":"look"}`), 10*time.Second)
		if err != nil || !json.Valid(answer) {
			t.Errorf("after %q the daemon answers %q, %v", request, answer, err)
		}
		select {
		case err := <-a.Fatal():
			t.Fatalf("%q ended the daemon: %v", request, err)
		default:
		}
	})
}

// ask sends one request, and hangs up after the first line of the answer or when the time is over.
func ask(socket string, request []byte, most time.Duration) ([]byte, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(most))
	_, _ = conn.Write(append(slices.Clone(request), '\n')) // the daemon may hang up first
	line, _ := bufio.NewReader(conn).ReadBytes('\n')
	return line, nil
}

// alone returns the daemon of a cluster of one node, on loopback. Without guard and Ceph it runs no
// service.
func alone(f *testing.F) *App {
	a := started(f, initiated(f))
	f.Cleanup(a.Stop)
	return a
}

// initiated returns a node on loopback in the state after `keepone init`.
func initiated(t testing.TB) config.NodeFile {
	dir, pid := t.TempDir(), os.Getpid()
	link := netip.AddrFrom4([4]byte{127, byte(100 + pid>>16), byte(pid >> 8), byte(1 + pid%254)})
	file := config.NodeFile{
		Name: "n1", Links: []netip.Addr{link}, Ports: config.DefaultPorts(), DataDir: filepath.Join(dir, "data"), RunDir: filepath.Join(dir, "run"),
		VolumesDir: filepath.Join(dir, "volumes"), CgroupRoot: filepath.Join(dir, "cgroup"), Ceph: config.Ceph{Conf: filepath.Join(dir, "ceph.conf"), User: "keepone"},
		Metrics: "192.0.2.1:9480", // a missing address does not prevent the start
	}
	id, err := pki.Init(file.DataDir, file.Name)
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := config.SealPasswords(`cluster = "fuzz"
[[node]]
name = "n1"
links = ["`+link.String()+`"]
[[service]]
name = "one"
[service.volume]
pool = "rbd"
image = "one"
[service.network]
bridge = "br0"
addresses = ["192.0.2.1/24"]
`, id.Seal)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(file.DataDir, config.FirstDocumentFile), []byte(sealed), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func started(t testing.TB, file config.NodeFile) *App {
	t.Helper()
	a, err := New(Options{File: file, Binary: "/bin/false", Log: slog.New(slog.DiscardHandler), Stderr: io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Start(context.Background()); err != nil {
		t.Fatal(err)
	}
	return a
}
