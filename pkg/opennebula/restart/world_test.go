package restart

import (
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
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// world is what a Restarter on n2 works with: keepone's cluster, OpenNebula, and the nodes n1, n2 and n3, which are
// the hosts 0, 1 and 2. It is meant for single rules. The simulator has the timing of whole clusters.
type world struct {
	t     *testing.T
	epoch time.Time // cluster time 0
	stop  func()    // of the running Restarter

	mu      sync.Mutex
	state   core.State
	changed chan struct{}
	hosts   []*worldHost
	vms     []*worldVM
	sent    []string          // everything that was changed in OpenNebula or Ceph
	refuses map[string]string // the text with which OpenNebula refuses a command, by its first word
	passes  int
	// afterUnlock is called once, with the mutex held.
	afterUnlock func()
}

type worldHost struct {
	oned.Offer
	drained     bool
	live        core.Liveness
	libvirtDown bool
	libvirtLag  time.Duration
	sshDown     bool
	agentFails  bool
	processes   int // of the front-end for this host
	loginChecks int
}

type worldVM struct {
	oned.Details
	name      string
	runsOn    []int
	bootFails bool
}

// inWorld runs a test in virtual time, an hour after the front-end's start.
func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, epoch: time.Now().Add(-2 * time.Hour), changed: make(chan struct{}), refuses: map[string]string{}, stop: func() {}}
		grant := &core.Grant{Node: "n2", Phase: core.PhaseRunning, Epoch: 1}
		grant.Times.Granted = core.Time(time.Hour)
		w.state = core.State{
			Level: core.Level, NextID: 1, Nodes: map[core.NodeName]core.Node{}, Machines: map[core.NodeName]core.Machine{},
			Spec:     core.Spec{Services: []core.ServiceSpec{{Name: "one"}}},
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
	return &Restarter{Node: "n2", Service: "one", Cluster: w, Cloud: w, Machines: w, Locks: w, Log: slog.New(slog.DiscardHandler)}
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
	return vm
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

func (w *world) forgetSent() { w.change(0, func() { w.sent = nil }) }

// row returns the stored loss of n1.
func (w *world) row() opennebula.Loss {
	state, _ := w.Watch()
	row, _ := opennebula.Losses.Get(&state, opennebula.LossKey("one", "n1"))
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
	if err = errors.Join(err, ctx.Err()); err != nil {
		return core.Refused, err
	}
	w.state = next
	w.announce()
	return core.Done, nil
}

func (w *world) OwnView(s core.State) core.View {
	w.mu.Lock()
	defer w.mu.Unlock()
	view := core.View{Settled: true, Nodes: map[core.NodeName]core.NodeView{}}
	for id, name := range []core.NodeName{"n1", "n2", "n3"} {
		view.Nodes[name] = core.NodeView{Live: w.hosts[id].live, BootID: s.Nodes[name].BootID, Silent: time.Minute}
	}
	return view
}

func (w *world) LeaderView(context.Context) (core.View, error) {
	state, _ := w.Watch()
	return w.OwnView(state), nil
}

// The machines.

func (w *world) hostNamed(name string) *worldHost {
	return w.hosts[slices.IndexFunc(w.hosts, func(h *worldHost) bool { return h.Name == name })]
}

func (w *world) Domains(ctx context.Context, node core.NodeName, name string) (libvirt.Domains, error) {
	w.mu.Lock()
	h := *w.hostNamed(name)
	domains := libvirt.Domains{}
	for id, vm := range w.vms {
		if slices.Contains(vm.runsOn, h.ID) {
			domains[id] = false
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

func (w *world) IsOff(_ context.Context, name core.NodeName) (bool, error) {
	state, _ := w.Watch()
	return state.Nodes[name].State == core.NodeFenced, nil
}

func (w *world) Fence(context.Context, string) error { return errors.New("not in this world") }

func (w *world) EndLogins(context.Context, string) error { panic("EndAndCountLogins is to be used") }

func (w *world) EndAndCountLogins(_ context.Context, name string) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hostNamed(name).loginChecks++
	return w.hostNamed(name).processes, nil
}

func (w *world) Owners(_ context.Context, images []string) (map[string][]string, error) {
	owners := map[string][]string{}
	for _, image := range images {
		owners[image] = []string{"client of " + image}
	}
	return owners, nil
}

func (w *world) Blocklist(ctx context.Context, addresses []string) error {
	return w.send(ctx, nil, "block "+strings.Join(addresses, ", "), func() {})
}

// OpenNebula.

// send records a command and carries it out, unless OpenNebula refuses it. vm is nil if no lock can do that.
func (w *world) send(ctx context.Context, vm *worldVM, command string, do func()) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	text := w.refuses[strings.Fields(command)[0]]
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
		all = append(all, h.Offer)
		if h.State == oned.HostInit && !h.agentFails {
			h.State = oned.HostMonitored
		}
	}
	return all, nil
}

func (w *world) VMs(context.Context) (all []oned.VM, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, vm := range w.vms {
		if last := vm.Last(); vm.State != oned.StateDone {
			all = append(all, oned.VM{ID: id, Name: vm.name, State: vm.State, LCM: vm.LCM, Host: last.Host, HostID: last.HostID, Action: last.Action})
		}
	}
	return all, nil
}

func (w *world) Details(_ context.Context, vm int) (oned.Details, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.vms[vm].Details, nil
}

func (w *world) SharedDatastores(context.Context) (map[int]bool, error) {
	return map[int]bool{0: true}, nil
}

func (w *world) GroupRules(context.Context) (map[int]oned.Rules, error) { return nil, nil }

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
	w.hosts[id].Lost = lost
	return nil
}

func (w *world) MarkDrained(_ context.Context, id int, drained bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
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

func (w *world) ReportRunning(ctx context.Context, _, id int, _ string) error {
	return w.send(ctx, nil, "revive "+w.vms[id].name, func() { w.vms[id].set("RUNNING") })
}

// deploy starts a VM on its host.
func (w *world) deploy(vm *worldVM) {
	if vm.bootFails {
		vm.set("BOOT_FAILURE")
		vm.Error, vm.Message = "the image is missing", "an old word of the scheduler"
		return
	}
	if len(vm.runsOn) > 0 {
		w.t.Errorf("%s is started on %s, and runs on %v", vm.name, vm.Last().Host, vm.runsOn)
	}
	vm.runsOn = append(vm.runsOn, vm.Last().HostID)
	vm.set("RUNNING")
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
