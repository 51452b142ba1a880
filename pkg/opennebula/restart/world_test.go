package restart

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/logins"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// world is what a Restarter on n2 works with: keepone's cluster, OpenNebula, and the nodes n1, n2 and n3, which are
// the hosts 0, 1 and 2. It is meant for single rules. The simulator has the timing of whole clusters.
type world struct {
	plan         oned.Plan
	planReadings int
	loginFaults  []logins.Fault
	rules        map[int]oned.Rules
	tenants      map[int]oned.Tenant
	replicas     map[int][]int

	t        *testing.T
	epoch    time.Time // cluster time 0
	stop     func()    // of the running Restarter
	fencer   StorageFencer
	preparer *Preparer

	mu      sync.Mutex
	state   core.State
	changed chan struct{}
	hosts   []*worldHost
	vms     []*worldVM
	sent    []string          // everything that was changed in OpenNebula or Ceph
	refuses map[string]string // the text with which OpenNebula refuses a command, by its first word
	// broken has the methods and the commands that fail with errBroken, by name and by first word.
	broken    map[string]bool
	fenceLag  time.Duration
	fenceErr  error // the result of a request that was sent
	cutLag    time.Duration
	n3HearsN1 bool
	prepared  []core.NodeName // for a fence
	passes    int
	fullLists int // of all VMs
	// afterUnlock is called once, with the mutex held.
	afterUnlock func()
}

type worldHost struct {
	oned.Offer
	drained      bool
	live         core.Liveness
	libvirtDown  bool
	libvirtLag   time.Duration
	sshDown      bool
	agentFails   bool
	processes    int // of the front-end for this host
	loginChecks  int
	heard        time.Time   // its last heartbeat; zero: a minute ago
	power        string      // what its BMC reports while it is silent
	guardBoot    core.BootID // empty unless it is a standalone host
	queries      int         // of its hypervisor, by keeponed
	logins       int         // the same, over SSH
	crashes      []libvirt.Crash
	crashPolls   int
	refusesFiles bool
	exiting      []int    // processes of qemu without a name
	unsentTo     []uint16 // ports
}

// The times that the tests expect of package decide.
const (
	connectTime     = 150 * time.Second
	untimedBoot     = 30 * time.Second
	quietTime       = 4 * time.Second
	lateStart       = 10 * time.Second
	startTimeout    = 5 * time.Minute
	stayAfterOutage = 5 * time.Minute
	maxRetryPause   = 10 * time.Minute
	transferLag     = 30 * time.Second
)

var errBroken = errors.New("broken")

type worldVM struct {
	oned.Details
	name      string
	runsOn    []int
	pausedOn  []int // of runsOn, the targets of an unfinished migration
	deploysOn []int // hosts on which a script is still about to start it
	bootFails bool
	failsOn   []int // hosts on which its start fails
	hasNoLock bool  // when the Preparer looks
	unlisted  bool  // missing in its host's list, as in a damaged database
	reads     int   // of its details
	copied    vmstate.HostFiles
	// forgottenOn are the hosts with a qemu of it that libvirt does not list.
	forgottenOn []int
}

// inWorld runs a test in virtual time, an hour after the front-end's start.
func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, epoch: time.Now().Add(-2 * time.Hour), changed: make(chan struct{}), refuses: map[string]string{}, stop: func() {}}
		w.broken = map[string]bool{}
		grant := &core.Grant{Node: "n2", Phase: core.PhaseRunning, Epoch: 1}
		grant.Times.Granted = core.Time(time.Hour)
		w.state = core.State{
			Level: core.Level, NextID: 1, Nodes: map[core.NodeName]core.Node{}, Machines: map[core.NodeName]core.Machine{},
			Spec:     core.Spec{Services: []core.ServiceSpec{{Name: "one", Guests: core.GuestsSpec{After: guestsAfter}}}},
			Services: map[core.ServiceName]core.Service{"one": {Name: "one", Grant: grant}},
			Tables:   map[core.TableName]map[string]core.Row{opennebula.Setups.Name: {"one": {Version: 1}}},
		}
		for id, name := range []core.NodeName{"n1", "n2", "n3"} {
			w.state.Spec.Nodes = append(w.state.Spec.Nodes, core.NodeSpec{Name: name, BMC: &core.BMCSpec{}})
			w.state.Nodes[name] = core.Node{Name: name, State: core.NodeOnline, BootID: core.BootID(name)}
			offer := oned.Offer{Host: oned.Host{ID: id, Name: string(name), State: oned.HostMonitored}, Free: oned.Size{Memory: 100}}
			w.hosts = append(w.hosts, &worldHost{Offer: offer, live: core.LiveOnline})
		}
		defer func() { w.stop() }()
		test(w)
	})
}

