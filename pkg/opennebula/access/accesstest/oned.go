package accesstest

import (
	"context"
	"encoding/xml"
	"fmt"
	"io"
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
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// HookDefinition returns the lines of a hook's template that can't be updated.
func HookDefinition(name string) string { return fmt.Sprintf("NAME = %q\nTYPE = \"state\"\n", name) }

// LCM states for which package oned has no name.
const (
	LCMBoot             = 2
	LCMMigrate          = 4
	LCMSaveSuspend      = 6
	LCMShutdownPoweroff = 18
	LCMBootFailure      = 36
	LCMMigrateFailure   = 38
)

// HookXML returns what oned makes of a template: name and type stand beside it.
func HookXML(t *testing.T, template string) string {
	t.Helper()
	outside, inside := "", ""
	for line := range strings.Lines(template) {
		key, value, ok := strings.Cut(strings.TrimSpace(line), " = ")
		if !ok || !strings.HasPrefix(value, `"`) || !strings.HasSuffix(value, `"`) {
			t.Errorf("line %q of a template", line)
		}
		element := fmt.Sprintf("<%s>%s</%[1]s>", key, strings.Trim(value, `"`))
		if key == "NAME" || key == "TYPE" {
			outside += element
		} else {
			inside += element
		}
	}
	return outside + "<TEMPLATE>" + inside + "</TEMPLATE>"
}

// LoseAllBut makes the monitoring of all other hosts fail.
func (o *Oned) LoseAllBut(name string) {
	for _, h := range o.Hosts {
		if h.Dead = h.Name != name; h.Dead {
			h.State = oned.HostError
		}
	}
}

// Oned answers like OpenNebula's, and does with hosts and VMs what the real one does.
type Oned struct {
	t          *testing.T
	Mu         sync.Mutex
	Hosts      []*Host
	VMs        []*VM
	VDCs       string   // <VDC> elements
	Networks   string   // <VNET> elements
	orders     []string // every call that changes something
	Mute       bool     // it accepts connections, and does not answer
	StoresNone bool     // of the monitoring data
	Refuse     int      // error code for each call
	Group      int      // of the user; 0 is oneadmin, and others see no hosts
	Takes      time.Duration
	Calls      int
	Interval   int      // MONITORING_INTERVAL_HOST; 0: it is not set
	CephPool   string   // of its datastore; empty: that is not on Ceph
	Hooks      []string // templates by ID; empty: deleted
	// before is called ahead of each call, without the mutex. oned refuses the call if it returns an error.
	before func(method string) error
}

// Host is a host of Oned.
type Host struct {
	ID       int
	Name     string
	State    oned.HostState
	Driver   string
	Dead     bool // its monitoring fails
	NoAgent  bool // it sends no data, and keeps its state, until it has been offline
	Heard    time.Time
	Mark     string    // of a drain
	Held     string    // mark
	Refuses  int       // so many changes of its state
	Enabled  time.Time // the next monitoring follows
	Counting []int     // VMs that are migrated away
}

// VM is a VM of Oned.
type VM struct {
	ID, State, LCM int
	Host, Before   int // IDs; 0: none
	FailedTarget   int // the host to which a migration has failed; 0: none
	Local          bool
	Uncounted      bool // its host does not list it
	Created        time.Time
	Polled         time.Time // its newest data; zero: that of its host
	Resched        bool
	Pinned         string // why the scheduler finds no host for it
	FailsLive      bool   // its live migration is accepted, and then fails
	Failure        string // its last error, which stays
	Lock           oned.Lock
	run            time.Time
	Ended          time.Time // monitoring did not find it any more
	Then           func()    // what happens next
	At             time.Time
}

func (v *VM) name() string { return fmt.Sprintf("vm%d", v.ID) }

const (
	rpcRetry  = "2"
	stepTakes = 3 * time.Second
)

// Host returns the host with an ID.
func (o *Oned) Host(id int) *Host { return o.Hosts[id-1] }

// advance does what is due.
func (o *Oned) advance(now time.Time) {
	for _, h := range o.Hosts {
		if !h.Dead && !h.NoAgent {
			h.Heard = now.Truncate(30 * time.Second)
		} else if h.Heard.IsZero() {
			h.Heard = now.Add(-time.Hour)
		}
		if h.Dead && h.State != oned.HostError && now.Sub(h.Enabled) > 10*time.Second {
			if h.State != oned.HostDisabled {
				h.State = oned.HostError
			}
			for _, vm := range o.VMs {
				if vm.Host == h.ID && vm.State == 3 && vm.LCM == 3 {
					vm.LCM = 16
				}
			}
		}
	}
	for _, vm := range o.VMs {
		for vm.Then != nil && !now.Before(vm.At) {
			then := vm.Then
			vm.Then = nil
			then()
		}
		if vm.Resched && vm.Pinned == "" && vm.Then == nil {
			o.migrate(vm, now)
		}
	}
}

// migrate moves a VM to another host that is enabled.
func (o *Oned) migrate(vm *VM, now time.Time) {
	at := slices.IndexFunc(o.Hosts, func(h *Host) bool { return h.State == oned.HostMonitored && !h.Dead && h.ID != vm.Host })
	if at < 0 {
		return
	}
	from, lost := o.Host(vm.Host), vm.LCM == 16
	vm.Resched, vm.Before, vm.Host, vm.run = false, vm.Host, o.Hosts[at].ID, now
	from.Counting = append(from.Counting, vm.ID)
	vm.LCM = 7 // SAVE_MIGRATE
	if lost {
		vm.LCM = 60
	}
	vm.next(now, func() {
		from.Counting = slices.DeleteFunc(from.Counting, func(id int) bool { return id == vm.ID })
		vm.LCM = 8 // PROLOG_MIGRATE
		vm.next(now.Add(stepTakes), func() { vm.LCM, vm.run = 3, now })
	})
}

// migrateLive moves a running VM to a host that the caller has chosen.
func (o *Oned) migrateLive(vm *VM, to *Host, isLive bool) (payload, refusal string) {
	switch {
	case vm.Lock != oned.Unlocked:
		return "", "VM is locked"
	case !isLive || vm.LCM != oned.LCMRunning:
		return "", "unexpected migration in state " + oned.StateName(vm.State, vm.LCM)
	case vm.Pinned != "":
		return "", vm.Pinned
	}
	from, now := o.Host(vm.Host), time.Now()
	vm.Before, vm.Host = vm.Host, to.ID
	vm.Resched = false
	vm.LCM = LCMMigrate
	from.Counting = append(from.Counting, vm.ID)
	vm.next(now, func() {
		from.Counting = slices.DeleteFunc(from.Counting, func(id int) bool { return id == vm.ID })
		vm.LCM, vm.run = oned.LCMRunning, now
		if vm.FailsLive {
			vm.Before, vm.Host = 0, from.ID
			vm.Failure = "Unsafe migration"
		}
	})
	return "1", ""
}

func (v *VM) next(now time.Time, then func()) { v.At, v.Then = now.Add(stepTakes), then }

func (o *Oned) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var call struct {
		Method string `xml:"methodName"`
		Params []struct {
			String string `xml:"string"`
			Int    string `xml:"i4"`
			Bool   string `xml:"boolean"`
		} `xml:"params>param>value"`
	}
	if err := xml.NewDecoder(r.Body).Decode(&call); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	var arguments []string
	for _, p := range call.Params[1:] {
		arguments = append(arguments, p.String+p.Int+p.Bool)
	}
	o.Mu.Lock()
	if o.Mute {
		o.Mu.Unlock()
		<-r.Context().Done()
		return
	}
	o.Calls++
	takes, before := o.Takes, o.before
	o.Mu.Unlock()
	var failure error
	if before != nil {
		failure = before(call.Method)
	}
	time.Sleep(takes) // without the mutex, because calls arrive at the same time
	o.Mu.Lock()
	defer o.Mu.Unlock()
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
	if o.Refuse != 0 {
		ok, code, payload = 0, o.Refuse, "no"
	}
	if ok == 1 && call.Method == "one.hook.allocate" {
		kind = "i4"
	}
	var text strings.Builder
	_ = xml.EscapeText(&text, []byte(payload))
	_, _ = fmt.Fprintf(w, `<?xml version="1.0"?><methodResponse><params><param><value><array><data><value><boolean>%d</boolean></value>`+
		`<value><%s>%s</%[2]s></value><value><i4>%[4]d</i4></value></data></array></value></param></params></methodResponse>`, ok, kind, text.String(), code)
}

