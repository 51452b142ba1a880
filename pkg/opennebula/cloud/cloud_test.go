package cloud

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// fake is an OpenNebula with one kind of VM, and keepone's cluster.
type fake struct {
	vm      oned.Details
	version string
	fails   map[string]error // by the first word of a call
	calls   []string         // those that change something
	onCall  func(call string)

	state core.State
	now   core.Time
}

func newFake() *fake {
	return &fake{
		vm:    oned.Details{State: oned.StateActive, LCM: oned.LCMUnknown, DeployID: "uuid", Placements: []oned.Placement{{HostID: 1}}},
		fails: map[string]error{}, onCall: func(string) {},
		state: core.State{Level: core.Level, NextID: 1, Services: map[core.ServiceName]core.Service{"one": {Name: "one"}}, Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one"}}}},
	}
}

func (f *fake) call(words ...any) error {
	call := strings.TrimSpace(fmt.Sprintln(words...))
	f.calls = append(f.calls, call)
	f.onCall(call)
	return f.fails[strings.Fields(call)[0]]
}

func (f *fake) Offers(context.Context) ([]oned.Offer, error) {
	return []oned.Offer{{}}, f.fails["hosts"]
}
func (f *fake) VMs(context.Context) ([]oned.VM, error)  { return []oned.VM{{}}, f.fails["vms"] }
func (f *fake) Version(context.Context) (string, error) { return f.version, f.fails["version"] }

func (f *fake) SharedDatastores(context.Context) (map[int]bool, error) {
	return map[int]bool{100: true}, f.fails["datastores"]
}

func (f *fake) Details(_ context.Context, vm int) (oned.Details, error) {
	return f.vm, f.fails[fmt.Sprint("details", vm)]
}

func (f *fake) ReportRunning(_ context.Context, host, vm int, deployID string) error {
	return f.call("running", host, vm, deployID)
}

func (f *fake) Migrate(_ context.Context, vm, host int) error      { return f.call("migrate", vm, host) }
func (f *fake) Act(_ context.Context, vm int, action string) error { return f.call(action, vm) }

func (f *fake) Recover(_ context.Context, vm int, how oned.Recovery) error {
	return f.call("recover", vm, how)
}

func (f *fake) Lock(_ context.Context, vm int, level oned.Lock) error {
	err := f.call("lock", vm, level)
	if err == nil {
		f.vm.Lock = level
	}
	return err
}

func (f *fake) Unlock(_ context.Context, vm int) error {
	f.vm.Lock = oned.Unlocked // also if its response is lost
	return f.call("unlock", vm)
}

func (f *fake) Now() core.Time                       { return f.now }
func (f *fake) Watch() (core.State, <-chan struct{}) { return f.state, nil }

func (f *fake) Propose(_ context.Context, c core.Command) (core.Outcome, error) {
	next, err := core.Apply(f.state, core.Entry{At: f.now, Command: c})
	if err = errors.Join(err, f.fails["commit"]); err != nil {
		return core.Refused, err
	}
	f.state = next
	return core.Done, nil
}

func (f *fake) executor() Executor { return Executor{API: f, Cluster: f, Service: "one"} }

func (f *fake) run(t *testing.T, command vmstate.Command) error {
	return f.executor().Run(t.Context(), Action{VM: 7, Command: command, Target: 2, Seen: f.vm})
}

func (f *fake) recorded() int {
	row, _ := opennebula.UnlockedVMs.Get(&f.state, "one")
	return len(row.Value)
}

func (f *fake) wantCalls(t *testing.T, want ...string) {
	t.Helper()
	if !slices.Equal(f.calls, want) {
		t.Errorf("calls %q, want %q", f.calls, want)
	}
	f.calls = nil
}

var errBroken = errors.New("broken")

func TestEachCommandIsOneCall(t *testing.T) {
	for command, want := range map[vmstate.Command]string{
		vmstate.ReportRunning: "running 1 7 uuid", vmstate.Migrate: "migrate 7 2", vmstate.Reschedule: "resched 7", vmstate.Resume: "resume 7",
		vmstate.Unreschedule: "unresched 7", vmstate.Hold: "hold 7",
		vmstate.Fail: "recover 7 0", vmstate.Succeed: "recover 7 1", vmstate.Retry: "recover 7 2", vmstate.Recreate: "recover 7 4",
	} {
		f := newFake()
		if err := f.run(t, command); err != nil {
			t.Errorf("%s: %v", command, err)
		}
		f.wantCalls(t, want)
	}
	if err := newFake().run(t, vmstate.ReportLost); err == nil {
		t.Error("a report about a whole host was sent for one VM")
	}
}

func TestNoCommandForAVMThatHasChanged(t *testing.T) {
	for name, change := range map[string]func(*oned.Details){
		"state":       func(d *oned.Details) { d.State = oned.StatePoweroff },
		"LCM state":   func(d *oned.Details) { d.LCM = oned.LCMRunning },
		"rescheduled": func(d *oned.Details) { d.Resched = true },
		"host":        func(d *oned.Details) { d.Placements = []oned.Placement{{HostID: 2}} },
		"moved back":  func(d *oned.Details) { d.Placements = []oned.Placement{{HostID: 1}, {HostID: 2}, {HostID: 1}} },
	} {
		f := newFake()
		action := Action{VM: 7, Command: vmstate.Resume, Seen: f.vm}
		change(&f.vm)
		if err := f.executor().Run(t.Context(), action); !errors.Is(err, ErrChanged) {
			t.Errorf("%s: %v", name, err)
		}
		f.wantCalls(t)

		f = newFake()
		f.vm.Lock = oned.LockUse
		f.onCall = func(string) { change(&f.vm) }
		if err := f.run(t, vmstate.Resume); !errors.Is(err, ErrChanged) {
			t.Errorf("%s while it is unlocked: %v", name, err)
		}
		f.wantCalls(t, "unlock 7", "lock 7 use")
	}
}

func TestNoCommandWithoutItsChecks(t *testing.T) {
	f := newFake()
	err := f.executor().Run(t.Context(), Action{VM: 7, Command: vmstate.Resume, Seen: f.vm, Check: func() error { return errBroken }})
	f.fails["details7"] = errBroken
	if unread := f.run(t, vmstate.Resume); !errors.Is(err, errBroken) || !errors.Is(unread, errBroken) {
		t.Errorf("%v, %v", err, unread)
	}
	f.wantCalls(t)

	f = newFake()
	f.vm.Lock = oned.LockUse
	f.onCall = func(string) { f.fails["details7"] = errBroken }
	if err := f.run(t, vmstate.Resume); !errors.Is(err, errBroken) {
		t.Errorf("unreadable while it is unlocked: %v", err)
	}
	f.wantCalls(t, "unlock 7", "lock 7 use")
}

func TestLockIsRecordedWhileItIsRemoved(t *testing.T) {
	f := newFake()
	f.vm.Lock, f.fails["migrate"] = oned.LockManage, errBroken
	f.onCall = func(call string) {
		if f.recorded() != 1 {
			t.Errorf("%s without a record of the lock", call)
		}
	}
	if err := f.run(t, vmstate.Migrate); !errors.Is(err, errBroken) || f.recorded() != 0 {
		t.Errorf("%v, %d locks recorded", err, f.recorded())
	}
	f.wantCalls(t, "unlock 7", "migrate 7 2", "lock 7 manage")

	f.onCall = func(string) {}
	if err := f.run(t, vmstate.ReportRunning); err != nil {
		t.Error(err)
	}
	f.wantCalls(t, "running 1 7 uuid")
}

// interrupted returns a fake in which the response to the unlock was lost.
func interrupted(t *testing.T) *fake {
	f := newFake()
	f.vm.Lock, f.fails["unlock"] = oned.LockAdmin, errBroken
	if err := f.run(t, vmstate.Resume); !errors.Is(err, errBroken) {
		t.Errorf("%v", err)
	}
	f.wantCalls(t, "unlock 7")
	return f
}

func TestRestoreLocks(t *testing.T) {
	f := interrupted(t)
	if pending, err := f.executor().RestoreLocks(t.Context()); !pending || err != nil {
		t.Errorf("a new record: %t, %v", pending, err)
	}
	f.wantCalls(t)
	f.now = f.now.Add(relockDelay)
	for range 2 {
		if pending, err := f.executor().RestoreLocks(t.Context()); pending || err != nil {
			t.Errorf("%t, %v", pending, err)
		}
	}
	f.wantCalls(t, "lock 7 admin")
}

func TestRecordOfALockStaysUntilNoLockIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fake)
		stays  bool
	}{
		"it is unlocked":     {func(*fake) {}, true},
		"oned is away":       {func(f *fake) { f.fails["details7"] = errBroken }, true},
		"the login fails":    {func(f *fake) { f.fails["details7"] = &xmlrpc.Refusal{Code: xmlrpc.CodeAuthentication} }, true},
		"a user has locked":  {func(f *fake) { f.vm.Lock = oned.LockUse }, false},
		"it was terminated":  {func(f *fake) { f.vm.State = oned.StateDone }, false},
		"it was rolled back": {func(f *fake) { f.fails["details7"] = &xmlrpc.Refusal{Code: xmlrpc.CodeNoExists} }, false},
	} {
		f := interrupted(t)
		f.now, f.fails["lock"] = f.now.Add(time.Minute), errBroken
		c.change(f)
		if pending, err := f.executor().RestoreLocks(t.Context()); pending != c.stays || (err != nil) != c.stays || (f.recorded() == 1) != c.stays {
			t.Errorf("%s: %t, %v, %d recorded", name, pending, err, f.recorded())
		}
	}
}