// start starts a new Restarter, as the next holder of the front-end does.
func (w *world) start() {
	w.stop()
	ctx, cancel := context.WithCancel(w.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.restarter().Run(ctx)
	}()
	w.stop = func() {
		cancel()
		<-done
	}
}

func (w *world) restarter() *Restarter {
	return New(Parts{Node: "n2", Service: "one", Cluster: w, Cloud: w, Machines: w, Locks: w, StorageFencer: w.fencer, Preparer: w.preparer, Files: w, Log: slog.New(slog.DiscardHandler)})
}

// idleRestarter returns a Restarter that makes only the passes that the test calls. It reads no BMC.
func (w *world) idleRestarter() *Restarter {
	r := w.restarter()
	r.grant = *w.state.Services["one"].Grant
	r.started = time.Now().Add(-time.Hour)
	ctx, cancel := context.WithCancel(w.t.Context())
	r.running = ctx
	w.t.Cleanup(func() {
		cancel()
		r.querying.Wait()
		r.fencer.fencing.Wait()
	})
	return r
}

// failure returns errBroken if the method is broken. The caller holds the mutex.
func (w *world) failure(method string) error {
	if w.broken[method] {
		return errBroken
	}
	return nil
}

// addHost adds a standalone host with a guard, and returns its ID.
func (w *world) addHost(name string) int {
	id := len(w.hosts)
	offer := oned.Offer{Host: oned.Host{ID: id, Name: name, State: oned.HostMonitored}, Free: oned.Size{Memory: 100}}
	w.hosts = append(w.hosts, &worldHost{Offer: offer, live: core.LiveOnline, guardBoot: "first"})
	w.state.Spec.Hosts = append(w.state.Spec.Hosts, core.HostSpec{Name: core.NodeName(name), BMC: &core.BMCSpec{}})
	if w.state.Tables[opennebula.Guards.Name] == nil {
		w.state.Tables[opennebula.Guards.Name] = map[string]core.Row{}
	}
	w.state.Tables[opennebula.Guards.Name][name] = core.Row{Value: `{"Boot":"first"}`, Version: 1}
	return id
}

// silence stops the heartbeats of a node or standalone host. Its BMC reports power: "on", "off" or a failure.
func (w *world) silence(host int, power string) {
	h := w.hosts[host]
	h.live = core.LiveDown
	h.heard = time.Now()
	h.power = power
	if node, isNode := w.state.Nodes[core.NodeName(h.Name)]; isNode {
		node.State = core.NodeDown
		w.state.Nodes[node.Name] = node
	}
}

// hearAgain ends the silence of a node or standalone host without a boot.
func (w *world) hearAgain(host int) {
	h := w.hosts[host]
	h.live = core.LiveOnline
	if node, isNode := w.state.Nodes[core.NodeName(h.Name)]; isNode {
		node.State = core.NodeOnline
		w.state.Nodes[node.Name] = node
	}
}

func (h *worldHost) silent() time.Duration {
	if h.heard.IsZero() {
		return time.Minute
	}
	return time.Since(h.heard)
}

// change changes the world, and then lets some time pass. The maps of State may be written.
func (w *world) change(then time.Duration, do func()) {
	w.mu.Lock()
	w.state.Nodes = maps.Clone(w.state.Nodes)
	w.state.Machines = maps.Clone(w.state.Machines)
	w.state.Services = maps.Clone(w.state.Services)
	do()
	w.announce()
	w.mu.Unlock()
	time.Sleep(then)
	synctest.Wait()
}

