package probe

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/agent"
	"github.com/keepone-ha/keepone/pkg/node/agent/agenttest"
)

// TestFirstUnit uses output of systemd 252.
func TestFirstUnit(t *testing.T) {
	text, err := os.ReadFile("testdata/units.txt")
	if err != nil {
		t.Fatal(err)
	}
	for name, row := range map[string]struct {
		output string
		want   agent.Unit
	}{
		"crashed, starting and stopping units": {string(text), agent.Unit{Name: "crashes.service"}},
		"a stopping unit":                      {"opennebula.service deactivating x\nopennebula.service loaded deactivating stop-post stop OpenNebula\n", agent.Unit{Name: "opennebula.service", Stopping: true}},
		"none":                                 {"", agent.Unit{}},
		"no systemd":                           {"System has not been booted with systemd as init system (PID 1). Can't operate.\nFailed to connect to bus: Host is down\n", agent.Unit{}},
		"a long name":                          {strings.Repeat("x", 300) + ".service loaded activating start x", agent.Unit{Name: strings.Repeat("x", maxUnit) + "…"}},
	} {
		if got := firstUnit(row.output); got != row.want {
			t.Errorf("%s: %+v, want %+v", name, got, row.want)
		}
	}
}

// TestRefusedLoginIsReportedLast: another probe that fails is more important.
func TestRefusedLoginIsReportedLast(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer server.Close()
	dead, err := net.Listen("tcp", "127.0.0.1:0") //nolint:noctx // loopback
	if err != nil {
		t.Fatal(err)
	}
	_ = dead.Close()
	svc := core.ServiceSpec{Name: "one", Network: core.NetworkSpec{Addresses: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/8")}}}
	for _, row := range []struct {
		port int
		want core.ProbeCause
	}{{portOf(server.Listener), core.ProbeLogin}, {portOf(dead), core.ProbeRefused}} {
		svc.Probes = append(svc.Probes, core.ProbeSpec{Kind: "http", Port: row.port, Timeout: time.Second})
		var found *agent.ProbeError
		if err := (&Prober{}).Probe(t.Context(), svc); !errors.As(err, &found) || found.Cause != row.want || found.Probe.Port != row.port {
			t.Errorf("%d probes: %v, want %s", len(svc.Probes), err, row.want)
		}
	}
}

func portOf(l net.Listener) int { return l.Addr().(*net.TCPAddr).Port }

// TestRealProber holds pkg/node/probe, asking a socket, to the table that the fake prober of
// pkg/node/agent passes.
func TestRealProber(t *testing.T) {
	agenttest.RunProber(t, func(t *testing.T) agenttest.ProbedService {
		socket, err := net.Listen("tcp", "127.0.0.1:0") //nolint:noctx // loopback
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = socket.Close() })
		return agenttest.ProbedService{
			Prober: &Prober{}, Stop: func() { _ = socket.Close() },
			Service: core.ServiceSpec{
				Name:    "one",
				Network: core.NetworkSpec{Addresses: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/8")}},
				Probes:  []core.ProbeSpec{{Kind: "tcp", Port: socket.Addr().(*net.TCPAddr).Port, Interval: time.Second, Timeout: time.Second, Failures: 3}},
			},
		}
	})
}