func (o *Oned) answer(method string, arguments []string) (payload, refusal string) {
	number := func(i int) int { n, _ := strconv.Atoi(arguments[i]); return n }
	switch method {
	case "one.user.info":
		return fmt.Sprintf("<USER><GROUPS><ID>%d</ID></GROUPS></USER>", o.Group), ""
	case "one.hostpool.info":
		for _, h := range o.Hosts {
			if o.Group != 0 {
				break
			}
			ids := ""
			for _, vm := range o.VMs {
				if (vm.Host == h.ID && !vm.Uncounted) || slices.Contains(h.Counting, vm.ID) {
					ids += fmt.Sprintf("<ID>%d</ID>", vm.ID)
				}
			}
			payload += fmt.Sprintf("<HOST><ID>%d</ID><NAME>%s</NAME><STATE>%d</STATE><VM_MAD>%s</VM_MAD><VMS>%s</VMS><TEMPLATE><KEEPONE_DRAINED>%s</KEEPONE_DRAINED><KEEPONE_HELD>%s</KEEPONE_HELD></TEMPLATE></HOST>",
				h.ID, h.Name, h.State, h.Driver, ids, h.Mark, h.Held)
		}
		return "<HOST_POOL>" + payload + "</HOST_POOL>", ""
	case "one.hostpool.monitoring":
		for _, h := range o.Hosts {
			if o.StoresNone {
				break
			}
			payload += fmt.Sprintf("<MONITORING><TIMESTAMP>%d</TIMESTAMP><ID>%d</ID></MONITORING>", h.Heard.Truncate(2*time.Minute).Unix(), h.ID)
		}
		return "<MONITORING_DATA>" + payload + "</MONITORING_DATA>", ""
	case "one.vmpool.info", "one.vmpool.infoextended":
		for _, vm := range o.VMs {
			payload += o.vm(vm)
		}
		return "<VM_POOL>" + payload + "</VM_POOL>", ""
	case "one.clusterpool.info":
		return "<CLUSTER_POOL></CLUSTER_POOL>", ""
	case "one.vmgrouppool.info":
		return "<VM_GROUP_POOL></VM_GROUP_POOL>", ""
	case "one.backupjobpool.info":
		return "<BACKUPJOB_POOL></BACKUPJOB_POOL>", ""
	case "one.documentpool.info":
		return "<DOCUMENT_POOL></DOCUMENT_POOL>", ""
	case "one.cluster.info":
		return "<CLUSTER></CLUSTER>", ""
	case "one.vdcpool.info":
		return "<VDC_POOL>" + o.VDCs + "</VDC_POOL>", ""
	case "one.system.version":
		return "7.4.0", ""
	case "one.vnpool.info":
		return "<VNET_POOL>" + o.Networks + "</VNET_POOL>", ""
	case "one.datastorepool.info":
		if o.CephPool != "" {
			payload = "<DATASTORE><ID>101</ID><TM_MAD>ceph</TM_MAD><TEMPLATE><POOL_NAME>" + o.CephPool + "</POOL_NAME></TEMPLATE></DATASTORE>"
		}
		return "<DATASTORE_POOL><DATASTORE><ID>100</ID><TEMPLATE><SHARED>YES</SHARED></TEMPLATE></DATASTORE>" + payload + "</DATASTORE_POOL>", ""
	case "one.system.config":
		if o.Interval > 0 {
			payload = fmt.Sprintf("<MONITORING_INTERVAL_HOST>%d</MONITORING_INTERVAL_HOST>", o.Interval)
		}
		return "<OPENNEBULA_CONFIGURATION>" + payload + "</OPENNEBULA_CONFIGURATION>", ""
	case "one.hookpool.info":
		for id, template := range o.Hooks {
			if template != "" {
				payload += fmt.Sprintf("<HOOK><ID>%d</ID>%s</HOOK>", id, HookXML(o.t, template))
			}
		}
		return "<HOOK_POOL>" + payload + "</HOOK_POOL>", ""
	case "one.vm.info":
		return o.vm(o.VMs[number(0)-1]), ""
	}
	o.orders = append(o.orders, strings.Join(append([]string{strings.TrimPrefix(method, "one.")}, arguments...), " "))
	switch method {
	case "one.host.update":
		name, value, _ := strings.Cut(arguments[1], "=")
		*map[string]*string{"KEEPONE_DRAINED": &o.Host(number(0)).Mark, "KEEPONE_HELD": &o.Host(number(0)).Held}[name] = strings.Trim(value, `"`)
	case "one.host.status":
		h := o.Host(number(0))
		if h.Refuses > 0 {
			h.Refuses--
			return "", "the database is locked"
		}
		h.State = map[string]oned.HostState{"0": oned.HostInit, "1": oned.HostDisabled, "2": oned.HostOffline}[arguments[1]]
		h.NoAgent = h.NoAgent && h.State != oned.HostOffline
		if h.Enabled = time.Now(); h.State == oned.HostInit && !h.Dead {
			h.State = oned.HostMonitored
		}
	case "one.hook.allocate":
		o.Hooks = append(o.Hooks, arguments[0])
		return strconv.Itoa(len(o.Hooks) - 1), ""
	case "one.hook.update":
		o.Hooks[number(0)] = o.definitionOfHook(number(0)) + arguments[1]
	case "one.hook.delete":
		o.Hooks[number(0)] = ""
	case "one.vm.action":
		return o.act(o.VMs[number(1)-1], arguments[0])
	case "one.vm.migrate":
		return o.migrateLive(o.VMs[number(0)-1], o.Host(number(1)), arguments[2] == "1")
	case "one.vm.recover":
		o.recover(o.VMs[number(0)-1], arguments[1])
	default:
		return "", "unexpected call " + method
	}
	return "1", ""
}