func (w *world) pass(d time.Duration) { w.change(d, func() {}) }

func (w *world) announce() {
	close(w.changed)
	w.changed = make(chan struct{})
}

// addVM adds a VM that got its state on a host half an hour ago.
func (w *world) addVM(state string, host int) *worldVM {
	vm := &worldVM{name: fmt.Sprint("vm", len(w.vms))}
	vm.Needs = oned.Needs{Size: oned.Size{Memory: 1}, Images: []string{vm.name}}
	since := time.Now().Add(-30 * time.Minute)
	vm.Placements = []oned.Placement{{Host: w.hosts[host].Name, HostID: host, Start: since, Prolog: since, Run: since}}
	if state != "POWEROFF" {
		vm.runsOn = []int{host}
	}
	vm.set(state)
	w.vms = append(w.vms, vm)
	if state != "DONE" { // keepone keeps no inspection of a deleted VM
		w.editWrites(func(writes *opennebula.Writes) { writes.OnlyCeph = append(writes.OnlyCeph, len(w.vms)-1) })
	}
	return vm
}

// editWrites changes what the inspections have stored. The caller holds the mutex if a Restarter runs.
func (w *world) editWrites(edit func(*opennebula.Writes)) {
	writes := opennebula.WritesOf(&w.state, "one")
	edit(&writes)
	command, _ := opennebula.VMWrites.Put(&w.state, "one", writes)
	w.state.Tables = maps.Clone(w.state.Tables)
	w.state.Tables[command.Table] = map[string]core.Row{"one": {Version: 1, Value: command.Value}}
}

func (vm *worldVM) set(state string) { vm.State, vm.LCM = stateNumbers(state) }

// stateNumbers returns STATE and LCM_STATE for a name.
func stateNumbers(name string) (state, lcm int) {
	for number := range 100 {
		if oned.StateName(oned.StateActive, number) == name {
			return oned.StateActive, number
		}
		if oned.StateName(number, 0) == name {
			return number, 0
		}
	}
	panic("there is no state " + name)
}

func (vm *worldVM) state() string { return oned.StateName(vm.State, vm.LCM) }

func (w *world) place(vm *worldVM, p oned.Placement) {
	p.Host, p.Start = w.hosts[p.HostID].Name, time.Now()
	vm.Placements = append(slices.Clone(vm.Placements), p)
}

// endVMs ends the processes on a host.
func (w *world) endVMs(host int) {
	for _, vm := range w.vms {
		vm.runsOn = slices.DeleteFunc(vm.runsOn, func(h int) bool { return h == host })
	}
}

// cutPower switches a node off, and proves that.
func (w *world) cutPower(host int) {
	name := core.NodeName(w.hosts[host].Name)
	node, machine := w.state.Nodes[name], w.state.Machines[name]
	node.State = core.NodeFenced
	machine.Heard = w.Now().Add(-time.Second)
	machine.Proof = core.Proof{Kind: core.ProofBMCOff, BootID: node.BootID, At: w.Now()}
	w.state.Nodes[name], w.state.Machines[name] = node, machine
	fence := core.Fence{Node: name, BootID: node.BootID, State: core.FenceConfirmed, Proofs: []core.Proof{machine.Proof}}
	w.state.Fences = append(slices.Clone(w.state.Fences), fence)
	w.hosts[host].live = core.LiveDown
	w.endVMs(host)
}

// boot lets a node come back with a new boot.
func (w *world) boot(host int) {
	name := core.NodeName(w.hosts[host].Name)
	node, machine := w.state.Nodes[name], w.state.Machines[name]
	node.State, node.BootID = core.NodeOnline, node.BootID+"+"
	machine.Booted = w.Now()
	w.state.Nodes[name], w.state.Machines[name] = node, machine
	w.hosts[host].live = core.LiveOnline
	w.endVMs(host)
}

// wantSent checks what was sent since the last check.
func (w *world) wantSent(want string) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := strings.Join(w.sent, "; "); got != want {
		w.t.Errorf("sent: %s\nwant: %s", got, want)
	}
	w.sent = nil
}

