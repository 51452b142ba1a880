package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc/rpctest"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/relay"
)

var quiet = slog.New(slog.DiscardHandler)

// host is the machine behind a fake BMC.
type host struct {
	mu    sync.Mutex
	off   bool
	dead  bool
	noOff bool
	said  []string
}

func (s *host) did(what string, change func()) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dead {
		return ipmi.ErrUnreachable
	}
	s.said = append(s.said, what)
	change()
	return nil
}

func (s *host) orders() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(slices.DeleteFunc(slices.Clone(s.said), func(w string) bool { return w == "read" }), " ")
}

func (s *host) Power(context.Context) (ipmi.Reading, error) {
	r := ipmi.Reading{State: ipmi.On, At: boottime.Time(time.Now().UnixNano())}
	err := s.did("read", func() {
		if s.off {
			r.State = ipmi.Off
		}
	})
	return r, err
}

func (s *host) Off(context.Context) error {
	return s.did("off", func() { s.off = !s.noOff || s.off })
}
func (s *host) On(context.Context) error { return s.did("on", func() { s.off = false }) }
func (s *host) Close() error             { return nil }
func (s *host) Identity(context.Context) (string, error) {
	return "a123456789abcdefa123456789abcd02", s.did("read", func() {})
}

// rig is node n1 with the agent on it, n2's machine behind its BMC, and peers n2 and n3.
type rig struct {
	dir      string
	file     config.NodeFile
	server   host
	quorate  error
	asked    int // of corosync
	settings bool
	hosts    []string // in corosync's list of nodes
	dial     rpc.DialFunc
	pending  []crm.FenceEvent
}

func newRig(t *testing.T) *rig {
	t.Helper()
	dir := t.TempDir()
	r := &rig{dir: dir, settings: true}
	r.file = config.NodeFile{Name: "n1", DataDir: dir, RunDir: dir, Ports: config.DefaultPorts()}
	r.dial = func(context.Context, netip.AddrPort) (net.Conn, error) { return nil, errors.New("connection refused") }
	return r
}

func address(last byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, last}) }

