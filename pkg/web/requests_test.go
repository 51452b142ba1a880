package web

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/volume"
)

const never Role = "never"

// webMethods says for each method who may use it on the web page. A new one must be added here.
var webMethods = map[string]Role{
	api.MethodSnapshot: RoleView, api.MethodCeph: RoleView, MethodUser: RoleView, MethodCephHealth: RoleView, MethodLogIn: RoleView, MethodLogOut: RoleView,
	volume.MethodListSnapshots: RoleView, volume.MethodListBackups: RoleView, opennebula.MethodProtection: RoleView,
	api.MethodRequest: RoleOperate, api.MethodMute: RoleOperate, api.MethodPowerOn: RoleOperate, volume.MethodDrillRestore: RoleOperate,
	opennebula.MethodStartVMs: RoleOperate, opennebula.MethodReturnVMs: RoleOperate,

	api.MethodConfig: never, api.MethodConfigCheck: never, api.MethodConfigApply: never, api.MethodToken: never, api.MethodLeave: never, api.MethodShutdown: never,
	volume.MethodCreate: never, volume.MethodExport: never, volume.MethodBackup: never, volume.MethodGrow: never, api.MethodDoctor: never, api.MethodFenceCheck: never,
	volume.MethodCopyInAdvance:  never,
	api.MethodAcceptCertificate: never, api.MethodFinalize: never, api.MethodCosts: never, volume.MethodTakeSnapshot: never, volume.MethodRollback: never,
	volume.MethodBackupKey: never, volume.MethodPrepareBackups: never,
	volume.MethodRehearse: never, volume.MethodUpgrade: never, opennebula.MethodReconcile: never, opennebula.MethodMoveVMs: never,
	MethodAddToken: never, MethodListTokens: never, MethodRevokeToken: never, MethodCA: never, Method: never,
	pacemaker.MethodClaim: never, pacemaker.MethodWake: never, pacemaker.MethodHealth: never, pacemaker.MethodProbe: never, pacemaker.MethodPublish: never,
	pacemaker.MethodFence: never, api.MethodPower: never, pacemaker.MethodLeader: never,
	plan.MethodRoll: never, plan.MethodResumeRoll: never, plan.MethodStopRoll: never, plan.MethodPowerOff: never, plan.MethodPowerOn: never,
	opennebula.MethodSwitchVMs: never, opennebula.MethodReturnHost: never,
	opennebula.MethodDomains: never, opennebula.MethodPredictMigration: never, opennebula.MethodStopVMs: never,
	notify.MethodTest: never, opennebula.MethodSetup: never, opennebula.MethodCheck: never, opennebula.MethodForecast: never, opennebula.MethodHostGuard: never,
}

// webKinds says the same for each kind of request. A drill is another one.
var webKinds = map[core.RequestKind]Role{
	core.RequestSwitchover: RoleOperate, core.RequestDrain: RoleOperate, core.RequestUndrain: RoleOperate,
	core.RequestMaintenance: RoleOperate, core.RequestMaintenanceOff: RoleOperate,

	core.RequestFailover: never, core.RequestFence: never, core.RequestFenceConfirm: never, core.RequestStart: never, core.RequestStop: never,
	core.RequestRestart: never, core.RequestRollback: never, core.RequestHostFence: never,
}

// constants returns the values of all constants in Go files whose names match.
func constants(t *testing.T, files, name string) []string {
	t.Helper()
	paths, err := filepath.Glob(files)
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(`(?m)^(?:const)?\s+`+name+`\w*\s.*?= "([^"]+)"`).FindAllStringSubmatch(string(text), -1) {
			found = append(found, match[1])
		}
	}
	return found
}

// webServer returns a server with a token for each role. It accepts all that core accepts, and answers
// each request at once.
func webServer(t *testing.T) (s *Server, committed *[]core.AddRequest, tokens map[Role]string) {
	t.Helper()
	committed, tokens = &[]core.AddRequest{}, map[Role]string{}
	cluster := &requeststest.OneMember{Has: core.State{Level: core.Level}}
	s = handled(&Server{Server: &requests.Server{
		Node: "n1", Cluster: requeststest.Answering{OneMember: cluster, Committed: committed}, Token: func() string { return "t" }, Facts: func(context.Context) api.Facts { return api.Facts{} },
		AddLocal: func(context.Context, *api.Facts, core.Spec) {},
		Go:       func(f func(context.Context)) { go f(context.WithoutCancel(t.Context())) },
	}, Ceph: func(context.Context) (api.Ceph, error) { return api.Ceph{}, nil }})
	s.CephHealth = func(context.Context) (ceph.Health, error) { return ceph.Health{}, nil }
	for _, role := range roles {
		made, err := s.addWebToken(t.Context(), requests.Caller{Name: "root"}, AddToken{Name: string(role) + "er", Role: role, For: time.Hour}, nil)
		if err != nil {
			t.Fatal(err)
		}
		tokens[role] = made.Token
	}
	cluster.Has.Spec = core.Spec{Cluster: "test", Services: []core.ServiceSpec{{Name: "one"}}}
	return s, committed, tokens
}