// wantSentAfterCordon is wantSent for what follows once the silent hosts are disabled.
func (w *world) wantSentAfterCordon(want string) {
	w.t.Helper()
	w.mu.Lock()
	disabled := 0
	for disabled < len(w.sent) && strings.HasPrefix(w.sent[disabled], "disable ") {
		disabled++
	}
	w.sent = w.sent[disabled:]
	w.mu.Unlock()
	w.wantSent(want)
}

func (w *world) forgetSent() { w.change(0, func() { w.sent = nil }) }

// row returns the stored loss of n1.
func (w *world) row() opennebula.Loss { return w.rowOf("n1") }

func (w *world) rowOf(machine core.NodeName) opennebula.Loss {
	state, _ := w.Watch()
	row, _ := opennebula.Losses.Get(&state, opennebula.LossKey("one", machine))
	return row.Value
}

// wantReason checks the text about the loss of n1, in which * stands for anything.
func (w *world) wantReason(want string) {
	w.t.Helper()
	got := w.row().Reason("n1")
	rest := "^" + got + "$"
	for part := range strings.SplitSeq("^"+want+"$", "*") {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			w.t.Errorf("the loss says: %s\nwant: %s", got, want)
			return
		}
	}
}

// events returns the reasons of the events so far.
func (w *world) events() (reasons []string) {
	state, _ := w.Watch()
	for _, e := range state.History {
		reasons = append(reasons, e.Reason)
	}
	return reasons
}

// The cluster.

func (w *world) Now() core.Time { return core.Time(time.Since(w.epoch)) }

func (w *world) Watch() (core.State, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state, w.changed
}

func (w *world) Propose(ctx context.Context, c core.Command) (core.Outcome, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	next, err := core.Apply(w.state, core.Entry{At: w.Now(), Wall: time.Now(), By: "n2", Command: c})
	if err = errors.Join(err, ctx.Err(), w.failure("Propose")); err != nil {
		return core.Refused, err
	}
	w.state = next
	w.announce()
	return core.Done, nil
}

func (w *world) OwnView(s core.State) core.View {
	w.mu.Lock()
	defer w.mu.Unlock()
	view := core.View{Settled: true, Voters: []core.NodeName{"n1", "n2", "n3"}, Nodes: map[core.NodeName]core.NodeView{}}
	for id, name := range view.Voters {
		h := w.hosts[id]
		seen := core.NodeView{Live: h.live, BootID: s.Nodes[name].BootID, Silent: h.silent(), SignsOfLife: core.SignsOfLife{Power: h.power}}
		if h.live == core.LiveOnline {
			seen.Report = &core.Report{BootID: seen.BootID}
		}
		view.Nodes[name] = seen
	}
	if w.n3HearsN1 {
		seen := view.Nodes["n3"]
		seen.Report = &core.Report{BootID: seen.BootID, HeartbeatsFrom: []core.NodeName{"n1"}}
		view.Nodes["n3"] = seen
	}
	view.Hosts = map[core.NodeName]core.HostView{}
	for _, h := range w.hosts {
		if h.guardBoot != "" {
			hasCrash := slices.ContainsFunc(h.crashes, func(c libvirt.Crash) bool { return c.Since == libvirt.StillDown })
			view.Hosts[core.NodeName(h.Name)] = core.HostView{Live: h.live, BootID: h.guardBoot, Silent: h.silent(), HasCrash: hasCrash}
		}
	}
	return view
}

func (w *world) LeaderView(context.Context) (core.View, error) {
	state, _ := w.Watch()
	view := w.OwnView(state)
	w.mu.Lock()
	defer w.mu.Unlock()
	return view, w.failure("LeaderView")
}

// The machines.

func (w *world) hostNamed(name string) *worldHost {
	return w.hosts[slices.IndexFunc(w.hosts, func(h *worldHost) bool { return h.Name == name })]
}