func (o *Oned) act(vm *VM, action string) (payload, refusal string) {
	switch {
	case vm.Lock != oned.Unlocked && (action == "resched" || vm.Lock != oned.LockAdmin):
		return "", "VM is locked"
	case action == "resched" && (vm.State == 8 || vm.State == 3 && (vm.LCM == 3 || vm.LCM == 16)):
		vm.Resched = true
	case action == "hold" && vm.State == oned.StatePending:
		vm.State = oned.StateHold
	case action == "poweroff" && vm.State == oned.StateActive && vm.LCM == oned.LCMRunning:
		vm.LCM = LCMShutdownPoweroff
	case action == "unresched":
		vm.Resched = false
	case action == "resume" && vm.State == 8:
		vm.State, vm.LCM, vm.run = 3, 3, time.Now()
	default:
		return "", "This action is not available for state " + oned.StateName(vm.State, vm.LCM)
	}
	return "1", ""
}

// recover ends in a state in which nothing more is stuck.
func (o *Oned) recover(vm *VM, how string) {
	dead := o.Host(vm.Host).Dead
	switch {
	case how == rpcRetry && !dead:
		vm.next(time.Now(), func() { vm.LCM, vm.run = 3, time.Now() })
	case how != rpcRetry:
		vm.LCM = 3
	}
}

