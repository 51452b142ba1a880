package setup

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/driver"
)

// TestFrontEndSetup: the holder is asked, and each refusal says what to do.
func TestFrontEndSetup(t *testing.T) {
	t.Parallel()
	probe := core.ProbeSpec{Kind: "opennebula", User: "oneadmin", Password: "sealed"}
	held := func(by core.NodeName) core.Service { return core.Service{Grant: &core.Grant{Node: by}} }
	const noLogin, noRight, empty = `<value><boolean>0</boolean></value><value><string>no</string></value><value><i4>256</i4></value>`,
		`<value><boolean>0</boolean></value><value><string>no</string></value><value><i4>512</i4></value>`,
		`<value><boolean>1</boolean></value><value><string>&lt;HOOK_POOL>&lt;HOOK/>&lt;/HOOK_POOL></string></value>`
	for _, c := range []struct {
		name    string
		service core.Service
		probe   core.ProbeSpec
		oned    string
		want    string
		code    rpc.Code
	}{
		{"no probe", held("n1"), core.ProbeSpec{Kind: "tcp", Port: 1}, "", "has not found OpenNebula", rpc.CodeRefused},
		{"held by no node", core.Service{}, probe, "", "keepone service start one", rpc.CodeRefused},
		{"a lost holder", held("n2"), probe, "", "keepone fence n2", rpc.CodeRefused},
		{"a wrong password", held("n1"), probe, noLogin, "keepone service shell one", rpc.CodeRefused},
		{"a user without rights", held("n1"), probe, noRight, "oneuser addgroup USER oneadmin", rpc.CodeRefused},
		{"no OpenNebula", held("n1"), probe, empty, "install OpenNebula", rpc.CodeRefused},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_, _ = fmt.Fprintf(w, "<methodResponse><params><param><value><array><data>%s</data></array></value></param></params></methodResponse>", c.oned)
			}))
			defer server.Close()
			at := netip.MustParseAddrPort(server.Listener.Addr().String())
			state := core.State{
				Spec:     core.Spec{Services: []core.ServiceSpec{{Name: "one", Probes: []core.ProbeSpec{c.probe}}}},
				Services: map[core.ServiceName]core.Service{"one": c.service},
				Nodes:    map[core.NodeName]core.Node{"n1": {State: core.NodeOnline}, "n2": {State: core.NodeDown}},
			}
			s := newServer(&access.Daemon{Server: &requests.Server{Node: "n1", Log: slog.New(slog.DiscardHandler), Token: func() string { return "t" }, Cluster: requeststest.Fixed{Has: state}}})
			s.Go = func(f func(context.Context)) { go f(t.Context()) }
			s.Call = requeststest.CallItself(s.ServeHolder)
			s.FrontEnds = access.FrontEnds{
				Client: func(_ core.ServiceSpec, p core.ProbeSpec) (*oned.Client, error) {
					return oned.New(oned.Options{Host: at.Addr(), Port: int(at.Port()), User: p.User, Password: "secret"}), nil
				},
				Program: func() ([]byte, error) { return []byte("program"), nil },
				Run: func(_ context.Context, _ core.ServiceName, _ oned.User, argv []string, _ io.Reader) (int, string, error) {
					return 0, strings.Repeat("none 0 0 0\n", len(argv)-4), nil
				},
			}
			_, err := s.setUpFrontEnd(t.Context(), requests.Caller{Name: "root"}, opennebula.SetupRequest{Service: "one"}, func(any) error { return nil })
			if err == nil || !strings.Contains(err.Error(), c.want) || rpc.CodeOf(err) != c.code || strings.Contains(err.Error(), "secret\"") {
				t.Errorf("%v; want %q", err, c.want)
			}
		})
	}
}

// TestFaultsOf: any node learns from the holder which drivers can't start. An upgrade needs that.
func TestFaultsOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := newCloud(t, "")
		s.FrontEnds.Run = func(context.Context, core.ServiceName, oned.User, []string, io.Reader) (int, string, error) {
			return driver.ExitFailed, "one_hm ends\none_tm ends\n", nil
		}
		if faults, known := s.FaultsOf(t.Context(), requests.Caller{}, "one"); !known || !slices.Equal(faults, []string{"one_hm ends", "one_tm ends"}) {
			t.Errorf("the front-end: %q, %t", faults, known)
		}
		if faults, known := s.FaultsOf(t.Context(), requests.Caller{}, "other"); known {
			t.Errorf("another service: %q", faults)
		}
	})
}