// TestWebRights: the web page can't do more than the tables say, whatever keepone-web sends.
func TestWebRights(t *testing.T) {
	var names []string
	for _, files := range []string{"../api/*.go", "../volume/*.go", "../opennebula/*.go", "../pacemaker/*.go", "../notify/*.go", "*.go"} {
		names = append(names, constants(t, files, "Method")...)
	}
	if len(names) < 30 {
		t.Fatalf("only %d methods found", len(names))
	}
	synctest.Test(t, func(t *testing.T) {
		s, _, tokens := webServer(t)
		for _, name := range append(names, "no-such-method") {
			if name == MethodStart { // it needs no token, and has its own test
				continue
			}
			who, known := webMethods[name]
			if !known && name != "no-such-method" {
				t.Errorf("method %q is new: may the web page use it?", name)
			}
			for role, token := range tokens {
				_, err := s.Web(t.Context(), Request{Token: token, Method: name, Body: json.RawMessage(`{}`)}, func(any) error { return nil })
				allowed := err == nil || !strings.Contains(err.Error(), notOnWebPage) && !strings.Contains(err.Error(), "may only view")
				if name == api.MethodRequest && role == RoleOperate {
					allowed = err != nil // there is no kind of request in it
				}
				if want := who == RoleView || who == role; allowed != want {
					t.Errorf("%s by %s: allowed %t, want %t: %v", name, role, allowed, want, err)
				}
			}
			if _, err := s.Web(t.Context(), Request{Token: "keepone_web_X", Method: name}, nil); err == nil || !strings.Contains(err.Error(), "not valid") {
				t.Errorf("%s without a valid token: %v", name, err)
			}
		}
	})
}

// TestWebKinds: only planned actions are committed, with the name of the token.
func TestWebKinds(t *testing.T) {
	kinds := constants(t, "../core/state.go", "Request")
	kinds = slices.DeleteFunc(kinds, func(kind string) bool { // constants of RequestState
		return slices.Contains([]string{string(core.RequestOpen), string(core.RequestDone), string(core.RequestRefused), string(core.RequestFailed)}, kind)
	})
	if len(kinds) < 12 {
		t.Fatalf("only %d kinds found", len(kinds))
	}
	for _, name := range append(kinds, "no-such-kind") {
		who, known := webKinds[core.RequestKind(name)]
		if !known && name != "no-such-kind" {
			t.Errorf("request %q is new: may the web page make it?", name)
		}
		for _, isDrill := range []bool{false, true} {
			s, committed, tokens := webServer(t)
			for role, token := range tokens {
				*committed = nil
				body, err := format1.Marshal(api.Request{Kind: core.RequestKind(name), Service: "one", Node: "n2", For: time.Hour, Drill: isDrill})
				if err != nil {
					t.Fatal(err)
				}
				_, err = s.Web(t.Context(), Request{Token: token, Method: api.MethodRequest, Body: body}, func(any) error { return nil })
				if want := who == role && !isDrill; len(*committed) > 0 != want || want != (err == nil) {
					t.Errorf("%s by %s, drill %t: %+v, %v", name, role, isDrill, *committed, err)
				}
				if len(*committed) > 0 && (*committed)[0].By != "operateer (web page) on n1" {
					t.Errorf("the history shows %q", (*committed)[0].By)
				}
			}
		}
	}
}