func (w *world) Domains(ctx context.Context, node core.NodeName, name string) (libvirt.Domains, error) {
	w.mu.Lock()
	if node == "" {
		w.hostNamed(name).logins++
	} else {
		w.hostNamed(name).queries++
	}
	h := *w.hostNamed(name)
	domains := libvirt.Domains{}
	for id, vm := range w.vms {
		if slices.Contains(vm.runsOn, h.ID) {
			domains[id] = slices.Contains(vm.pausedOn, h.ID)
		}
	}
	w.mu.Unlock()
	if h.libvirtDown || h.live != core.LiveOnline || (node == "" && h.sshDown) {
		return nil, errors.New("connection refused")
	}
	select {
	case <-time.After(time.Millisecond + h.libvirtLag):
		return domains, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (w *world) Writers(_ context.Context, name string) (libvirt.Writers, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.hostNamed(name)
	writers := libvirt.Writers{Exiting: h.exiting, UnsentTo: h.unsentTo}
	for id, vm := range w.vms {
		if slices.Contains(vm.deploysOn, h.ID) {
			writers.Deployments = append(writers.Deployments, 1000+id)
		}
		if slices.Contains(vm.runsOn, h.ID) {
			writers.Copies = append(writers.Copies, libvirt.Copy{VM: id})
		}
		if slices.Contains(vm.forgottenOn, h.ID) {
			writers.Copies = append(writers.Copies, libvirt.Copy{VM: id, PID: 4711, IsForgotten: true})
		}
	}
	if h.libvirtDown || h.sshDown {
		return libvirt.Writers{}, errors.New("connection refused")
	}
	return writers, nil
}

func (w *world) Kill(_ context.Context, name string, listed libvirt.Writers) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range listed.Copies {
		vm := w.vms[c.VM]
		w.sent = append(w.sent, fmt.Sprintf("kill %s on %s", vm.name, name))
		vm.runsOn = slices.DeleteFunc(vm.runsOn, func(host int) bool { return host == w.hostNamed(name).ID })
	}
	return nil
}

func (w *world) StopIncoming(_ context.Context, name string, id int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	vm, target := w.vms[id], w.hostNamed(name).ID
	w.sent = append(w.sent, fmt.Sprintf("stop incoming %s on %s", vm.name, name))
	if slices.Contains(vm.pausedOn, target) {
		vm.runsOn = slices.DeleteFunc(vm.runsOn, func(host int) bool { return host == target })
		vm.pausedOn = nil
	}
	return nil
}

func (w *world) IsOff(_ context.Context, name core.NodeName) (bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if node, isNode := w.state.Nodes[name]; isNode {
		return node.State == core.NodeFenced, nil
	}
	power := w.hostNamed(string(name)).power
	if power != "on" && power != "off" {
		return false, errors.New(power)
	}
	return power == "off", nil
}

// Fence only records the request. A test that wants the proof calls cutPower.
func (w *world) Fence(ctx context.Context, host string) error {
	err := w.send(ctx, nil, "fence "+host, func() {})
	select {
	case <-time.After(w.fenceLag):
		return cmp.Or(err, w.fenceErr)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *world) PrepareFence(_ context.Context, machine core.NodeName) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.prepared = append(w.prepared, machine)
}

func (w *world) EndLogins(_ context.Context, name string) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hostNamed(name).loginChecks++
	return w.hostNamed(name).processes, w.failure("EndLogins")
}

func (w *world) Owners(_ context.Context, images []string) (map[string][]string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	owners := map[string][]string{}
	for _, image := range images {
		owners[image] = []string{"client of " + image}
	}
	return owners, w.failure("Owners")
}

func (w *world) Blocklist(ctx context.Context, addresses []string) error {
	return w.send(ctx, nil, "block "+strings.Join(addresses, ", "), func() {})
}

// OpenNebula.

