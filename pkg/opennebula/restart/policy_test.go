package restart

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// The whole loop runs in the scenarios guests-* of test/scenario. These tests are about single decisions.

var began = time.Unix(1_800_000_000, 0) // of the front-end

// newSurvey has the hosts 0, which is off, and 1 and 2, which run nothing and have room for two VMs each.
func newSurvey() *inventory {
	s := &inventory{now: began.Add(time.Hour), started: began, asked: true}
	s.Details = map[int]oned.Details{}
	s.Storage.Shared = map[int]bool{0: true}
	for id, name := range []string{"n1", "n2", "n3"} {
		h := &host{Offer: oned.Offer{Host: oned.Host{ID: id, Name: name, State: oned.HostMonitored}, Free: oned.Size{Memory: 2}}, machine: hoststate.Machine{Name: core.NodeName(name), State: hoststate.Off}}
		if id > 0 {
			h.machine.State = hoststate.Up
			h.response = response{askedAt: s.now, domains: libvirt.Domains{}}
		}
		s.hosts = append(s.hosts, h)
	}
	return s
}

// add adds a VM in a state, with a placement on each of the hosts. Its last operation has a driver.
func (s *inventory) add(state string, hosts ...int) int {
	d := oned.Details{State: oned.StatePoweroff, Needs: oned.Needs{Size: oned.Size{Memory: 1}}}
	for lcm := range 100 {
		if oned.StateName(oned.StateActive, lcm) == state {
			d.State, d.LCM = oned.StateActive, lcm
		}
	}
	for _, h := range hosts {
		d.Placements = append(d.Placements, oned.Placement{HostID: h, Start: s.now, Prolog: s.now, Run: s.now})
	}
	id := len(s.VMs)
	s.VMs, s.Details[id] = append(s.VMs, oned.VM{ID: id, State: d.State, LCM: d.LCM, HostID: d.Last().HostID}), d
	return id
}

func (s *inventory) change(vm int, do func(*oned.Details)) {
	d := s.Details[vm]
	do(&d)
	s.Details[vm] = d
}

func (s *inventory) planned(atOnce int) plan {
	p, memory := plan{}, map[int]*vmRecord{}
	for vm := range s.Details {
		memory[vm] = &vmRecord{since: s.now}
		p[vm] = s.caseOf(vm, *memory[vm]).decide()
	}
	s.place(p, memory, atOnce)
	return p
}

func TestStatesOnADeadHost(t *testing.T) {
	for want, states := range map[decision][]string{
		{command: vmstate.ReportLost}:    {"RUNNING"},
		{command: vmstate.Migrate}:       {"UNKNOWN"},
		{command: vmstate.ReportRunning}: {"POWEROFF"},
		{}:                               {"BOOT", "BOOT_POWEROFF", "BOOT_UNKNOWN", "PROLOG_MIGRATE_UNKNOWN"}, // the driver has to fail first
		{command: vmstate.Succeed}:       {"BOOT_FAILURE", "BOOT_MIGRATE_FAILURE", "PROLOG_MIGRATE_UNKNOWN_FAILURE"},
		{command: vmstate.Fail}:          {"MIGRATE", "SAVE_STOP", "SAVE_SUSPEND", "HOTPLUG", "HOTPLUG_NIC", "DISK_SNAPSHOT", "DISK_RESIZE", "BACKUP"},
		{outcome: leftOff, command: vmstate.Succeed}: {"SHUTDOWN_POWEROFF"},
		{outcome: leftOff, command: vmstate.Fail}:    {"BACKUP_POWEROFF", "HOTPLUG_PROLOG_POWEROFF", "DISK_SNAPSHOT_SUSPENDED"},
		{outcome: leftOff}:                           {"SHUTDOWN", "SHUTDOWN_UNDEPLOY", "EPILOG", "CLEANUP_DELETE", "RESTORE", "PROLOG_MIGRATE_POWEROFF", "PROLOG_FAILURE"}, // the last one has run
		{outcome: waiting}:                           {"SAVE_MIGRATE", "PROLOG_MIGRATE", "PROLOG_RESUME"},
	} {
		for _, state := range states {
			s := newSurvey()
			vm := s.add(state, 1, 0)
			if got := s.planned(4)[vm]; got.outcome != want.outcome || got.command != want.command {
				t.Errorf("%s: %+v, want %+v", state, got, want)
			}
		}
	}
}