func (r *rig) save(t *testing.T) {
	t.Helper()
	if !r.settings {
		return
	}
	node := func(name core.NodeName, last byte) core.NodeSpec {
		return core.NodeSpec{
			Name: name, Links: []netip.Addr{address(last)},
			BMC: &core.BMCSpec{Address: "bmc-" + string(name), Password: "sealed:secret", CipherSuite: 3, GUID: "a123456789abcdefa123456789abcd02"},
		}
	}
	s := fence.Settings{
		Timing: core.Timing{RaftElection: 400 * time.Millisecond, OffReadings: 150 * time.Millisecond},
		Nodes:  []core.NodeSpec{node("n1", 1), node("n2", 2), node("n3", 3), {Name: "w"}},
	}
	text, err := s.Encode()
	if err == nil {
		err = os.WriteFile(filepath.Join(r.dir, fence.SettingsFile), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// call runs the agent once.
func (r *rig) call(t *testing.T, line string) (code int, out, stderr string) {
	t.Helper()
	r.save(t)
	o, _, err := parseStdin(strings.NewReader(strings.ReplaceAll(line, " ", "\n")))
	if err != nil {
		t.Fatal(err)
	}
	var stdout, errs bytes.Buffer
	a := &agent{
		options: o, file: r.file, out: &stdout, err: &errs, dial: r.dial,
		openBMC: func(spec core.BMCSpec) (bmc, error) {
			if spec.Address != "bmc-n2" {
				t.Errorf("opened %s", spec.Address)
			}
			return &r.server, nil
		},
		quorate:    func(context.Context) error { r.asked++; return r.quorate },
		hosts:      func(context.Context) []string { return r.hosts },
		readStatus: func(context.Context) (crm.Status, error) { return crm.Status{Fencing: r.pending}, nil },
	}
	code = a.exit(a.act(t.Context()))
	if strings.Contains(stdout.String()+errs.String(), "secret") {
		t.Errorf("a secret is printed: %s %s", stdout.String(), errs.String())
	}
	return code, stdout.String(), errs.String()
}

// daemon serves this node's socket.
func (r *rig) daemon(t *testing.T, methods map[string]func(json.RawMessage) (any, error)) {
	t.Helper()
	local := rpc.NewLocal(quiet)
	for method, answer := range methods {
		local.Handle(method, rpc.AccessChange, func(_ context.Context, _ rpc.Caller, body json.RawMessage, send func(any) error) (any, error) {
			if err := send(api.Progress{Text: "heard"}); err != nil {
				return nil, err
			}
			return answer(body)
		})
	}
	if err := local.Listen(filepath.Join(r.dir, "keeponed.sock")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = local.Close() })
}

func answers(v any, err error) func(json.RawMessage) (any, error) {
	return func(json.RawMessage) (any, error) { return v, err }
}

var offProven = pacemaker.Fenced{Proof: core.ProofBMCOff, Scope: core.ScopeNode, Text: "read off twice"}

func TestByDaemon(t *testing.T) {
	switchedOn, later := 0, false
	look := api.Snapshot{State: core.State{Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "n1", BMC: &core.BMCSpec{}}, {Name: "n2", BMC: &core.BMCSpec{}}, {Name: "w"}}}}}
	power := func(on bool, err error) func(json.RawMessage) (any, error) {
		return func(body json.RawMessage) (any, error) {
			var in api.Power
			if json.Unmarshal(body, &in) == nil && in.On {
				switchedOn++
				later = in.Later
			}
			return api.Powered{On: on}, err
		}
	}
	for name, row := range map[string]struct {
		call    string
		methods map[string]func(json.RawMessage) (any, error)
		code    int
		says    string
		on      int
	}{
		"off":                     {call: "action=off plug=n2", methods: map[string]func(json.RawMessage) (any, error){"fence": answers(offProven, nil), "power": power(true, nil)}, says: "bmc-off of node scope"},
		"reboot":                  {call: "action=reboot plug=n2", methods: map[string]func(json.RawMessage) (any, error){"fence": answers(offProven, nil), "power": power(true, nil)}, says: "is fenced", on: 1},
		"reboot, on fails":        {call: "action=reboot plug=n2", methods: map[string]func(json.RawMessage) (any, error){"fence": answers(offProven, nil), "power": power(false, errors.New("BMC busy"))}, says: "was not powered on", on: 1},
		"reboot, came back":       {call: "action=reboot plug=n2", methods: map[string]func(json.RawMessage) (any, error){"fence": answers(pacemaker.Fenced{Proof: core.ProofRebooted, Scope: core.ScopeNode}, nil), "power": power(true, nil)}, says: "rebooted"},
		"reboot, a human's word":  {call: "action=reboot plug=n2", methods: map[string]func(json.RawMessage) (any, error){"fence": answers(pacemaker.Fenced{Proof: core.ProofHuman, Scope: core.ScopeNode}, nil), "power": power(true, nil)}, says: "human"},
		"enough by client scope":  {call: "action=off plug=n2", methods: map[string]func(json.RawMessage) (any, error){"fence": answers(pacemaker.Fenced{Proof: core.ProofStorage, Scope: core.ScopeClient}, nil)}, says: "client scope"},
		"not fenced":              {call: "action=off plug=n2", methods: map[string]func(json.RawMessage) (any, error){"fence": answers(nil, rpc.Refuse("n2 is not fenced: only client scope"))}, code: 1, says: "only client scope"},
		"an answer without proof": {call: "action=off plug=n2", methods: map[string]func(json.RawMessage) (any, error){"fence": answers(struct{}{}, nil)}, code: 1, says: "is not a proof"},
		"on":                      {call: "action=on plug=n2", methods: map[string]func(json.RawMessage) (any, error){"power": power(true, nil)}, on: 1},
		"status on":               {call: "action=status plug=n2", methods: map[string]func(json.RawMessage) (any, error){"power": power(true, nil)}, says: "ON"},
		"status off":              {call: "action=status plug=n2", methods: map[string]func(json.RawMessage) (any, error){"power": power(false, nil)}, code: 2, says: "OFF"},
		"status unknown":          {call: "action=status plug=n2", methods: map[string]func(json.RawMessage) (any, error){"power": power(false, errors.New("no answer of the BMC"))}, code: 1, says: "no answer"},
		"list":                    {call: "action=list", methods: map[string]func(json.RawMessage) (any, error){"look": answers(look, nil)}, says: "n1,\nn2,\n"},
		"list-status":             {call: "action=list-status", methods: map[string]func(json.RawMessage) (any, error){"look": answers(look, nil), "power": power(false, nil)}, says: "n1,,OFF\nn2,,OFF\n"},
		"monitor":                 {call: "action=monitor", methods: map[string]func(json.RawMessage) (any, error){"look": answers(look, nil)}},
		"start":                   {call: "action=start"},
		"stop":                    {call: "action=stop"},
		"validate-all, no key":    {call: "action=validate-all", code: 1, says: "keepone init"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.daemon(t, row.methods)
			switchedOn, later = 0, false
			code, out, stderr := r.call(t, row.call)
			if code != row.code || !strings.Contains(out+stderr, row.says) || switchedOn != row.on {
				t.Errorf("exit %d, want %d; switched on %d times, want %d; said %q %q, want %q", code, row.code, switchedOn, row.on, out, stderr, row.says)
			}
			if later != strings.Contains(row.call, "reboot") && row.on > 0 {
				t.Errorf("left to the daemon: %v", later)
			}
			if r.server.said != nil {
				t.Errorf("the agent spoke to the BMC itself: %q", r.server.said)
			}
		})
	}
}