// send records a command and carries it out, unless OpenNebula refuses it. vm is nil if no lock can do that.
func (w *world) send(ctx context.Context, vm *worldVM, command string, do func()) error {
	if vm != nil {
		time.Sleep(time.Duration(slices.Index(w.vms, vm))) // commands that are sent at the same time arrive in the order of their VMs
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	verb := strings.Fields(command)[0]
	if err := w.failure(verb); err != nil {
		w.sent = append(w.sent, "failed: "+command)
		return err
	}
	text := w.refuses[verb]
	if vm != nil && vm.Lock != oned.Unlocked {
		text = "VM is locked"
	}
	if text != "" {
		w.sent = append(w.sent, "refused: "+command)
		return &xmlrpc.Refusal{Text: text}
	}
	w.sent = append(w.sent, command)
	do()
	return nil
}

func (w *world) Offers(context.Context) (all []oned.Offer, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.passes++
	for _, h := range w.hosts {
		offer := h.Offer
		offer.VMs = w.listedOn(h.ID)
		all = append(all, offer)
		if h.State == oned.HostInit && !h.agentFails {
			h.State = oned.HostMonitored
		}
	}
	return all, w.failure("Offers")
}

// listedOn returns the VMs that OpenNebula counts on a host. The caller holds the mutex.
func (w *world) listedOn(host int) (ids []int) {
	for id, vm := range w.vms {
		isLeaving := vmstate.Of(vm.Details).Phase == vmstate.Migrating && vmstate.Previous(vm.Details).HostID == host
		if vm.State != oned.StateDone && !vm.unlisted && (vm.Last().HostID == host || isLeaving) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (w *world) VMs(context.Context) ([]oned.VM, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fullLists++
	return w.list(func(int) bool { return true }), nil
}

func (w *world) VMSet(_ context.Context, ids []int) ([]oned.VM, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.list(func(id int) bool { return slices.Contains(ids, id) }), w.failure("VMSet")
}

func (w *world) list(wanted func(id int) bool) (all []oned.VM) {
	for id, vm := range w.vms {
		if last := vm.Last(); vm.State != oned.StateDone && wanted(id) {
			all = append(all, oned.VM{ID: id, Name: vm.name, State: vm.State, LCM: vm.LCM, Host: last.Host, HostID: last.HostID, Action: last.Action})
		}
	}
	return all
}

func (w *world) Details(_ context.Context, vm int) (oned.Details, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.vms[vm].reads++
	return w.vms[vm].Details, w.failure("Details")
}

func (w *world) SharedDatastores(context.Context) (map[int]bool, error) {
	return map[int]bool{0: true}, nil
}

func (w *world) GroupRules(context.Context) (map[int]oned.Rules, error) { return w.rules, nil }

func (w *world) Tenants(context.Context) (map[int]oned.Tenant, error) { return w.tenants, nil }

func (w *world) Replicas(context.Context) (map[int][]int, error) { return w.replicas, nil }

func (w *world) SetHost(ctx context.Context, id int, status oned.HostStatus) error {
	h := w.hosts[id]
	verb := map[oned.HostStatus]string{oned.EnableHost: "enable", oned.DisableHost: "disable", oned.OfflineHost: "offline"}[status]
	return w.send(ctx, nil, verb+" "+h.Name, func() {
		switch {
		case status == oned.DisableHost:
			h.State = oned.HostDisabled
		case status == oned.OfflineHost:
			h.State = oned.HostOffline
		case h.State == oned.HostDisabled:
			h.State = oned.HostMonitored
		default:
			h.State = oned.HostInit
		}
	})
}

func (w *world) MarkLost(_ context.Context, id int, lost bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.failure("MarkLost"); err != nil {
		return err
	}
	w.hosts[id].Lost = lost
	return nil
}

func (w *world) MarkAgentRestart(_ context.Context, id int, restarts bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hosts[id].RestartsAgent = restarts
	return nil
}

func (w *world) MarkDrained(_ context.Context, id int, drained bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.failure("MarkDrained"); err != nil {
		return err
	}
	w.hosts[id].drained = drained
	return nil
}

func (w *world) ReportLost(ctx context.Context, host int, others []int) error {
	return w.send(ctx, nil, "lose "+w.hosts[host].Name, func() {
		for id, vm := range w.vms {
			if vm.Last().HostID == host && vm.state() == "RUNNING" && !slices.Contains(others, id) {
				vm.set("UNKNOWN")
			}
		}
	})
}

func (w *world) ReportDown(ctx context.Context, host int, vms map[int]string) error {
	return w.send(ctx, nil, "lose "+w.hosts[host].Name, func() {
		for id := range vms {
			if vm := w.vms[id]; vm.Last().HostID == host && vm.state() == "RUNNING" {
				vm.set("UNKNOWN")
			}
		}
	})
}

func (w *world) ReportRunning(ctx context.Context, _, id int, _ string) error {
	return w.send(ctx, nil, "revive "+w.vms[id].name, func() { w.vms[id].set("RUNNING") })
}

// deploy starts a VM on its host.
func (w *world) deploy(vm *worldVM) {
	if vm.bootFails || slices.Contains(vm.failsOn, vm.Last().HostID) {
		vm.set("BOOT_FAILURE")
		vm.Error, vm.Message = "the image is missing", "an old word of the scheduler"
		return
	}
	if len(vm.runsOn) > 0 {
		w.t.Errorf("%s is started on %s, and runs on %v", vm.name, vm.Last().Host, vm.runsOn)
	}
	vm.runsOn = append(vm.runsOn, vm.Last().HostID)
	vm.set("RUNNING")
	w.logSequel(vm, libvirt.Started)
}

func (w *world) Migrate(ctx context.Context, id, host int) error {
	vm := w.vms[id]
	return w.send(ctx, vm, fmt.Sprintf("migrate %s to %s", vm.name, w.hosts[host].Name), func() {
		w.place(vm, oned.Placement{HostID: host, Prolog: time.Now(), Run: time.Now()})
		w.deploy(vm)
	})
}

func (w *world) Act(ctx context.Context, id int, action string) error {
	return w.send(ctx, w.vms[id], action+" "+w.vms[id].name, func() { w.deploy(w.vms[id]) })
}

func (w *world) Recover(ctx context.Context, id int, how oned.Recovery) error {
	vm := w.vms[id]
	verb := map[oned.Recovery]string{oned.RecoverFailure: "fail", oned.RecoverSuccess: "succeed", oned.RecoverRetry: "retry", oned.RecoverRecreate: "recreate"}[how]
	return w.send(ctx, vm, verb+" "+vm.name, func() {
		switch verb + " " + vm.state() {
		case "succeed SHUTDOWN":
			vm.set("DONE")
		case "succeed SHUTDOWN_POWEROFF":
			vm.set("POWEROFF")
		case "recreate PROLOG":
			vm.set("PENDING")
		case "retry BOOT_FAILURE", "retry BOOT":
			w.deploy(vm)
		case "fail MIGRATE":
			w.failMigration(vm)
		default:
			vm.set("RUNNING")
		}
	})
}

// beginMigration puts a VM into the state MIGRATE.
func (w *world) beginMigration(vm *worldVM, target int) {
	w.place(vm, oned.Placement{HostID: target})
	vm.set("MIGRATE")
}

// failMigration returns a VM to the source of its migration in OpenNebula's database.
func (w *world) failMigration(vm *worldVM) {
	w.place(vm, oned.Placement{HostID: vm.Placements[len(vm.Placements)-2].HostID, Run: time.Now()})
	vm.set("RUNNING")
}

func (w *world) ResetReady(ctx context.Context, id int) error {
	return w.send(ctx, w.vms[id], "reset "+w.vms[id].name, func() { w.vms[id].Ready = false })
}

func (w *world) Unlock(ctx context.Context, id int) error {
	return w.send(ctx, nil, "unlock "+w.vms[id].name, func() {
		w.vms[id].Lock = oned.Unlocked
		if do := w.afterUnlock; do != nil {
			w.afterUnlock = nil
			do()
		}
	})
}

func (w *world) Lock(ctx context.Context, id int, level oned.Lock) error {
	return w.send(ctx, w.vms[id], fmt.Sprintf("lock %s for %s", w.vms[id].name, level), func() { w.vms[id].Lock = level })
}

func (*world) Version(context.Context) (string, error) { return "6.10.0", nil }

func (w *world) Plan(context.Context, int) (oned.Plan, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.planReadings++
	return w.plan, nil
}

func (w *world) DeletePlan(context.Context, int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.plan = oned.Plan{}
	return nil
}

func (w *world) CheckLogins(context.Context, string, []string) []logins.Fault {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.loginFaults
}