func TestOnlyANewVMIsRecreated(t *testing.T) {
	s := newSurvey()
	vm := s.add("PROLOG_FAILURE", 0)
	s.Details[vm].Placements[0].Run = time.Time{}
	if got := s.planned(4)[vm]; got.command != vmstate.Recreate {
		t.Errorf("%+v", got)
	}
}

func TestNoStartOfAVMThatMayRun(t *testing.T) {
	for name, change := range map[string]func(*inventory){
		"its host is silent":      func(s *inventory) { s.hosts[0].machine.State = hoststate.Silent },
		"its host may boot":       func(s *inventory) { s.hosts[0].machine.State = hoststate.Unknown },
		"another host runs it":    func(s *inventory) { s.hosts[2].domains[0] = false },
		"libvirt is silent":       func(s *inventory) { s.hosts[0].machine.State = hoststate.Up },
		"its disks are local":     func(s *inventory) { s.Storage.Shared = nil },
		"one disk is local":       func(s *inventory) { s.change(0, func(d *oned.Details) { d.Needs.Drivers = []string{"ceph", "ssh"} }) },
		"it has a TPM":            func(s *inventory) { s.change(0, func(d *oned.Details) { d.TPM = "tpm-crb" }) },
		"its host gives it a TPM": func(s *inventory) { s.hosts[0].TPM = "tpm-crb" },
		"it is unconfirmed":       func(s *inventory) { s.unconfirmed.VMs = []int{0} },
		"the hosts were not asked since a rollback": func(s *inventory) {
			s.turned = s.now.Add(time.Second)
			s.unconfirmed.AndAbove = true
		},
	} {
		s := newSurvey()
		vm := s.add("UNKNOWN", 0)
		change(s)
		if got := s.planned(4)[vm]; got.outcome != waiting || got.command != "" {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestAStartWithoutADriverEndsTheLogins(t *testing.T) {
	s := newSurvey()
	vm := s.add("BOOT_POWEROFF", 0)
	s.Details[vm].Placements[0].Run = began.Add(-time.Second)
	if got := s.planned(4)[vm]; got.command != vmstate.Succeed || !got.hangs {
		t.Errorf("%+v", got)
	}
}

func TestARunningVMDoesNotStayInPoweroff(t *testing.T) {
	s := newSurvey()
	vm := s.add("POWEROFF", 1)
	s.hosts[1].domains[vm] = false
	if got := s.planned(4)[vm]; got.command != vmstate.ReportRunning || got.outcome != inProgress {
		t.Errorf("%+v", got)
	}
}

func TestMigrationFromADeadHost(t *testing.T) {
	for want, domains := range map[vmstate.Command]libvirt.Domains{vmstate.Succeed: {0: false}, "": {0: true}, vmstate.Fail: {}} {
		s := newSurvey()
		vm := s.add("MIGRATE", 0, 1)
		s.hosts[1].domains = domains
		if got := s.planned(4)[vm]; got.command != want {
			t.Errorf("its target has %v: %+v", domains, got)
		}
	}
}

func TestPlacement(t *testing.T) {
	s := newSurvey()
	for range 5 {
		s.add("UNKNOWN", 0)
	}
	s.change(4, func(d *oned.Details) { d.Needs.Priority, d.LCM = 1, oned.LCMRunning }) // it keeps its room until it can start
	s.rules = map[int]oned.Rules{0: {With: []int{0, 4}}, 1: {Never: []int{1}}, 4: {With: []int{0, 4}}}
	p := s.planned(1)
	for vm, want := range []struct {
		host    string
		command vmstate.Command
	}{{"n2", vmstate.Migrate}, {"n3", vmstate.Migrate}, {"n3", ""}, {"", ""}, {"n2", vmstate.ReportLost}} {
		if got := p[vm]; got.command != want.command || (got.target == nil) != (want.host == "") || got.target != nil && got.target.Name != want.host {
			t.Errorf("VM %d: %+v, want %+v", vm, got, want)
		}
	}
	if p[3].waitsFor != opennebula.ForCapacity {
		t.Errorf("%+v", p[3])
	}
}

// TestHostWithoutLogin: a host that OpenNebula's drivers can't reach is the last choice.
func TestHostWithoutLogin(t *testing.T) {
	s := newSurvey()
	s.hosts[1].noLogin = true
	for range 3 {
		s.add("UNKNOWN", 0)
	}
	p := s.planned(4)
	if got := []string{p[0].target.Name, p[1].target.Name, p[2].target.Name}; !slices.Equal(got, []string{"n3", "n3", "n2"}) {
		t.Errorf("the VMs go to %v", got)
	}
}

// outside is what a Restarter on n2 reaches. It records what is changed.
type outside struct {
	Cloud
	Cluster
	state   core.State
	details map[int]oned.Details
	changed []string
	now     core.Time
}

func (o *outside) Now() core.Time { return o.now }

func (o *outside) Watch() (core.State, <-chan struct{}) { return o.state, nil }

func (o *outside) Details(_ context.Context, vm int) (oned.Details, error) { return o.details[vm], nil }

func (o *outside) Migrate(context.Context, int, int) error {
	o.changed = append(o.changed, "migrate")
	return nil
}

func (o *outside) Owners(context.Context, []string) (map[string][]string, error) {
	return map[string][]string{"disk": {"10.0.0.1:0/1", "10.0.0.2:0/2"}}, nil
}

func (o *outside) Blocklist(_ context.Context, addresses []string) error {
	o.changed = append(o.changed, addresses...)
	return nil
}

func newState() core.State {
	return core.State{
		Spec:     core.Spec{Services: []core.ServiceSpec{{Name: "one"}}, Nodes: []core.NodeSpec{{Name: "n2", Links: []netip.Addr{netip.MustParseAddr("10.0.0.2")}}}},
		Nodes:    map[core.NodeName]core.Node{"n1": {State: core.NodeFenced}},
		Services: map[core.ServiceName]core.Service{"one": {Grant: &core.Grant{Node: "n2", Phase: core.PhaseRunning}}},
		Tables:   map[core.TableName]map[string]core.Row{opennebula.Setups.Name: {"one": {}}},
	}
}

// TestChangeDuringAPass: only the lost client is cut off, and only while everything is as it was surveyed.
func TestChangeDuringAPass(t *testing.T) {
	for name, change := range map[string]func(*outside){
		"nothing": nil,
		"the VM has moved": func(o *outside) {
			o.details[0] = oned.Details{State: oned.StateActive, LCM: oned.LCMUnknown, Placements: []oned.Placement{{}, {HostID: 2}}}
		},
		"the host is heard":        func(o *outside) { o.state.Nodes["n1"] = core.Node{State: core.NodeOnline} },
		"the host can have booted": func(o *outside) { o.now = o.now.Add(hoststate.OffValid + 1) },
		"maintenance mode":         func(o *outside) { o.state.Maintenance.On = true },
		"a rollback": func(o *outside) {
			o.state.Services["one"] = core.Service{Grant: o.state.Services["one"].Grant, TurnedBack: core.TurnedBack{Cause: core.TurnRollback}}
		},
	} {
		s, state := newSurvey(), newState()
		vm := s.add("UNKNOWN", 0)
		s.change(vm, func(d *oned.Details) { d.Needs.Images = []string{"disk"} })
		o := &outside{state: newState(), details: map[int]oned.Details{vm: s.Details[vm]}}
		want := []string{"10.0.0.1:0/1", "migrate"}
		if change != nil {
			change(o)
			want = nil
		}
		r := Restarter{Node: "n2", Service: "one", Cluster: o, Cloud: o, Locks: o, Log: slog.New(slog.DiscardHandler), memory: newMemory()}
		err := errors.Join(r.cutOffClients(t.Context(), &state, s, s.hosts[0], []int{vm}), r.send(t.Context(), &state, s, vm, r.trackVM(s, vm), s.planned(4)[vm]))
		if !slices.Equal(o.changed, want) || err != nil && !errors.Is(err, errOutdated) {
			t.Errorf("%s: %v, %v", name, o.changed, err)
		}
	}
}

// TestFailedMigrationIsNoStart: the VM was being migrated when its host rebooted, and OpenNebula has given up since.
func TestFailedMigrationIsNoStart(t *testing.T) {
	s := newSurvey()
	vm := s.add("RUNNING", 1, 2, 1)
	s.at = core.Time(time.Hour)
	s.hosts[1].machine.Down = s.at.Add(-time.Second)
	if s.isHit(vm, s.Details[vm], s.hosts[1], 0) {
		t.Error("a VM that was started after the boot is hit")
	}
	s.change(vm, func(d *oned.Details) {
		d.Placements[0].Run = s.now.Add(-time.Hour)
		d.Placements[2].Prolog = time.Time{}
		d.Placements[1] = oned.Placement{HostID: 2, Start: s.now.Add(-time.Minute)}
	})
	if !s.isHit(vm, s.Details[vm], s.hosts[1], 0) {
		t.Error("it is not hit")
	}
}

// TestApartFromAVMThatIsOff: the scheduler keeps a VM from every host that has a VM of the same role, also one that is
// powered off.
func TestApartFromAVMThatIsOff(t *testing.T) {
	for want, rules := range map[string]oned.Rules{"n2": {Apart: []int{0, 1}}, "n3": {With: []int{0, 1}}} {
		s := newSurvey()
		vm, other := s.add("UNKNOWN", 0), s.add("POWEROFF", 2)
		delete(s.Details, other) // it was not hit
		s.hosts[0].VMs, s.hosts[2].VMs = []int{vm}, []int{other}
		if want == "n2" {
			s.hosts[2].Free.Memory++ // so n3 would be the first choice
		}
		s.rules = map[int]oned.Rules{vm: rules}
		if got := s.planned(4)[vm]; got.target == nil || got.target.Name != want {
			t.Errorf("%+v: %+v, want %s", rules, got, want)
		}
	}
}

func TestWhyNoHostFits(t *testing.T) {
	both := func(change func(*host)) func(*inventory) {
		return func(s *inventory) {
			change(s.hosts[1])
			change(s.hosts[2])
		}
	}
	needs := func(change func(*oned.Needs)) func(*inventory) {
		return func(s *inventory) { s.change(0, func(d *oned.Details) { change(&d.Needs) }) }
	}
	for want, changes := range map[string][]func(*inventory){
		"host: no other host of its cluster is in use and responds": {
			both(func(h *host) { h.State = oned.HostInit }),
			both(func(h *host) { h.State = oned.HostError }),
			both(func(h *host) { h.domains = nil }),
			both(func(h *host) { h.machine.State = hoststate.Silent }),
			both(func(h *host) { h.Cluster = 1 }),
			both(func(h *host) { h.Driver = "qemu" }),
		},
		"host: no other host meets its requirement RACK = 1":    {needs(func(n *oned.Needs) { n.Requirements = []string{"RACK = 1"} })},
		"host: its VM group allows no other host":               {func(s *inventory) { s.rules = map[int]oned.Rules{0: {Only: []int{0}}} }},
		"capacity: no host that it may use has enough free CPU": {needs(func(n *oned.Needs) { n.CPU = 1 })},
		"capacity: no host that it may use has enough free memory": {func(s *inventory) {
			s.hosts[1].Free.Memory = 0
			s.rules = map[int]oned.Rules{0: {Never: []int{2}}}
		}},
	} {
		for i, change := range changes {
			for _, state := range []string{"UNKNOWN", "POWEROFF"} {
				s := newSurvey()
				vm := s.add(state, 0)
				change(s)
				if got := s.planned(4)[vm]; string(got.waitsFor)+": "+got.reason != want || got.command != vmstate.None {
					t.Errorf("change %d, %s: %+v, want %s", i, state, got, want)
				}
			}
		}
	}
}

// TestStatesOnALiveHost: the host has rebooted and does not run the VM, and the VM's driver has stopped with the
// front-end.
func TestStatesOnALiveHost(t *testing.T) {
	for want, states := range map[decision][]string{
		{command: vmstate.ReportLost}: {"RUNNING"},
		{command: vmstate.Resume}:     {"UNKNOWN", "POWEROFF"},
		{command: vmstate.Retry}:      {"BOOT", "BOOT_FAILURE", "BOOT_UNDEPLOY_FAILURE", "PROLOG_MIGRATE_UNKNOWN"},
		{command: vmstate.Succeed}:    {"BOOT_MIGRATE", "BOOT_SUSPENDED", "BOOT_STOPPED_FAILURE"},
		{command: vmstate.Fail}:       {"BOOT_UNDEPLOY", "BACKUP", "DISK_RESIZE", "MIGRATE", "SAVE_MIGRATE"},
		{}:                            {"BOOT_UNKNOWN"},
		{outcome: waiting}:            {"PROLOG_MIGRATE", "LCM_INIT"},
		{outcome: leftOff, command: vmstate.Succeed}: {"SHUTDOWN", "SHUTDOWN_POWEROFF", "SHUTDOWN_UNDEPLOY"},
		{outcome: leftOff}:                           {"PROLOG", "EPILOG", "BACKUP_POWEROFF", "CLEANUP_DELETE"},
	} {
		for _, state := range states {
			s := newSurvey()
			s.started = s.now.Add(time.Second)
			vm := s.add(state, 2, 1)
			if got := s.planned(4)[vm]; got.outcome != want.outcome || got.command != want.command {
				t.Errorf("%s: %+v, want %+v", state, got, want)
			}
		}
	}
}

func TestDecisionsThatDependOnTime(t *testing.T) {
	for name, c := range map[string]struct {
		state  string
		host   int
		change func(*inventory, *vmRecord)
		want   vmstate.Command
	}{
		"a boot without a time has lost its driver": {"BOOT_UNKNOWN", 1, func(s *inventory, r *vmRecord) { r.since = s.now.Add(-time.Minute) }, vmstate.Retry},
		"it is keepone's own boot":                  {"BOOT_UNKNOWN", 1, func(s *inventory, r *vmRecord) { r.since, r.started = s.now.Add(-time.Minute), true }, ""},
		"its driver may hang on the dead host":      {"BOOT_UNKNOWN", 0, func(s *inventory, r *vmRecord) { r.since = s.now.Add(-time.Minute) }, ""},
		"a boot on a live host may take minutes":    {"BOOT", 1, func(s *inventory, r *vmRecord) { r.since = s.now.Add(-driverTime - time.Second) }, ""},
		"the boot has no time yet":                  {"BOOT", 1, func(s *inventory, _ *vmRecord) { s.Details[0].Placements[0].Run = time.Time{} }, ""},
		"the boot has succeeded unreported":         {"BOOT_FAILURE", 1, func(s *inventory, _ *vmRecord) { s.hosts[1].domains[0] = false }, vmstate.Succeed},
		"the host was quiet before the start": {"BOOT", 0, func(s *inventory, _ *vmRecord) {
			s.hosts[0].quiet = quietPeriod{since: s.now.Add(-time.Minute), until: s.now}
		}, ""},
		"the response is older than the state":   {"UNKNOWN", 1, func(s *inventory, _ *vmRecord) { s.hosts[1].askedAt = s.now.Add(-1) }, ""},
		"the response is older than the command": {"UNKNOWN", 1, func(s *inventory, r *vmRecord) { r.commandAt = s.now.Add(1) }, ""},
		"a shutdown with an old response":        {"SHUTDOWN", 1, func(s *inventory, _ *vmRecord) { s.hosts[1].askedAt = s.now.Add(-1) }, ""},
		"a shutdown that goes on":                {"SHUTDOWN", 1, func(s *inventory, _ *vmRecord) { s.hosts[1].domains[0] = false }, ""},
		"a migration was just accepted":          {"UNKNOWN", 1, func(s *inventory, _ *vmRecord) { s.Details[0].Placements[0].Run = time.Time{} }, ""},
		"it was accepted long ago": {"UNKNOWN", 1, func(s *inventory, r *vmRecord) {
			s.Details[0].Placements[0].Run, r.since = time.Time{}, s.now.Add(-moveLag)
		}, vmstate.Resume},
		"it was accepted by an earlier front-end": {"UNKNOWN", 1, func(s *inventory, _ *vmRecord) {
			s.Details[0].Placements[0].Run, s.started = time.Time{}, s.now.Add(time.Second)
		}, vmstate.Resume},
	} {
		s := newSurvey()
		vm, record := s.add(c.state, c.host), vmRecord{since: s.now}
		c.change(s, &record)
		if got := s.caseOf(vm, record).decide(); got.command != c.want {
			t.Errorf("%s: %+v, want %q", name, got, c.want)
		}
	}
}

func TestMigrationFromAHostThatMayRunTheVM(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*inventory)
		want   vmstate.Command
	}{
		"the source does not respond":   {func(s *inventory) { s.hosts[2].domains = nil }, ""},
		"the source runs it":            {func(s *inventory) { s.hosts[2].domains[0] = false }, ""},
		"both run it":                   {func(s *inventory) { s.hosts[1].domains[0], s.hosts[2].domains[0] = false, false }, ""},
		"the target has rebooted since": {func(s *inventory) { s.hosts[2].domains[0], s.hosts[1].machine.Down = false, s.at.Add(1) }, vmstate.Fail},
	} {
		s := newSurvey()
		vm := s.add("MIGRATE", 2, 1)
		c.change(s)
		if got := s.planned(4)[vm]; got.command != c.want || got.waitsFor == opennebula.ForOperator {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func (*outside) CutOffMachine(context.Context, []string, []netip.Addr) (map[string][]string, error) {
	return nil, nil
}