// shortened tells orders in short: how often one that takes no effect is sent again is its pace's affair.
func shortened(orders string) string {
	if rest := strings.TrimLeft(orders, "of "); rest == "" && strings.Count(orders, "off") > 2 {
		return "off, again and again"
	}
	return orders
}

// TestWithoutDaemon: the agent uses the settings that the daemon saved, and fences only under
// alone's conditions.
func TestWithoutDaemon(t *testing.T) {
	for name, row := range map[string]struct {
		call   string
		change func(*rig)
		code   int
		says   string
		orders string
	}{
		"alone":                  {call: "action=off plug=n2", says: "by this node alone", orders: "off"},
		"alone, reboot":          {call: "action=reboot plug=n2", says: "by this node alone", orders: "off on"},
		"alone, off already":     {call: "action=off plug=n2", change: func(r *rig) { r.server.off = true }, says: "read off twice"},
		"alone, not quorate":     {call: "action=off plug=n2", change: func(r *rig) { r.quorate = errNotQuorate }, code: 1, says: "not quorate"},
		"alone, BMC dead":        {call: "action=off plug=n2", change: func(r *rig) { r.server.dead = true }, code: 1, says: "no response in time"},
		"alone, takes no effect": {call: "action=off plug=n2", change: func(r *rig) { r.server.noOff = true }, code: 1, says: "power is on", orders: "off, again and again"},
		"alone, itself":          {call: "action=off plug=n1", code: 1, says: "it is this node"},
		"alone, unknown node":    {call: "action=off plug=n9", code: 1, says: "no node of this name"},
		"alone, no BMC":          {call: "action=off plug=w", code: 1, says: "no node of this name"},
		"alone, no settings":     {call: "action=off plug=n2", change: func(r *rig) { r.settings = false }, code: 1, says: "load fencing settings"},
		"alone, no time":         {call: "action=off plug=n2 power_timeout=6", code: 1, says: "alone_delay"},
		"status":                 {call: "action=status plug=n2", says: "ON"},
		"status off":             {call: "action=status plug=n2", change: func(r *rig) { r.server.off = true }, code: 2, says: "OFF"},
		"status unknown":         {call: "action=status plug=n2", change: func(r *rig) { r.server.dead = true }, code: 1, says: "no response in time"},
		"on":                     {call: "action=on plug=n2", change: func(r *rig) { r.server.off = true }, orders: "on"},
		"list":                   {call: "action=list", says: "n1,\nn2,\nn3,\n"},
		"monitor":                {call: "action=monitor"},
		"monitor, no settings":   {call: "action=monitor", change: func(r *rig) { r.settings = false }, code: 1, says: "keeponed does not respond"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			if row.change != nil {
				row.change(r)
			}
			synctest.Test(t, func(t *testing.T) {
				code, out, stderr := r.call(t, row.call)
				if code != row.code || !strings.Contains(out+stderr, row.says) || shortened(r.server.orders()) != row.orders {
					t.Errorf("exit %d, want %d; ordered %q, want %q; said %q %q, want %q", code, row.code, r.server.orders(), row.orders, out, stderr, row.says)
				}
			})
		})
	}
}