func (o *Oned) vm(vm *VM) string {
	resched, heard, action := 0, int64(0), 0
	if vm.Host > 0 {
		heard = o.Host(vm.Host).Heard.Unix()
	}
	if !vm.Polled.IsZero() {
		heard = vm.Polled.Unix()
	}
	if !vm.Ended.IsZero() {
		action = int(oned.ActionMonitor)
	}
	history := func(host int) string {
		if host == 0 {
			return ""
		}
		datastore := 100
		if vm.Local {
			datastore = 0
		}
		return fmt.Sprintf("<HISTORY><HOSTNAME>%s</HOSTNAME><HID>%d</HID><DS_ID>%d</DS_ID><STIME>%[4]d</STIME><PSTIME>%[4]d</PSTIME><RSTIME>%[4]d</RSTIME><RETIME>%d</RETIME><ACTION>%d</ACTION></HISTORY>",
			o.Host(host).Name, host, datastore, vm.run.Unix(), max(0, vm.Ended.Unix()), action)
	}
	earlier := history(vm.Before)
	if vm.FailedTarget > 0 {
		earlier = history(vm.Host) + fmt.Sprintf("<HISTORY><HOSTNAME>%s</HOSTNAME><HID>%d</HID></HISTORY>", o.Host(vm.FailedTarget).Name, vm.FailedTarget)
	}
	scheduler := ""
	if vm.Resched {
		resched, scheduler = 1, vm.Pinned
	}
	return fmt.Sprintf("<VM><ID>%d</ID><NAME>%s</NAME><STATE>%d</STATE><LCM_STATE>%d</LCM_STATE><RESCHED>%d</RESCHED><LAST_POLL>%d</LAST_POLL><STIME>%d</STIME>"+
		"<LOCK><LOCKED>%d</LOCKED></LOCK><USER_TEMPLATE><SCHED_MESSAGE>%s</SCHED_MESSAGE><ERROR>%s</ERROR></USER_TEMPLATE>"+
		"<HISTORY_RECORDS>%s%s</HISTORY_RECORDS></VM>",
		vm.ID, vm.name(), vm.State, vm.LCM, resched, heard, max(0, vm.Created.Unix()), vm.Lock, scheduler, vm.Failure, earlier, history(vm.Host))
}

