package frontend

import (
	"context"
	"encoding/xml"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/operate/requests/requeststest"
)

// fakeOned answers like OpenNebula's, and does with hosts and VMs what the real one does.
type fakeOned struct {
	t          *testing.T
	mu         sync.Mutex
	hosts      []*onedHost
	vms        []*onedVM
	networks   string   // <VNET> elements
	orders     []string // every call that changes something
	mute       bool     // it accepts connections, and does not answer
	storesNone bool     // of the monitoring data
	refuse     int      // error code for each call
	group      int      // of the user; 0 is oneadmin, and others see no hosts
	takes      time.Duration
	calls      int
	interval   int      // MONITORING_INTERVAL_HOST; 0: it is not set
	cephPool   string   // of its datastore; empty: that is not on Ceph
	hooks      []string // templates by ID; empty: deleted
	// before is called ahead of each call, without the mutex. oned refuses the call if it returns an error.
	before func(method string) error
}

type onedHost struct {
	id       int
	name     string
	state    oned.HostState
	driver   string
	dead     bool // its monitoring fails
	noAgent  bool // it sends no data, and keeps its state, until it has been offline
	heard    time.Time
	mark     string    // of a drain
	held     string    // mark
	refuses  int       // so many changes of its state
	enabled  time.Time // the next monitoring follows
	counting []int     // VMs that are migrated away
}

type onedVM struct {
	id, state, lcm int
	host, before   int // IDs; 0: none
	failedTarget   int // the host to which a migration has failed; 0: none
	local          bool
	uncounted      bool // its host does not list it
	created        time.Time
	polled         time.Time // its newest data; zero: that of its host
	resched        bool
	pinned         string // why the scheduler finds no host for it
	failure        string // its last error, which stays
	lock           oned.Lock
	run            time.Time
	ended          time.Time // monitoring did not find it any more
	then           func()    // what happens next
	at             time.Time
}

func (v *onedVM) name() string { return fmt.Sprintf("vm%d", v.id) }

const (
	rpcRetry  = "2"
	stepTakes = 3 * time.Second
)

func (o *fakeOned) host(id int) *onedHost { return o.hosts[id-1] }

// advance does what is due.
func (o *fakeOned) advance(now time.Time) {
	for _, h := range o.hosts {
		if !h.dead && !h.noAgent {
			h.heard = now.Truncate(30 * time.Second)
		} else if h.heard.IsZero() {
			h.heard = now.Add(-time.Hour)
		}
		if h.dead && h.state != oned.HostError && now.Sub(h.enabled) > 10*time.Second {
			if h.state != oned.HostDisabled {
				h.state = oned.HostError
			}
			for _, vm := range o.vms {
				if vm.host == h.id && vm.state == 3 && vm.lcm == 3 {
					vm.lcm = 16
				}
			}
		}
	}
	for _, vm := range o.vms {
		for vm.then != nil && !now.Before(vm.at) {
			then := vm.then
			vm.then = nil
			then()
		}
		if vm.resched && vm.pinned == "" && vm.then == nil {
			o.migrate(vm, now)
		}
	}
}

// migrate moves a VM to another host that is enabled.
func (o *fakeOned) migrate(vm *onedVM, now time.Time) {
	at := slices.IndexFunc(o.hosts, func(h *onedHost) bool { return h.state == oned.HostMonitored && !h.dead && h.id != vm.host })
	if at < 0 {
		return
	}
	from, lost := o.host(vm.host), vm.lcm == 16
	vm.resched, vm.before, vm.host, vm.run = false, vm.host, o.hosts[at].id, now
	from.counting = append(from.counting, vm.id)
	vm.lcm = 7 // SAVE_MIGRATE
	if lost {
		vm.lcm = 60
	}
	vm.next(now, func() {
		from.counting = slices.DeleteFunc(from.counting, func(id int) bool { return id == vm.id })
		vm.lcm = 8 // PROLOG_MIGRATE
		vm.next(now.Add(stepTakes), func() { vm.lcm, vm.run = 3, now })
	})
}

func (v *onedVM) next(now time.Time, then func()) { v.at, v.then = now.Add(stepTakes), then }