// readAll reads an inventory with the details of nine VMs that use the SAN driver.
func (f *fake) readAll(t *testing.T, source Source) (Inventory, error) {
	f.vm.Needs.Drivers = []string{vmstate.SANDriver}
	inventory, err := Read(t.Context(), source)
	if err == nil {
		err = inventory.ReadDetails(t.Context(), source, []int{0, 1, 2, 3, 4, 5, 6, 7, 8})
	}
	return inventory, err
}

func TestInventoryIsWholeOrFails(t *testing.T) {
	for _, part := range []string{"nothing", "hosts", "vms", "details5", "datastores", "version"} {
		f := newFake()
		f.version, f.fails[part] = "7.0.1", errBroken
		inventory, err := f.readAll(t, f)
		if part != "nothing" && !errors.Is(err, errBroken) {
			t.Errorf("%s: %v", part, err)
		}
		if part == "nothing" && (err != nil || len(inventory.Details) != 9 || !inventory.Storage.Shared[100]) {
			t.Errorf("%+v, %v", inventory, err)
		}
	}
}

func TestVersionIsReadOnlyForTheSANDriver(t *testing.T) {
	for version, want := range map[string]bool{"6.10.3": true, "7.0.0": false, "10.2": false} {
		f := newFake()
		f.version = version
		if inventory, err := f.readAll(t, f); err != nil || inventory.Storage.BeforeVersion7 != want {
			t.Errorf("%s: %+v, %v", version, inventory.Storage, err)
		}
	}
	f := newFake()
	if _, err := f.readAll(t, f); err == nil {
		t.Error("an empty version counts")
	}
	f.vm.Needs.Drivers = nil
	inventory, _ := Read(t.Context(), f)
	if err := inventory.ReadDetails(t.Context(), f, []int{0}); err != nil {
		t.Errorf("without that driver: %v", err)
	}
	f.fails["datastores"] = errBroken
	if err := inventory.ReadDetails(t.Context(), f, nil); err != nil {
		t.Errorf("without VMs: %v", err)
	}
}

func TestLockStaysIfItCannotBeRecorded(t *testing.T) {
	f := newFake()
	f.vm.Lock = oned.LockUse
	f.fails["commit"] = errBroken
	if err := f.executor().Run(t.Context(), Action{VM: 7, Command: vmstate.Resume, Seen: f.vm}); !errors.Is(err, errBroken) {
		t.Error(err)
	}
	f.wantCalls(t)
}