// Add puts a VM on a host. It was started an hour ago.
func (o *Oned) Add(host, lcm int) *VM {
	vm := &VM{ID: len(o.VMs) + 1, State: 3, LCM: lcm, Host: host, run: time.Now().Add(-time.Hour)}
	o.VMs = append(o.VMs, vm)
	return vm
}

// Where returns the host and state of each VM.
func (o *Oned) Where() string {
	o.Mu.Lock()
	defer o.Mu.Unlock()
	o.advance(time.Now())
	var all []string
	for _, vm := range o.VMs {
		all = append(all, o.Host(vm.Host).Name+" "+oned.StateName(vm.State, vm.LCM))
	}
	return strings.Join(all, ", ")
}

// Taken returns the calls that have changed something since the last call of Taken.
func (o *Oned) Taken() []string {
	o.Mu.Lock()
	defer o.Mu.Unlock()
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

// ServeOned returns access to an oned that runs until the test ends.
func ServeOned(t *testing.T, cloud *Oned) access.FrontEnds {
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
	return access.FrontEnds{Run: run, Client: func(core.ServiceSpec, core.ProbeSpec) (*oned.Client, error) {
		return oned.New(oned.Options{Host: netip.MustParseAddr("10.0.0.1"), User: "oneadmin", Dial: listener.dial}), nil
	}}
}

// Change changes OpenNebula while calls may arrive.
func (o *Oned) Change(f func()) {
	o.Mu.Lock()
	defer o.Mu.Unlock()
	f()
}

// Orders about the host n3, as Oned.Taken returns them.
const (
	SetOffline = "host.status 3 2"
	SetEnabled = "host.status 3 0"
	RemoveMark = `host.update 3 KEEPONE_DRAINED="" 1`
)

// definitionOfHook returns the name and the type of a hook, which an update keeps.
func (o *Oned) definitionOfHook(id int) string {
	var kept strings.Builder
	for line := range strings.Lines(o.Hooks[id]) {
		if strings.HasPrefix(line, "NAME = ") || strings.HasPrefix(line, "TYPE = ") {
			kept.WriteString(line)
		}
	}
	return kept.String()
}
