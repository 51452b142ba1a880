package decide

import (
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

var began = time.Unix(1_800_000_000, 0) // of the front-end

// newSurvey has the hosts 0, which is off, and 1 and 2, which run nothing and have room for two VMs each.
func newSurvey() *Inventory {
	s := &Inventory{Now: began.Add(time.Hour), Started: began, Asked: true}
	s.Details = map[int]oned.Details{}
	s.Storage.Shared = map[int]bool{0: true}
	for id, name := range []string{"n1", "n2", "n3"} {
		h := &Host{Offer: oned.Offer{Host: oned.Host{ID: id, Name: name, State: oned.HostMonitored}, Free: oned.Size{Memory: 2}}, Machine: hoststate.Machine{Name: core.NodeName(name), State: hoststate.Off}}
		if id > 0 {
			h.Machine.State = hoststate.Up
			h.Response = Response{AskedAt: s.Now, Domains: libvirt.Domains{}}
		}
		s.Hosts = append(s.Hosts, h)
	}
	return s
}

// add adds a VM in a state, with a placement on each of the hosts. Its last operation has a driver.
func (s *Inventory) add(state string, hosts ...int) int {
	d := oned.Details{State: oned.StatePoweroff, Needs: oned.Needs{Size: oned.Size{Memory: 1}}}
	for lcm := range 100 {
		if oned.StateName(oned.StateActive, lcm) == state {
			d.State, d.LCM = oned.StateActive, lcm
		}
	}
	for _, h := range hosts {
		d.Placements = append(d.Placements, oned.Placement{HostID: h, Start: s.Now, Prolog: s.Now, Run: s.Now})
	}
	id := len(s.VMs)
	s.VMs, s.Details[id] = append(s.VMs, oned.VM{ID: id, State: d.State, LCM: d.LCM, HostID: d.Last().HostID}), d
	return id
}

func (s *Inventory) change(vm int, do func(*oned.Details)) {
	d := s.Details[vm]
	do(&d)
	s.Details[vm] = d
}

func (s *Inventory) planned(atOnce int) Plan {
	var vms []Wanted
	for vm := range s.Details {
		vms = append(vms, Wanted{VM: vm, Cause: HostLost})
	}
	s.StartsPerHost = atOnce
	p, _ := Next(s, vms, nil)
	return p
}

func TestStatesOnADeadHost(t *testing.T) {
	for want, states := range map[Decision][]string{
		{Command: vmstate.ReportLost}:    {"RUNNING"},
		{Command: vmstate.Migrate}:       {"UNKNOWN"},
		{Command: vmstate.ReportRunning}: {"POWEROFF"},
		{}:                               {"BOOT", "BOOT_POWEROFF", "BOOT_UNKNOWN", "PROLOG_MIGRATE_UNKNOWN"}, // the driver has to fail first
		{Command: vmstate.Succeed}:       {"BOOT_FAILURE", "BOOT_MIGRATE_FAILURE", "PROLOG_MIGRATE_UNKNOWN_FAILURE"},
		{Command: vmstate.Fail}:          {"MIGRATE", "SAVE_STOP", "SAVE_SUSPEND", "HOTPLUG", "HOTPLUG_NIC", "DISK_SNAPSHOT", "DISK_RESIZE", "BACKUP"},
		{Outcome: LeftOff, Command: vmstate.Succeed}: {"SHUTDOWN_POWEROFF"},
		{Outcome: LeftOff, Command: vmstate.Fail}:    {"BACKUP_POWEROFF", "HOTPLUG_PROLOG_POWEROFF", "DISK_SNAPSHOT_SUSPENDED"},
		{Outcome: LeftOff}:                           {"SHUTDOWN", "SHUTDOWN_UNDEPLOY", "EPILOG", "CLEANUP_DELETE", "RESTORE", "PROLOG_MIGRATE_POWEROFF", "PROLOG_FAILURE"}, // the last one has run
		{Outcome: Waiting}:                           {"SAVE_MIGRATE", "PROLOG_MIGRATE", "PROLOG_RESUME"},
	} {
		for _, state := range states {
			s := newSurvey()
			vm := s.add(state, 1, 0)
			if got := s.planned(4)[vm]; got.Outcome != want.Outcome || got.Command != want.Command {
				t.Errorf("%s: %+v, want %+v", state, got, want)
			}
		}
	}
}

func TestOnlyANewVMIsRecreated(t *testing.T) {
	s := newSurvey()
	vm := s.add("PROLOG_FAILURE", 0)
	s.Details[vm].Placements[0].Run = time.Time{}
	if got := s.planned(4)[vm]; got.Command != vmstate.Recreate {
		t.Errorf("%+v", got)
	}
}

func TestNoStartOfAVMThatMayRun(t *testing.T) {
	for name, change := range map[string]func(*Inventory){
		"its host is silent":      func(s *Inventory) { s.Hosts[0].Machine.State = hoststate.Silent },
		"its host may boot":       func(s *Inventory) { s.Hosts[0].Machine.State = hoststate.Unknown },
		"another host runs it":    func(s *Inventory) { s.Hosts[2].Domains[0] = false },
		"libvirt is silent":       func(s *Inventory) { s.Hosts[0].Machine.State = hoststate.Up },
		"its disks are local":     func(s *Inventory) { s.Storage.Shared = nil },
		"one disk is local":       func(s *Inventory) { s.change(0, func(d *oned.Details) { d.Needs.Drivers = []string{"ceph", "ssh"} }) },
		"it has a TPM":            func(s *Inventory) { s.change(0, func(d *oned.Details) { d.TPM = "tpm-crb" }) },
		"its host gives it a TPM": func(s *Inventory) { s.Hosts[0].TPM = "tpm-crb" },
		"it is unconfirmed":       func(s *Inventory) { s.Unconfirmed.VMs = []int{0} },
		"the hosts were not asked since a rollback": func(s *Inventory) {
			s.Turned = s.Now.Add(time.Second)
			s.Unconfirmed.AndAbove = true
		},
	} {
		s := newSurvey()
		vm := s.add("UNKNOWN", 0)
		change(s)
		if got := s.planned(4)[vm]; got.Outcome != Waiting || got.Command != "" {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestAStartWithoutADriverEndsTheLogins(t *testing.T) {
	s := newSurvey()
	vm := s.add("BOOT_POWEROFF", 0)
	s.Details[vm].Placements[0].Run = began.Add(-time.Second)
	if got := s.planned(4)[vm]; got.Command != vmstate.Succeed || !got.Hangs {
		t.Errorf("%+v", got)
	}
}

func TestARunningVMDoesNotStayInPoweroff(t *testing.T) {
	s := newSurvey()
	vm := s.add("POWEROFF", 1)
	s.Hosts[1].Domains[vm] = false
	if got := s.planned(4)[vm]; got.Command != vmstate.ReportRunning || got.Outcome != InProgress {
		t.Errorf("%+v", got)
	}
}

func TestMigrationFromADeadHost(t *testing.T) {
	for want, domains := range map[vmstate.Command]libvirt.Domains{vmstate.Succeed: {0: false}, "": {0: true}, vmstate.Fail: {}} {
		s := newSurvey()
		vm := s.add("MIGRATE", 0, 1)
		s.Hosts[1].Domains = domains
		if got := s.planned(4)[vm]; got.Command != want {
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
	s.Rules = map[int]oned.Rules{0: {With: []int{0, 4}}, 1: {Never: []int{1}}, 4: {With: []int{0, 4}}}
	p := s.planned(1)
	for vm, want := range []struct {
		host    string
		command vmstate.Command
	}{{"n2", vmstate.Migrate}, {"n3", vmstate.Migrate}, {"n3", ""}, {"", ""}, {"n2", vmstate.ReportLost}} {
		if got := p[vm]; got.Command != want.command || (got.Target == nil) != (want.host == "") || got.Target != nil && got.Target.Name != want.host {
			t.Errorf("VM %d: %+v, want %+v", vm, got, want)
		}
	}
	if p[3].WaitsFor != opennebula.ForCapacity {
		t.Errorf("%+v", p[3])
	}
}

// TestHostWithoutLogin: a host that OpenNebula's drivers can't reach is the last choice.
func TestHostWithoutLogin(t *testing.T) {
	s := newSurvey()
	s.Hosts[1].NoLogin = true
	for range 3 {
		s.add("UNKNOWN", 0)
	}
	p := s.planned(4)
	if got := []string{p[0].Target.Name, p[1].Target.Name, p[2].Target.Name}; !slices.Equal(got, []string{"n3", "n3", "n2"}) {
		t.Errorf("the VMs go to %v", got)
	}
}

// TestFailedMigrationIsNoStart: the VM was being migrated when its host rebooted, and OpenNebula has given up since.
func TestFailedMigrationIsNoStart(t *testing.T) {
	s := newSurvey()
	vm := s.add("RUNNING", 1, 2, 1)
	s.At = core.Time(time.Hour)
	s.Hosts[1].Machine.Down = s.At.Add(-time.Second)
	if s.IsHit(vm, s.Details[vm], s.Hosts[1], 0) {
		t.Error("a VM that was started after the boot is hit")
	}
	s.change(vm, func(d *oned.Details) {
		d.Placements[0].Run = s.Now.Add(-time.Hour)
		d.Placements[2].Prolog = time.Time{}
		d.Placements[1] = oned.Placement{HostID: 2, Start: s.Now.Add(-time.Minute)}
	})
	if !s.IsHit(vm, s.Details[vm], s.Hosts[1], 0) {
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
		s.Hosts[0].VMs, s.Hosts[2].VMs = []int{vm}, []int{other}
		if want == "n2" {
			s.Hosts[2].Free.Memory++ // so n3 would be the first choice
		}
		s.Rules = map[int]oned.Rules{vm: rules}
		if got := s.planned(4)[vm]; got.Target == nil || got.Target.Name != want {
			t.Errorf("%+v: %+v, want %s", rules, got, want)
		}
	}
}

func TestWhyNoHostFits(t *testing.T) {
	both := func(change func(*Host)) func(*Inventory) {
		return func(s *Inventory) {
			change(s.Hosts[1])
			change(s.Hosts[2])
		}
	}
	needs := func(change func(*oned.Needs)) func(*Inventory) {
		return func(s *Inventory) { s.change(0, func(d *oned.Details) { change(&d.Needs) }) }
	}
	for want, changes := range map[string][]func(*Inventory){
		"host: no other host of its cluster is in use and responds": {
			both(func(h *Host) { h.State = oned.HostInit }),
			both(func(h *Host) { h.State = oned.HostError }),
			both(func(h *Host) { h.Domains = nil }),
			both(func(h *Host) { h.Machine.State = hoststate.Silent }),
			both(func(h *Host) { h.Cluster = 1 }),
			both(func(h *Host) { h.Driver = "qemu" }),
		},
		"host: no other host meets its requirement RACK = 1":    {needs(func(n *oned.Needs) { n.Requirements = []string{"RACK = 1"} })},
		"host: its VM group allows no other host":               {func(s *Inventory) { s.Rules = map[int]oned.Rules{0: {Only: []int{0}}} }},
		"capacity: no host that it may use has enough free CPU": {needs(func(n *oned.Needs) { n.CPU = 1 })},
		"capacity: no host that it may use has enough free memory": {func(s *Inventory) {
			s.Hosts[1].Free.Memory = 0
			s.Rules = map[int]oned.Rules{0: {Never: []int{2}}}
		}},
	} {
		for i, change := range changes {
			for _, state := range []string{"UNKNOWN", "POWEROFF"} {
				s := newSurvey()
				vm := s.add(state, 0)
				change(s)
				if got := s.planned(4)[vm]; string(got.WaitsFor)+": "+got.Reason != want || got.Command != vmstate.None {
					t.Errorf("change %d, %s: %+v, want %s", i, state, got, want)
				}
			}
		}
	}
}

// TestStatesOnALiveHost: the host has rebooted and does not run the VM, and the VM's driver has stopped with the
// front-end.
func TestStatesOnALiveHost(t *testing.T) {
	for want, states := range map[Decision][]string{
		{Command: vmstate.ReportLost}: {"RUNNING"},
		{Command: vmstate.Resume}:     {"UNKNOWN", "POWEROFF"},
		{Command: vmstate.Retry}:      {"BOOT", "BOOT_FAILURE", "BOOT_UNDEPLOY_FAILURE", "PROLOG_MIGRATE_UNKNOWN"},
		{Command: vmstate.Succeed}:    {"BOOT_MIGRATE", "BOOT_SUSPENDED", "BOOT_STOPPED_FAILURE"},
		{Command: vmstate.Fail}:       {"BOOT_UNDEPLOY", "BACKUP", "DISK_RESIZE", "MIGRATE", "SAVE_MIGRATE"},
		{}:                            {"BOOT_UNKNOWN"},
		{Outcome: Waiting}:            {"PROLOG_MIGRATE", "LCM_INIT"},
		{Outcome: LeftOff, Command: vmstate.Succeed}: {"SHUTDOWN", "SHUTDOWN_POWEROFF", "SHUTDOWN_UNDEPLOY"},
		{Outcome: LeftOff}:                           {"PROLOG", "EPILOG", "BACKUP_POWEROFF", "CLEANUP_DELETE"},
	} {
		for _, state := range states {
			s := newSurvey()
			s.Started = s.Now.Add(time.Second)
			vm := s.add(state, 2, 1)
			if got := s.planned(4)[vm]; got.Outcome != want.Outcome || got.Command != want.Command {
				t.Errorf("%s: %+v, want %+v", state, got, want)
			}
		}
	}
}

func TestDecisionsThatDependOnTime(t *testing.T) {
	for name, c := range map[string]struct {
		state  string
		host   int
		change func(*Inventory, *Record)
		want   vmstate.Command
	}{
		"a boot without a time has lost its driver": {"BOOT_UNKNOWN", 1, func(s *Inventory, r *Record) { r.since = s.Now.Add(-time.Minute) }, vmstate.Retry},
		"it is keepone's own boot":                  {"BOOT_UNKNOWN", 1, func(s *Inventory, r *Record) { r.since, r.Started = s.Now.Add(-time.Minute), true }, ""},
		"its driver may hang on the dead host":      {"BOOT_UNKNOWN", 0, func(s *Inventory, r *Record) { r.since = s.Now.Add(-time.Minute) }, ""},
		"a boot on a live host may take minutes":    {"BOOT", 1, func(s *Inventory, r *Record) { r.since = s.Now.Add(-DriverTime - time.Second) }, ""},
		"the boot has no time yet":                  {"BOOT", 1, func(s *Inventory, _ *Record) { s.Details[0].Placements[0].Run = time.Time{} }, ""},
		"the boot has succeeded unreported":         {"BOOT_FAILURE", 1, func(s *Inventory, _ *Record) { s.Hosts[1].Domains[0] = false }, vmstate.Succeed},
		"the host was quiet before the start": {"BOOT", 0, func(s *Inventory, _ *Record) {
			s.Hosts[0].Quiet = QuietPeriod{Since: s.Now.Add(-time.Minute), Until: s.Now}
		}, ""},
		"the response is older than the state":   {"UNKNOWN", 1, func(s *Inventory, _ *Record) { s.Hosts[1].AskedAt = s.Now.Add(-1) }, ""},
		"the response is older than the command": {"UNKNOWN", 1, func(s *Inventory, r *Record) { r.CommandAt = s.Now.Add(1) }, ""},
		"a shutdown with an old response":        {"SHUTDOWN", 1, func(s *Inventory, _ *Record) { s.Hosts[1].AskedAt = s.Now.Add(-1) }, ""},
		"a shutdown that goes on":                {"SHUTDOWN", 1, func(s *Inventory, _ *Record) { s.Hosts[1].Domains[0] = false }, ""},
		"a migration was just accepted":          {"UNKNOWN", 1, func(s *Inventory, _ *Record) { s.Details[0].Placements[0].Run = time.Time{} }, ""},
		"it was accepted long ago": {"UNKNOWN", 1, func(s *Inventory, r *Record) {
			s.Details[0].Placements[0].Run, r.since = time.Time{}, s.Now.Add(-moveLag)
		}, vmstate.Resume},
		"it was accepted by an earlier front-end": {"UNKNOWN", 1, func(s *Inventory, _ *Record) {
			s.Details[0].Placements[0].Run, s.Started = time.Time{}, s.Now.Add(time.Second)
		}, vmstate.Resume},
	} {
		s := newSurvey()
		vm, record := s.add(c.state, c.host), Record{since: s.Now}
		c.change(s, &record)
		if got := s.caseOf(Wanted{VM: vm, Cause: HostLost}, record).decide(); got.Command != c.want {
			t.Errorf("%s: %+v, want %q", name, got, c.want)
		}
	}
}

func TestMigrationFromAHostThatMayRunTheVM(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Inventory)
		want   vmstate.Command
	}{
		"the source does not respond":   {func(s *Inventory) { s.Hosts[2].Domains = nil }, ""},
		"the source runs it":            {func(s *Inventory) { s.Hosts[2].Domains[0] = false }, ""},
		"both run it":                   {func(s *Inventory) { s.Hosts[1].Domains[0], s.Hosts[2].Domains[0] = false, false }, ""},
		"the target has rebooted since": {func(s *Inventory) { s.Hosts[2].Domains[0], s.Hosts[1].Machine.Down = false, s.At.Add(1) }, vmstate.Fail},
	} {
		s := newSurvey()
		vm := s.add("MIGRATE", 2, 1)
		c.change(s)
		if got := s.planned(4)[vm]; got.Command != c.want || got.WaitsFor == opennebula.ForOperator {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