func (o *fakeOned) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var call struct {
		Method string `xml:"methodName"`
		Params []struct {
			String string `xml:"string"`
			Int    string `xml:"i4"`
		} `xml:"params>param>value"`
	}
	if err := xml.NewDecoder(r.Body).Decode(&call); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	var arguments []string
	for _, p := range call.Params[1:] {
		arguments = append(arguments, p.String+p.Int)
	}
	o.mu.Lock()
	if o.mute {
		o.mu.Unlock()
		<-r.Context().Done()
		return
	}
	o.calls++
	takes, before := o.takes, o.before
	o.mu.Unlock()
	var failure error
	if before != nil {
		failure = before(call.Method)
	}
	time.Sleep(takes) // without the mutex, because calls arrive at the same time
	o.mu.Lock()
	defer o.mu.Unlock()
	o.advance(time.Now())
	var payload, refusal string
	if failure != nil {
		refusal = failure.Error()
	} else {
		payload, refusal = o.answer(call.Method, arguments)
	}
	ok, code, kind := 1, 0, "string"
	if refusal != "" {
		ok, code, payload = 0, 2048, refusal
	}
	if o.refuse != 0 {
		ok, code, payload = 0, o.refuse, "no"
	}
	if ok == 1 && call.Method == "one.hook.allocate" {
		kind = "i4"
	}
	var text strings.Builder
	_ = xml.EscapeText(&text, []byte(payload))
	_, _ = fmt.Fprintf(w, `<?xml version="1.0"?><methodResponse><params><param><value><array><data><value><boolean>%d</boolean></value>`+
		`<value><%s>%s</%[2]s></value><value><i4>%[4]d</i4></value></data></array></value></param></params></methodResponse>`, ok, kind, text.String(), code)
}

func (o *fakeOned) answer(method string, arguments []string) (payload, refusal string) {
	number := func(i int) int { n, _ := strconv.Atoi(arguments[i]); return n }
	switch method {
	case "one.user.info":
		return fmt.Sprintf("<USER><GROUPS><ID>%d</ID></GROUPS></USER>", o.group), ""
	case "one.hostpool.info":
		for _, h := range o.hosts {
			if o.group != 0 {
				break
			}
			ids := ""
			for _, vm := range o.vms {
				if (vm.host == h.id && !vm.uncounted) || slices.Contains(h.counting, vm.id) {
					ids += fmt.Sprintf("<ID>%d</ID>", vm.id)
				}
			}
			payload += fmt.Sprintf("<HOST><ID>%d</ID><NAME>%s</NAME><STATE>%d</STATE><VM_MAD>%s</VM_MAD><VMS>%s</VMS><TEMPLATE><KEEPONE_DRAINED>%s</KEEPONE_DRAINED><KEEPONE_HELD>%s</KEEPONE_HELD></TEMPLATE></HOST>",
				h.id, h.name, h.state, h.driver, ids, h.mark, h.held)
		}
		return "<HOST_POOL>" + payload + "</HOST_POOL>", ""
	case "one.hostpool.monitoring":
		for _, h := range o.hosts {
			if o.storesNone {
				break
			}
			payload += fmt.Sprintf("<MONITORING><TIMESTAMP>%d</TIMESTAMP><ID>%d</ID></MONITORING>", h.heard.Truncate(2*time.Minute).Unix(), h.id)
		}
		return "<MONITORING_DATA>" + payload + "</MONITORING_DATA>", ""
	case "one.vmpool.info", "one.vmpool.infoextended":
		for _, vm := range o.vms {
			payload += o.vm(vm)
		}
		return "<VM_POOL>" + payload + "</VM_POOL>", ""
	case "one.clusterpool.info":
		return "<CLUSTER_POOL></CLUSTER_POOL>", ""
	case "one.vnpool.info":
		return "<VNET_POOL>" + o.networks + "</VNET_POOL>", ""
	case "one.datastorepool.info":
		if o.cephPool != "" {
			payload = "<DATASTORE><ID>101</ID><TM_MAD>ceph</TM_MAD><TEMPLATE><POOL_NAME>" + o.cephPool + "</POOL_NAME></TEMPLATE></DATASTORE>"
		}
		return "<DATASTORE_POOL><DATASTORE><ID>100</ID><TEMPLATE><SHARED>YES</SHARED></TEMPLATE></DATASTORE>" + payload + "</DATASTORE_POOL>", ""
	case "one.system.config":
		if o.interval > 0 {
			payload = fmt.Sprintf("<MONITORING_INTERVAL_HOST>%d</MONITORING_INTERVAL_HOST>", o.interval)
		}
		return "<OPENNEBULA_CONFIGURATION>" + payload + "</OPENNEBULA_CONFIGURATION>", ""
	case "one.hookpool.info":
		for id, template := range o.hooks {
			if template != "" {
				payload += fmt.Sprintf("<HOOK><ID>%d</ID>%s</HOOK>", id, hookXML(o.t, template))
			}
		}
		return "<HOOK_POOL>" + payload + "</HOOK_POOL>", ""
	case "one.vm.info":
		return o.vm(o.vms[number(0)-1]), ""
	}
	o.orders = append(o.orders, strings.Join(append([]string{strings.TrimPrefix(method, "one.")}, arguments...), " "))
	switch method {
	case "one.host.update":
		name, value, _ := strings.Cut(arguments[1], "=")
		*map[string]*string{"KEEPONE_DRAINED": &o.host(number(0)).mark, "KEEPONE_HELD": &o.host(number(0)).held}[name] = strings.Trim(value, `"`)
	case "one.host.status":
		h := o.host(number(0))
		if h.refuses > 0 {
			h.refuses--
			return "", "the database is locked"
		}
		h.state = map[string]oned.HostState{"0": oned.HostInit, "1": oned.HostDisabled, "2": oned.HostOffline}[arguments[1]]
		h.noAgent = h.noAgent && h.state != oned.HostOffline
		if h.enabled = time.Now(); h.state == oned.HostInit && !h.dead {
			h.state = oned.HostMonitored
		}
	case "one.hook.allocate":
		o.hooks = append(o.hooks, arguments[0])
		return strconv.Itoa(len(o.hooks) - 1), ""
	case "one.hook.update":
		o.hooks[number(0)] = hookDefinition(hookName) + arguments[1]
	case "one.hook.delete":
		o.hooks[number(0)] = ""
	case "one.vm.action":
		return o.act(o.vms[number(1)-1], arguments[0])
	case "one.vm.recover":
		o.recover(o.vms[number(0)-1], arguments[1])
	default:
		return "", "unexpected call " + method
	}
	return "1", ""
}

