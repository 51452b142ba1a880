package decide

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// situation changes the inventory of one VM, and the VM's record.
type situation func(*Inventory, *Record)

// decisionCase is a VM in a state, with a placement on each of the hosts. A part of the reason is enough in want.
type decisionCase struct {
	state string
	hosts []int
	given []situation
	want  Decision
}

func checkDecisions(t *testing.T, cases map[string]decisionCase) {
	t.Helper()
	for name, c := range cases {
		s := newSurvey()
		vm, record := s.add(c.state, c.hosts...), Record{since: s.Now}
		s.change(vm, func(d *oned.Details) { d.State, d.LCM = stateNumbers(c.state) })
		for _, change := range c.given {
			change(s, &record)
		}
		got := s.caseOf(Wanted{VM: vm, Cause: HostLost}, record).decide()
		got.state, got.Kind = "", ""
		if strings.Contains(got.Reason, c.want.Reason) {
			got.Reason = c.want.Reason
		}
		if got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func given(situations ...situation) []situation { return situations }

func on(hosts ...int) []int { return hosts }

func withDetails(change func(*oned.Details)) situation {
	return func(s *Inventory, _ *Record) { s.change(0, change) }
}

func withPower(host int, state hoststate.State) situation {
	return func(s *Inventory, _ *Record) {
		s.Hosts[host].Machine.State = state
		s.Hosts[host].Response = Response{}
	}
}

func runningOn(host int) situation {
	return func(s *Inventory, _ *Record) { s.Hosts[host].Domains[0] = false }
}

func oldResponseOf(host int) situation {
	return func(s *Inventory, _ *Record) { s.Hosts[host].AskedAt = s.Now.Add(-time.Second) }
}

// bootOf has a host boot some time after the VM got its state.
func bootOf(host int, after time.Duration) situation {
	return func(s *Inventory, _ *Record) { s.Hosts[host].Machine.Down = s.At.Add(after) }
}

// later lets time pass. The hosts that respond are queried again.
func later(d time.Duration) situation {
	return func(s *Inventory, _ *Record) {
		s.Now, s.At = s.Now.Add(d), s.At.Add(d)
		for _, h := range s.Hosts {
			h.AskedAt = s.Now
		}
	}
}

func notQueried(s *Inventory, _ *Record) {
	s.Asked = false
	for _, h := range s.Hosts {
		h.Response = Response{}
	}
}

func rolledBack(after time.Duration) situation {
	return func(s *Inventory, _ *Record) { s.Turned = s.Now.Add(after) }
}

var (
	noRestart   = withDetails(func(d *oned.Details) { d.Needs.NoRestart = true })
	locked      = withDetails(func(d *oned.Details) { d.Lock = oned.LockUse })
	neverRan    = withDetails(func(d *oned.Details) { d.Placements[len(d.Placements)-1].Run = time.Time{} })
	failedMove  = withDetails(func(d *oned.Details) { d.Placements[1] = oned.Placement{HostID: d.Placements[1].HostID} })
	abandoned   = withDetails(func(d *oned.Details) { d.Placements[0].Action = oned.ActionMigrate })
	unconfirmed = func(s *Inventory, _ *Record) { s.Unconfirmed.VMs = []int{0} }
)

func TestWishOfTheUserKeepsAVMOff(t *testing.T) {
	off := Decision{Outcome: LeftOff}
	byUser := withDetails(func(d *oned.Details) { d.Placements[0].Action = oned.ActionPoweroff })
	checkDecisions(t, map[string]decisionCase{
		"it was powered off":               {"POWEROFF", on(n2), given(byUser), off},
		"it was suspended, unconfirmed":    {"SUSPENDED", on(n1), given(unconfirmed), off},
		"it is to stay off, unconfirmed":   {"RUNNING", on(n1), given(unconfirmed, noRestart), off},
		"it is to stay off":                {"RUNNING", on(n1), given(noRestart), Decision{Outcome: LeftOff, Command: vmstate.ReportLost}},
		"its boot has to be waited for":    {"BOOT", on(n1), given(noRestart), Decision{Hangs: true}},
		"its shutdown needs a response":    {"SHUTDOWN", on(n2), given(notQueried), Decision{Outcome: LeftOff, NeedsHosts: true}},
		"its shutdown is on a silent host": {"SHUTDOWN", on(n2), given(notQueried, withPower(n2, hoststate.Silent)), off},
	})
}

func TestOnlyAFirstDeploymentFromBeforeARollbackIsDoubted(t *testing.T) {
	checkDecisions(t, map[string]decisionCase{
		"it began before": {"PROLOG_FAILURE", on(n1), given(neverRan, rolledBack(time.Second)), WaitFor(opennebula.ForOperator, "older than the rollback")},
		"it began after":  {"PROLOG_FAILURE", on(n1), given(neverRan, rolledBack(-time.Second)), Decision{Outcome: LeftOff, Command: vmstate.Recreate}},
	})
}

func TestLockOrRefusalStopsOnlyTheCommandsThatItAffects(t *testing.T) {
	refused := func(age time.Duration) situation {
		return func(s *Inventory, r *Record) { r.RefusedCommand = Refusal{At: s.Now.Add(-age), Text: "quota"} }
	}
	checkDecisions(t, map[string]decisionCase{
		"a locked VM runs again":   {"RUNNING", on(n2), given(locked, runningOn(n2)), Decision{Outcome: RunsAgain}},
		"a start was just refused": {"UNKNOWN", on(n2), given(refused(0)), WaitFor(opennebula.ForOperator, "quota")},
		"that was a minute ago":    {"UNKNOWN", on(n2), given(refused(refusalValid)), Decision{Command: vmstate.Resume}},
		"it runs after a refusal":  {"UNKNOWN", on(n2), given(refused(0), runningOn(n2)), Decision{Outcome: RunsAgain}},
	})
}

func TestStartOnAHostThatIsUpNeedsItsResponse(t *testing.T) {
	unheard := WaitFor(opennebula.ForHost, "n2 sends no heartbeats and is not proven off")
	unheard.SilentHost = "n2"
	checkDecisions(t, map[string]decisionCase{
		"it is silent":            {"UNKNOWN", on(n2), given(withPower(n2, hoststate.Silent)), unheard},
		"it was not queried":      {"UNKNOWN", on(n2), given(notQueried), Decision{NeedsHosts: true}},
		"it does not respond":     {"UNKNOWN", on(n2), given(withPower(n2, hoststate.Up)), WaitFor(opennebula.ForOperator, "libvirt on n2 does not respond")},
		"an earlier host runs it": {"UNKNOWN", on(n3, n2), given(runningOn(n3)), WaitFor(opennebula.ForOperator, "it runs on n3")},
		"a third host runs it":    {"MIGRATE", on(n1, n2), given(runningOn(n3)), WaitFor(opennebula.ForOperator, "it runs on n3")},
	})
}

// I3: the history of the VM names another host on which it may run.
func TestEarlierHostHasToBeRuledOut(t *testing.T) {
	moves, retry := Decision{Moves: true, Command: vmstate.Migrate}, Decision{Command: vmstate.Retry}
	silent := withPower(n3, hoststate.Silent)
	unheard := WaitFor(opennebula.ForOperator, "n3, which sends no heartbeats and is not proven off")
	unheard.SilentHost, unheard.isHeldUp = "n3", true
	checkDecisions(t, map[string]decisionCase{
		"the target lacks it":           {"UNKNOWN", on(n1, n3, n1), given(failedMove), moves},
		"the target is off":             {"UNKNOWN", on(n1, n3, n1), given(failedMove, withPower(n3, hoststate.Off)), moves},
		"the target was deleted":        {"UNKNOWN", on(n1, 77, n1), given(failedMove), moves},
		"the target is silent":          {"UNKNOWN", on(n1, n3, n1), given(failedMove, silent), unheard},
		"the target was not queried":    {"UNKNOWN", on(n1, n3, n1), given(failedMove, notQueried), Decision{NeedsHosts: true}},
		"the target does not respond":   {"UNKNOWN", on(n1, n3, n1), given(failedMove, withPower(n3, hoststate.Up)), WaitFor(opennebula.ForOperator, "whose libvirt does not respond")},
		"its response is too old":       {"UNKNOWN", on(n1, n3, n1), given(failedMove, oldResponseOf(n3)), Decision{}},
		"the old host has booted since": {"BOOT_FAILURE", on(n3, n2), given(abandoned, silent, bootOf(n3, time.Second)), retry},
		"it booted before the VM":       {"BOOT_FAILURE", on(n3, n2), given(abandoned, silent, bootOf(n3, -time.Second)), unheard},
		"it has never been down": {
			"BOOT_FAILURE", on(n3, n2), given(abandoned, silent, withDetails(func(d *oned.Details) { d.Placements[0].Run = began })), unheard,
		},
	})
}

// I3: a driver that still works on a start could continue it after keepone has given another command.
func TestStartIsRepeatedOnlyOnceItsDriverHasStopped(t *testing.T) {
	waits, retry := Decision{}, Decision{Command: vmstate.Retry}
	hangs, moves := Decision{Moves: true, Hangs: true}, Decision{Moves: true, Hangs: true, Command: vmstate.Succeed}
	quiet := func(from, until time.Duration) situation {
		return func(s *Inventory, _ *Record) {
			s.Hosts[n1].Quiet = QuietPeriod{Since: s.Now.Add(from), Until: s.Now.Add(until)}
		}
	}
	commanded := func(s *Inventory, r *Record) { r.CommandAt = s.Now.Add(2 * time.Second) }
	loginsEnded := func(s *Inventory, _ *Record) { s.Hosts[n2].LoginsEndedAt = s.Now }
	sameSecond := func(s *Inventory, _ *Record) { s.Started = s.Now.Add(time.Second / 2) }
	rebooted, connected := bootOf(n2, time.Second), later(connectTime+2*time.Second)
	checkDecisions(t, map[string]decisionCase{
		"no boot takes that long":         {"BOOT", on(n2), given(later(vmstate.LongestBoot + 1)), retry},
		"either run may have begun it":    {"BOOT", on(n2), given(sameSecond, later(untimedBoot)), waits},
		"neither run has finished it":     {"BOOT", on(n2), given(sameSecond, later(untimedBoot+1)), retry},
		"its host has rebooted":           {"BOOT", on(n2), given(rebooted, connected), retry},
		"ssh may still connect":           {"BOOT", on(n2), given(rebooted, later(connectTime)), waits},
		"its connection was closed":       {"BOOT", on(n2), given(rebooted, loginsEnded, later(untimedBoot+2*time.Second)), retry},
		"its host has only just booted":   {"BOOT", on(n2), given(rebooted, loginsEnded, later(untimedBoot)), waits},
		"it began after the boot":         {"BOOT", on(n2), given(bootOf(n2, -time.Second), connected), waits},
		"it was repeated after the boot":  {"BOOT", on(n2), given(rebooted, commanded, connected), waits},
		"its host has never been down":    {"BOOT", on(n2), given(withDetails(func(d *oned.Details) { d.Placements[0].Run = began }), connected), waits},
		"its dead host got a later proof": {"BOOT", on(n1), given(bootOf(n1, time.Second), connected), hangs},
		"its dead host is quiet":          {"BOOT", on(n1), given(quiet(0, quietTime)), moves},
		"only for a moment":               {"BOOT", on(n1), given(quiet(time.Minute, time.Minute+time.Second)), hangs},
		"the drivers are busy":            {"BOOT", on(n1), given(quiet(0, quietTime), func(s *Inventory, _ *Record) { s.DriversAreBusy = true }), hangs},
		"every driver has timed out":      {"BOOT", on(n1), given(later(DriverTime + 1)), moves},
	})
}

func TestMigrationToAHostThatIsUpIsFinishedFromWhatBothRun(t *testing.T) {
	checkDecisions(t, map[string]decisionCase{
		"it has arrived":                   {"MIGRATE", on(n3, n2), given(runningOn(n2)), Decision{Command: vmstate.Succeed}},
		"it runs before it was even saved": {"SAVE_MIGRATE", on(n3, n2), given(runningOn(n2)), Decision{}},
		"neither host runs it":             {"MIGRATE", on(n3, n2), nil, Decision{Command: vmstate.Fail}},
		"its source is off":                {"MIGRATE", on(n1, n2), nil, Decision{Command: vmstate.Fail, Hangs: true}},
		"its source still runs it":         {"MIGRATE", on(n3, n2), given(runningOn(n3)), WaitFor(opennebula.ForHost, "from n3, which may still run it")},
		"its target is off":                {"MIGRATE", on(n3, n1), nil, Decision{Command: vmstate.Fail, Hangs: true}},
	})
}

func TestAcceptedMigrationGetsTimeToBegin(t *testing.T) {
	newFrontEnd := func(s *Inventory, _ *Record) { s.Started = s.Now.Add(time.Second) }
	ownStart := func(_ *Inventory, r *Record) { r.Started = true }
	checkDecisions(t, map[string]decisionCase{
		"this Restarter has sent it": {"UNKNOWN", on(n2), given(neverRan, newFrontEnd, ownStart), Decision{}},
		"the VM is in another state": {"POWEROFF", on(n2), given(neverRan), Decision{Command: vmstate.Resume}},
	})
}

// I3: its driver may still be logging in to the dead host, and would deploy the VM when that host is back.
func TestStartInTheFirstSecondOfAFrontEndHasADriver(t *testing.T) {
	frontEndAfter := func(d time.Duration) situation {
		return func(s *Inventory, _ *Record) {
			second := s.Now.Truncate(time.Second)
			s.change(0, func(details *oned.Details) { details.Placements[0].Run = second })
			s.Started = second.Add(d)
		}
	}
	checkDecisions(t, map[string]decisionCase{
		"the same second": {"BOOT", on(n1), given(frontEndAfter(100 * time.Millisecond)), Decision{Moves: true, Hangs: true}},
		"the next second": {"BOOT", on(n1), given(frontEndAfter(time.Second)), Decision{Moves: true, Hangs: true, Command: vmstate.Succeed}},
	})
}

func TestVMThatCannotMoveKeepsItsState(t *testing.T) {
	want := WaitFor(opennebula.ForHost, "PCI device")
	pci := withDetails(func(d *oned.Details) { d.Needs.PCI = true })
	checkDecisions(t, map[string]decisionCase{
		"unknown":     {"UNKNOWN", on(n1), given(pci), want},
		"powered off": {"POWEROFF", on(n1), given(pci), want},
	})
}

func TestCommandGetsTimeToTakeEffect(t *testing.T) {
	for name, c := range map[string]struct {
		age        time.Duration // of the last command
		hasChanged bool          // the VM's state, since then
		want       bool
	}{
		"no effect yet":          {time.Second, false, true},
		"no effect for too long": {RepeatAfter, false, false},
		"the next step":          {time.Second, true, false},
	} {
		record := Record{since: began.Add(-time.Minute), CommandAt: began}
		if c.hasChanged {
			record.since = began.Add(time.Millisecond)
		}
		if got := record.IsTooSoon(began.Add(c.age)); got != c.want {
			t.Errorf("%s: too soon is %t", name, got)
		}
	}
}