// TestWebDrill: keeponed itself refuses a drill while the cluster has a problem. After a drill it powers the
// node on, although the browser is closed.
func TestWebDrill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, committed, tokens := webServer(t)
		cluster := s.Cluster.(requeststest.Answering).OneMember
		instance := map[core.NodeName]core.BootID{}
		nodes, view := map[core.NodeName]core.Node{}, core.View{Self: "n1", Settled: true, Nodes: map[core.NodeName]core.NodeView{}}
		for _, name := range []core.NodeName{"n1", "n2", "n3"} {
			instance[name] = core.BootID(name)
			report := &core.Report{BootID: instance[name], Ready: map[core.ServiceName]core.Ready{"one": {OK: true, CanCutOff: true}}, BMCs: map[core.NodeName]string{"n1": "", "n2": "", "n3": ""}}
			nodes[name] = core.Node{Name: name, BootID: instance[name], State: core.NodeOnline}
			view.Nodes[name] = core.NodeView{Live: core.LiveOnline, BootID: instance[name], Daemon: true, Report: report}
			cluster.Has.Spec.Nodes = append(cluster.Has.Spec.Nodes, core.NodeSpec{Name: name, BMC: &core.BMCSpec{}})
		}
		view.Voters = []core.NodeName{"n1", "n2", "n3"}
		cluster.Has.Cluster, cluster.Has.Nodes = "test", nodes
		cluster.Has.Spec.Fencing = core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}}
		holds := func(node core.NodeName) {
			services := map[core.ServiceName]core.Service{"one": {Name: "one", Epoch: 2, Grant: &core.Grant{Node: node, BootID: instance[node], Epoch: 2, Phase: core.PhaseRunning}}}
			cluster.Change(func(s *core.State) { s.Services = services })
		}
		holds("n2")
		s.Facts = func(context.Context) api.Facts { return api.Facts{Self: "n1", Leader: "n1", Quorum: true, View: view} }
		poweredOn := make(chan core.NodeName, 1)
		s.PowerOn = func(_ context.Context, node core.NodeName) bool { poweredOn <- node; return true }
		ask := func(ctx context.Context) error {
			_, err := s.Web(ctx, Request{Token: tokens[RoleOperate], Method: api.MethodRequest, Body: json.RawMessage(`{"What":"failover","Service":"one","Drill":true}`)},
				func(any) error { return nil })
			return err
		}
		for want, change := range map[string]func(){
			"maintenance mode is on":   func() { cluster.Has.Maintenance.On = true },
			"drill is controlled from": func() { holds("n1") },
			"Pacemaker manages":        func() { cluster.Has.Spec.Manager = core.ManagerPacemaker },
		} {
			before := cluster.Has
			change()
			if err := ask(t.Context()); err == nil || !strings.Contains(err.Error(), want) || rpc.CodeOf(err) != rpc.CodeRefused || len(*committed) > 0 {
				t.Errorf("want %q, got %v", want, err)
			}
			cluster.Has = before
		}
		closed, closeBrowser := context.WithTimeout(t.Context(), time.Second)
		defer closeBrowser()
		err := ask(closed)
		synctest.Wait() // the drill continues in the background
		if err == nil || !strings.Contains(err.Error(), "continues") || len(*committed) != 1 || !strings.HasSuffix((*committed)[0].By, core.DrillSuffix) {
			t.Fatalf("%v, %+v", err, *committed)
		}
		cluster.Change(func(s *core.State) {
			s.Nodes = map[core.NodeName]core.Node{"n1": nodes["n1"], "n3": nodes["n3"], "n2": {Name: "n2", State: core.NodeFenced}}
		})
		holds("n3")
		if node := <-poweredOn; node != "n2" {
			t.Errorf("%s was powered on", node)
		}
		cluster.Change(func(s *core.State) { s.Nodes = nodes })
		time.Sleep(time.Minute) // until the drill is complete
		if !s.drilling.TryLock() {
			t.Error("the drill does not end")
		}
	})
}

func TestVisitorWithoutATokenLearnsOnlyWhyTheStartWaits(t *testing.T) {
	s, _, _ := webServer(t)
	var own api.Own
	s.Own = func() api.Own { return own }
	ask := func() string {
		answer, err := s.Web(t.Context(), Request{Method: MethodStart}, nil)
		text, encodeErr := json.Marshal(answer)
		if err != nil || encodeErr != nil {
			t.Fatal(err, encodeErr)
		}
		return string(text)
	}
	plan.OwnUPSes.Set(&own.Extra, []plan.UPS{{Name: "rack@10.0.0.9:3493", State: plan.Mains, Charge: 31}})
	if got := ask(); got != "null" {
		t.Errorf("a running cluster responds with %s", got)
	}
	plan.OwnStart.Set(&own.Extra, &plan.LocalStart{Step: plan.StepCharge, Waits: "rack@10.0.0.9:3493 has 31%", StartAbove: 50})
	if got := ask(); !strings.Contains(got, "31% of the 50%") || !strings.Contains(got, "keepone power on") || strings.Contains(got, "10.0.0.9") {
		t.Errorf("a node that waits responds with %s", got)
	}
}