func (o *fakeOned) act(vm *onedVM, action string) (payload, refusal string) {
	switch {
	case vm.lock != oned.Unlocked && (action == "resched" || vm.lock != oned.LockAdmin):
		return "", "VM is locked"
	case action == "resched" && (vm.state == 8 || vm.state == 3 && (vm.lcm == 3 || vm.lcm == 16)):
		vm.resched = true
	case action == "hold" && vm.state == oned.StatePending:
		vm.state = oned.StateHold
	case action == "poweroff" && vm.state == oned.StateActive && vm.lcm == oned.LCMRunning:
		vm.lcm = lcmShutdownPoweroff
	case action == "unresched":
		vm.resched = false
	case action == "resume" && vm.state == 8:
		vm.state, vm.lcm, vm.run = 3, 3, time.Now()
	default:
		return "", "This action is not available for state " + oned.StateName(vm.state, vm.lcm)
	}
	return "1", ""
}

// recover ends in a state in which nothing more is stuck.
func (o *fakeOned) recover(vm *onedVM, how string) {
	dead := o.host(vm.host).dead
	switch {
	case how == rpcRetry && !dead:
		vm.next(time.Now(), func() { vm.lcm, vm.run = 3, time.Now() })
	case how != rpcRetry:
		vm.lcm = 3
	}
}

func (o *fakeOned) vm(vm *onedVM) string {
	resched, heard, action := 0, int64(0), 0
	if vm.host > 0 {
		heard = o.host(vm.host).heard.Unix()
	}
	if !vm.polled.IsZero() {
		heard = vm.polled.Unix()
	}
	if !vm.ended.IsZero() {
		action = int(oned.ActionMonitor)
	}
	history := func(host int) string {
		if host == 0 {
			return ""
		}
		datastore := 100
		if vm.local {
			datastore = 0
		}
		return fmt.Sprintf("<HISTORY><HOSTNAME>%s</HOSTNAME><HID>%d</HID><DS_ID>%d</DS_ID><STIME>%[4]d</STIME><PSTIME>%[4]d</PSTIME><RSTIME>%[4]d</RSTIME><RETIME>%d</RETIME><ACTION>%d</ACTION></HISTORY>",
			o.host(host).name, host, datastore, vm.run.Unix(), max(0, vm.ended.Unix()), action)
	}
	earlier := history(vm.before)
	if vm.failedTarget > 0 {
		earlier = history(vm.host) + fmt.Sprintf("<HISTORY><HOSTNAME>%s</HOSTNAME><HID>%d</HID></HISTORY>", o.host(vm.failedTarget).name, vm.failedTarget)
	}
	scheduler := ""
	if vm.resched {
		resched, scheduler = 1, vm.pinned
	}
	return fmt.Sprintf("<VM><ID>%d</ID><NAME>%s</NAME><STATE>%d</STATE><LCM_STATE>%d</LCM_STATE><RESCHED>%d</RESCHED><LAST_POLL>%d</LAST_POLL><STIME>%d</STIME>"+
		"<LOCK><LOCKED>%d</LOCKED></LOCK><USER_TEMPLATE><SCHED_MESSAGE>%s</SCHED_MESSAGE><ERROR>%s</ERROR></USER_TEMPLATE>"+
		"<HISTORY_RECORDS>%s%s</HISTORY_RECORDS></VM>",
		vm.id, vm.name(), vm.state, vm.lcm, resched, heard, max(0, vm.created.Unix()), vm.lock, scheduler, vm.failure, earlier, history(vm.host))
}