// TestHostNames: Pacemaker may call a node by its host name with the domain. It asks for nodes that the list has, and by that name.
func TestHostNames(t *testing.T) {
	r := newRig(t)
	r.hosts = hostNames("nodelist.node.0.name (str) = n1\nnodelist.node.1.nodeid (u32) = 2\nnodelist.node.1.name (str) = N2.example.org\n")
	synctest.Test(t, func(t *testing.T) {
		if code, out, stderr := r.call(t, "action=list"); code != 0 || out != "n1,\nn2,N2.example.org\nn3,\nw,\n" {
			t.Errorf("list: exit %d, %q %q", code, out, stderr)
		}
		if code, out, stderr := r.call(t, "action=off port=N2.example.org nodename=N2.example.org"); code != 0 || r.server.orders() != "off" {
			t.Errorf("off: exit %d, %q %q; ordered %q", code, out, stderr, r.server.orders())
		}
	})
}

// TestAloneWaits: two election bounds without a leader and alone_delay pass before the order, and corosync is asked before and
// after.
func TestAloneWaits(t *testing.T) {
	r := newRig(t)
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if code, _, stderr := r.call(t, "action=off plug=n2 alone_delay=7"); code != 0 {
			t.Fatal(stderr)
		}
		if took, least := time.Since(began), 2*relay.Elections*400*time.Millisecond+7*time.Second; took < least {
			t.Errorf("took %s, want %s and more", took, least)
		}
		if r.asked != 2 {
			t.Errorf("corosync was asked %d times", r.asked)
		}
	})
}

func TestAloneSparesVMs(t *testing.T) {
	for name, c := range map[string]struct {
		client string
		isOff  bool
		code   int
		orders string
	}{
		"the node is on":        {client: "pacemaker-controld.7", code: exitError},
		"the node is off":       {client: "pacemaker-controld.7", isOff: true},
		"an administrator asks": {client: "stonith_admin.9", orders: "off"},
	} {
		r := newRig(t)
		r.server.off = c.isOff
		r.pending = []crm.FenceEvent{{Target: "n2", Status: "pending", Client: c.client}}
		synctest.Test(t, func(t *testing.T) {
			if code, _, stderr := r.call(t, "action=off plug=n2 spare_vms=1"); code != c.code || r.server.orders() != c.orders {
				t.Errorf("%s: exit code %d after the orders %q: %s", name, code, r.server.orders(), stderr)
			}
		})
	}
}

// members makes the identities of n1, whose files lie in dir, and n3.
func members(t *testing.T, dir string) *pki.Identity {
	t.Helper()
	n1, err := pki.Init(dir, "n1")
	if err != nil {
		t.Fatal(err)
	}
	other := t.TempDir()
	n, err := pki.NewNewcomer(other, "n3", n1.NewToken())
	if err != nil {
		t.Fatal(err)
	}
	welcome, err := n1.Admit(t.Context(), n.Request, func(context.Context, pki.JoinRequest, string) (pki.Welcome, error) { return pki.Welcome{}, nil })
	if err != nil {
		t.Fatal(err)
	}
	n3, err := n.Finish(other, welcome)
	if err != nil {
		t.Fatal(err)
	}
	return n3
}