// add puts a VM on a host. It was started an hour ago.
func (o *fakeOned) add(host, lcm int) *onedVM {
	vm := &onedVM{id: len(o.vms) + 1, state: 3, lcm: lcm, host: host, run: time.Now().Add(-time.Hour)}
	o.vms = append(o.vms, vm)
	return vm
}

// where returns the host and state of each VM.
func (o *fakeOned) where() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.advance(time.Now())
	var all []string
	for _, vm := range o.vms {
		all = append(all, o.host(vm.host).name+" "+oned.StateName(vm.state, vm.lcm))
	}
	return strings.Join(all, ", ")
}

func (o *fakeOned) taken() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	orders := o.orders
	o.orders = nil
	return orders
}

// pipes is a listener for connections within the process, which work in virtual time.
type pipes struct {
	accepted chan net.Conn
	closed   chan struct{}
}

func (p pipes) Accept() (net.Conn, error) {
	select {
	case conn := <-p.accepted:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p pipes) Close() error { close(p.closed); return nil }
func (pipes) Addr() net.Addr { return &net.UnixAddr{} }

func (p pipes) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	select {
	case p.accepted <- theirs:
		return ours, nil
	case <-p.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// clouded is a cluster whose node n2 runs the front-end since a failover from n1, half an hour ago. The
// leader answers a request to fence a host at once.
type clouded struct {
	*requeststest.OneMember
	began time.Time
	mu    sync.Mutex
	live  map[core.NodeName]core.Liveness
	lost  string // why n2 has lost the front-end's network
}

func (c *clouded) Now() core.Time { return core.Time(100*time.Hour) + core.Time(time.Since(c.began)) }

func (c *clouded) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.At = c.Now()
	outcome, err := c.OneMember.Propose(ctx, command)
	if r, ok := command.(core.AddRequest); ok && err == nil && r.RequestKind == core.RequestHostFence {
		c.Change(func(s *core.State) { fenced(s, r.Node, c.At) })
	}
	return outcome, err
}

// setNode replaces a node. Nothing changes a State that was read before.
func setNode(s *core.State, node core.Node) {
	s.Nodes = maps.Clone(s.Nodes)
	s.Nodes[node.Name] = node
}

// fenced makes a node proven off, and answers the requests for that.
func fenced(s *core.State, name core.NodeName, now core.Time) {
	node := s.Nodes[name]
	node.State = core.NodeFenced
	setNode(s, node)
	s.Fences = append(s.Fences, core.Fence{Node: name, BootID: node.BootID, State: core.FenceConfirmed, Proofs: []core.Proof{{Kind: core.ProofBMCOff, BootID: node.BootID}}})
	s.History = append(s.History, core.Event{Kind: core.EventFence, Node: name, Proof: core.ProofBMCOff, At: now})
	s.Requests = slices.Clone(s.Requests)
	for i := range s.Requests {
		s.Requests[i].State = core.RequestDone
	}
}

func (c *clouded) facts(context.Context) op.Facts {
	c.mu.Lock()
	defer c.mu.Unlock()
	view := core.View{Settled: true, Self: "n3", Voters: []core.NodeName{"n1", "n2", "n3"}, Nodes: map[core.NodeName]core.NodeView{}}
	for name, live := range c.live {
		seen := core.NodeView{Live: live, BootID: core.BootID("boot of " + name)}
		if live == core.LiveDown {
			seen.Silent = core.DefaultGuestsAfter
		}
		view.Nodes[name] = seen
	}
	n2 := view.Nodes["n2"]
	n2.Report = &core.Report{Uplinks: map[core.ServiceName]core.Uplink{"one": {Problem: c.lost, For: time.Hour}}}
	view.Nodes["n2"] = n2
	return op.Facts{Quorum: true, Leader: "n3", View: view, Now: c.Now(), At: time.Now()}
}

// newCloud returns the server of n2, its cluster, and OpenNebula with the hosts n1, n2 and n3. It has to
// be called in a bubble of synctest.
func newCloud(t *testing.T, reconcile string) (*Server, *clouded, *fakeOned) {
	t.Helper()
	now := core.Time(100 * time.Hour)
	state := core.State{
		Level: core.Level, Now: now,
		Spec: core.Spec{
			Nodes: []core.NodeSpec{{Name: "n1", BMC: &core.BMCSpec{}}, {Name: "n2"}, {Name: "n3"}},
			Services: []core.ServiceSpec{
				{Name: "one", Reconcile: reconcile, Network: core.NetworkSpec{Bridge: "br0"}, Probes: []core.ProbeSpec{{Kind: "opennebula", User: "oneadmin", Password: "sealed:"}}}, {Name: "other"},
			},
		},
		Nodes: map[core.NodeName]core.Node{},
		Services: map[core.ServiceName]core.Service{
			"one":   {Name: "one", Epoch: 8, Grant: &core.Grant{Node: "n2", BootID: "boot of n2", Epoch: 8, Phase: core.PhaseRunning}},
			"other": {Name: "other", Epoch: 1, Grant: &core.Grant{Node: "n2", BootID: "boot of n2", Epoch: 1, Phase: core.PhaseRunning}},
		},
		History: []core.Event{{ID: 1, Kind: core.EventGrant, Service: "one", Epoch: 8, At: now.Add(-30 * time.Minute)}},
	}
	for _, name := range []core.NodeName{"n1", "n2", "n3"} {
		state.Nodes[name] = core.Node{Name: name, State: core.NodeOnline, BootID: core.BootID("boot of " + name)}
	}
	cluster := &clouded{
		OneMember: &requeststest.OneMember{Has: state}, began: time.Now(),
		live: map[core.NodeName]core.Liveness{"n1": core.LiveDown, "n2": core.LiveOnline, "n3": core.LiveOnline},
	}
	cloud := &fakeOned{t: t}
	for i, name := range []string{"n1", "n2", "n3"} {
		cloud.hosts = append(cloud.hosts, &onedHost{id: i + 1, name: name, state: oned.HostMonitored})
	}
	cloud.hosts[0].dead, cloud.hosts[0].state = true, oned.HostError
	daemon, end := context.WithCancel(t.Context())
	var running sync.WaitGroup
	tokens := 0
	s := handled(&Server{Server: &requests.Server{
		Node: "n2", Cluster: cluster, Log: slog.New(slog.DiscardHandler), Facts: cluster.facts,
		Token: func() string { cluster.mu.Lock(); defer cluster.mu.Unlock(); tokens++; return strconv.Itoa(tokens) },
		Go:    func(f func(context.Context)) { running.Go(func() { f(daemon) }) },
	}, FrontEnds: serveOned(t, cloud), ListVMs: func(context.Context) ([]libvirt.VM, error) { return nil, nil }})
	s.Call = requeststest.CallItself(s.ServeHolder)
	s.IsOff = func(context.Context, core.NodeName) (bool, error) { return true, nil }
	t.Cleanup(func() {
		end()
		running.Wait()
	})
	return s, cluster, cloud
}

// serveOned returns access to an oned that runs until the test ends.
func serveOned(t *testing.T, cloud *fakeOned) FrontEnds {
	listener := pipes{make(chan net.Conn), make(chan struct{})}
	server := &http.Server{Handler: cloud, ReadHeaderTimeout: time.Minute}
	served := make(chan struct{})
	go func() { defer close(served); _ = server.Serve(listener) }()
	t.Cleanup(func() {
		_ = server.Close()
		<-served
	})
	run := func(context.Context, core.ServiceName, oned.User, []string, io.Reader) (int, string, error) {
		return 0, "", nil
	}
	return FrontEnds{Run: run, Client: func(core.ServiceSpec, core.ProbeSpec) (*oned.Client, error) {
		return oned.New(oned.Options{Host: netip.MustParseAddr("10.0.0.1"), User: "oneadmin", Dial: listener.dial}), nil
	}}
}

// handled returns s with its methods and its work.
func handled(s *Server) *Server {
	s.Handle()
	return s
}