// TestRelay: n1's daemon is dead, and n3's follows a leader. The fence goes through n3, and n1 does
// not power off a node.
func TestRelay(t *testing.T) {
	for name, row := range map[string]struct {
		leader func(asked int) core.NodeName
		fence  error
		code   int
		says   string
		orders string
		silent bool // the target takes no packet
	}{
		"through a peer":         {leader: func(int) core.NodeName { return "n3" }, says: "read off twice"},
		"target is silent":       {leader: func(int) core.NodeName { return "n3" }, says: "read off twice", silent: true},
		"refused there":          {leader: func(int) core.NodeName { return "n3" }, fence: rpc.Refuse("n2 is not fenced: bmc dead"), code: 1, says: "bmc dead"},
		"led after a while":      {leader: func(asked int) core.NodeName { return map[bool]core.NodeName{true: "n3"}[asked > 10] }, says: "read off twice"},
		"led in alone_delay":     {leader: func(asked int) core.NodeName { return map[bool]core.NodeName{true: "n3"}[asked > 21] }, says: "read off twice"},
		"lost its leader":        {leader: func(int) core.NodeName { return "n3" }, fence: &rpc.Error{Code: rpc.CodeNoQuorum, Message: "no leader"}, code: 1, says: "power_timeout"},
		"never follows a leader": {leader: func(int) core.NodeName { return "" }, says: "by this node alone", orders: "off"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			n3 := members(t, r.dir)
			synctest.Test(t, func(t *testing.T) {
				network := rpctest.New()
				r.dial = func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
					return network.Dial(ctx, address(1), to)
				}
				mux := rpc.NewMux(n3, nil, quiet)
				node := rpc.NewNode("n3", mux, rpc.NewDialer(n3, func(core.NodeName) []netip.AddrPort { return nil }, nil, nil), quiet)
				asked := 0
				node.Handle(pacemaker.MethodLeader, func(context.Context, core.NodeName, json.RawMessage) (any, error) {
					asked++
					return pacemaker.Leads{Leader: row.leader(asked)}, nil
				})
				node.Handle(pacemaker.MethodFence, func(_ context.Context, peer core.NodeName, body json.RawMessage) (any, error) {
					var in pacemaker.Fence
					if err := json.Unmarshal(body, &in); err != nil || in.Node != "n2" || peer != "n1" {
						t.Errorf("%s asks for %+v, %v", peer, in, err)
					}
					return offProven, row.fence
				})
				serving := make(chan struct{})
				go func() {
					defer close(serving)
					_ = mux.Serve(network.Listen(netip.AddrPortFrom(address(3), r.file.Ports.API)))
				}()
				synctest.Wait()
				if row.silent {
					network.Cut(address(1), address(2))
				}
				began := time.Now()
				code, out, stderr := r.call(t, "action=off plug=n2")
				if took := time.Since(began); row.silent && took > time.Second {
					t.Errorf("waited %s for the node that is to be fenced", took)
				}
				if code != row.code || !strings.Contains(out+stderr, row.says) || shortened(r.server.orders()) != row.orders {
					t.Errorf("exit %d, want %d; ordered %q, want %q; said %q %q, want %q", code, row.code, r.server.orders(), row.orders, out, stderr, row.says)
				}
				if err := errors.Join(node.Close(), mux.Close()); err != nil {
					t.Error(err)
				}
				<-serving
				time.Sleep(20 * time.Second)
			})
		})
	}
}

// TestHungDaemon: the message names what delays a fence, and a proof does not wait for a daemon
// that hangs since.
func TestHungDaemon(t *testing.T) {
	for name, row := range map[string]struct {
		call   string
		hangs  string
		code   int
		says   string
		orders string
	}{
		"fence":           {call: "action=off plug=n2 power_timeout=1", hangs: "fence", code: 1, says: "power_timeout (1s): keeponed continues; its last report: heard"},
		"power, a reboot": {call: "action=reboot plug=n2 shell_timeout=1", hangs: "power", says: "is fenced", orders: "on"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, done := newRig(t), make(chan struct{})
			r.server.off = true
			methods := map[string]func(json.RawMessage) (any, error){"fence": answers(offProven, nil), "power": answers(api.Powered{}, nil)}
			methods[row.hangs] = func(json.RawMessage) (any, error) { <-done; return nil, nil }
			r.daemon(t, methods)
			t.Cleanup(func() { close(done) })
			began := time.Now()
			code, out, stderr := r.call(t, row.call)
			if code != row.code || !strings.Contains(out+stderr, row.says) || r.server.orders() != row.orders || time.Since(began) > 10*time.Second {
				t.Errorf("exit %d after %s; ordered %q; said %q %q, want %q", code, time.Since(began), r.server.orders(), out, stderr, row.says)
			}
		})
	}
}

// TestDeafDaemon: a daemon that accepts the request and does not answer is skipped.
func TestDeafDaemon(t *testing.T) {
	r := newRig(t)
	l, err := net.Listen("unix", filepath.Join(r.dir, "keeponed.sock")) // no Accept
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	a := &agent{options: told(func(o *options) { o.Plug, o.ShellTimeout = "n2", 10*time.Millisecond }), file: r.file, out: &bytes.Buffer{}, err: &bytes.Buffer{}}
	if _, err := a.askDaemon(t.Context()); !errors.Is(err, relay.ErrDeaf) || !relay.NoAnswer(err) {
		t.Error(err)
	}
	if _, led, err := a.ask(t.Context(), nil); led || !errors.Is(err, relay.ErrNoLeader) {
		t.Errorf("led %t, %v", led, err)
	}
}
