package reconcile

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// withVM returns the facts after a failover with VM 12, which has been in a state for an hour.
func withVM(host int, state string) Comparison {
	f := Comparison{Facts: afterFailover()}
	for lcm := range 100 {
		if oned.StateName(oned.StateActive, lcm) == state {
			f.add(host, oned.StateActive, lcm)
			return f
		}
	}
	f.add(host, oned.StatePoweroff, 0)
	return f
}

func downAt(node core.NodeName, ago time.Duration) func(*Comparison) {
	return func(f *Comparison) { f.State.Machines = map[core.NodeName]core.Machine{node: {Booted: now.Add(-ago)}} }
}

func cameFrom(before oned.Placement) func(*Comparison) {
	return func(f *Comparison) {
		f.edit(func(d *oned.Details) { d.Placements = []oned.Placement{before, d.Last()} })
	}
}

// An operator acts on these texts, and the wrong one can cost a VM its disks.
func TestAdviceFitsWhatHasHappened(t *testing.T) {
	edit := func(change func(*oned.Details)) func(*Comparison) { return func(f *Comparison) { f.edit(change) } }
	pci := edit(func(d *oned.Details) { d.Needs.PCI = true })
	onCeph := edit(func(d *oned.Details) { d.Placements[0].Driver = "ceph" })
	tpm := edit(func(d *oned.Details) { d.TPM = "tpm-crb" })
	notStarted := edit(func(d *oned.Details) { d.Placements[0].Run = time.Time{} })
	// offSince describes a VM that was moved from a host while it was off.
	offSince := func(host int, ago time.Duration) func(*Comparison) {
		return together(notStarted, cameFrom(oned.Placement{HostID: host, Action: oned.ActionMonitor, Run: at(-100 * time.Hour), RunEnd: at(-ago)}))
	}
	const moveFailed = "PROLOG_MIGRATE_POWEROFF_FAILURE"
	for name, c := range map[string]struct {
		host   int
		state  string
		change func(*Comparison)
		want   string
	}{
		"a boot has lost its driver":    {aliveHost, "BOOT", together(), "interrupted by the restart of the front-end"},
		"a boot takes too long":         {aliveHost, "BOOT", func(f *Comparison) { f.Started = at(-2 * time.Hour) }, "for longer than a hypervisor needs"},
		"a first step":                  {aliveHost, "BOOT_UNDEPLOY", together(), "This is the first step"},
		"files came from a host":        {aliveHost, "PROLOG_MIGRATE", together(), "complete on its earlier host"},
		"files of a stopped VM":         {aliveHost, "PROLOG_RESUME", together(), "complete on the front-end"},
		"files of an undeployed VM":     {aliveHost, "PROLOG_UNDEPLOY", together(), "complete on the front-end"},
		"an untimed boot and a reboot":  {aliveHost, "BOOT_UNKNOWN", downAt("n2", time.Minute), ""},
		"a failure without a time":      {aliveHost, "BOOT_FAILURE", together(notStarted, ordered("onevm recover --retry 12")), ""},
		"a failure after other orders":  {aliveHost, "BOOT_FAILURE", together(ordered("onevm recover --recreate 12"), ordered("onevm recover --failure 12")), ""},
		"a second step without a first": {aliveHost, "BOOT_UNDEPLOY_FAILURE", together(), ""},
		"a TPM on a host that is off":   {aliveHost, moveFailed, together(onCeph, tpm, cameFrom(oned.Placement{HostID: lostHost})), "only on n1, which is off"},
		"a TPM on a host that runs":     {aliveHost, moveFailed, together(onCeph, tpm, cameFrom(oned.Placement{HostID: outside}), downAt("kvm1", time.Minute)), "still on kvm1, which runs again"},
		"a TPM on a host in doubt":      {aliveHost, moveFailed, together(onCeph, tpm, cameFrom(oned.Placement{HostID: unknown})), ""},
		"it was off when it was moved":  {aliveHost, "POWEROFF", offSince(lostHost, 25*time.Minute), "it was off when it was moved from n1"},
		"it had stopped long before":    {aliveHost, "POWEROFF", offSince(lostHost, 2*time.Hour), ""},
		"that was days ago":             {aliveHost, "POWEROFF", together(offSince(lostHost, 48*time.Hour), downAt("n1", 48*time.Hour)), ""},
		"it has run since the move": {
			aliveHost, "POWEROFF", cameFrom(oned.Placement{HostID: lostHost, Action: oned.ActionMonitor, RunEnd: at(-25 * time.Minute)}), "",
		},
		"its host was proven just now":     {lostHost, "BACKUP", together(downAt("n1", time.Minute), edit(func(d *oned.Details) { d.Placements[0].Run = wall })), "may still notice"},
		"it has no driver to wait for":     {lostHost, "BOOT_FAILURE", downAt("n1", time.Minute), "this is the first step"},
		"it was loading its memory":        {lostHost, "BOOT_SUSPENDED", together(), "this is the first step"},
		"it has never run":                 {lostHost, "PROLOG", together(), "it has never run there"},
		"it can't move, and was migrating": {lostHost, "MIGRATE", pci, "it was being migrated to n1"},
		"it is to stay off, and is busy":   {lostHost, "BACKUP", noRestart, "the operation can't finish"},
		"it is locked, and is busy":        {lostHost, "BACKUP", edit(func(d *oned.Details) { d.Lock = oned.LockUse }), "command failure"},
		"it is to be moved, and is busy":   {lostHost, "BACKUP", func(f *Comparison) { f.VMs[0].Resched = true }, "command failure"},
		"its details are newer":            {lostHost, "POWEROFF", together(poweredOff(oned.ActionMonitor, 0), func(f *Comparison) { f.VMs[0].State = oned.StateSuspended }), ""},
		"its guest shut down long before":  {lostHost, "POWEROFF", together(), ""},
	} {
		f := withVM(c.host, c.state)
		c.change(&f)
		if got := outcomes(Find(f.Facts)); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func ordered(command string) func(*Comparison) {
	return func(f *Comparison) {
		f.State.History = append(f.State.History, core.Event{Kind: core.EventRepair, Reason: command + ": VM web", At: now})
	}
}

// OpenNebula notices the loss of a standalone host minutes later, and keepone has no heartbeat that would date it.
func TestVMThatStoppedShortlyBeforeTheFenceOfAStandaloneHostIsMoved(t *testing.T) {
	f := withVM(outside, "POWEROFF")
	fence := proven("kvm1", "host:kvm1:9", core.FenceConfirmed)
	f.State.Fences = []core.Fence{fence}
	f.State.History = []core.Event{{Kind: core.EventFence, Node: "kvm1", Proof: core.ProofBMCOff, At: now}}
	f.Off = map[core.NodeName]bool{"kvm1": true}
	poweredOff(oned.ActionMonitor, noticeTime)(&f)
	if got := said(f.Facts); got != "command onevm resched 12" {
		t.Error(got)
	}
}

// Each VM costs a call of OpenNebula, and a cloud may have thousands.
func TestDetailsAreNotReadWithoutNeed(t *testing.T) {
	f := afterFailover()
	add := func(host, state, lcm int, action oned.Action) int {
		f.add(host, state, lcm)
		vm := &f.VMs[len(f.VMs)-1]
		vm.Action = action
		return vm.ID
	}
	stopped := add(lostHost, oned.StatePoweroff, 0, oned.ActionMonitor)
	moved := add(aliveHost, oned.StatePoweroff, 0, oned.ActionMigrate)
	booting := add(aliveHost, oned.StateActive, lcmBoot, 0)
	add(aliveHost, oned.StatePoweroff, 0, oned.ActionMonitor)
	add(aliveHost, oned.StatePoweroff, 0, oned.ActionPoweroff)
	add(lostHost, oned.StatePoweroff, 0, oned.ActionMigrate)
	add(lostHost, oned.StateActive, oned.LCMRunning, 0)
	add(lostHost, oned.StateSuspended, 0, 0)
	add(unknown, oned.StateActive, lcmBoot, 0)
	if got, want := NeedDetails(f), []int{booting, stopped, moved}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestEqualOrdersShareAnEvent(t *testing.T) {
	var reasons []string
	orders := []Finding{
		ordering(OrderResume, 12, "UNKNOWN"), ordering(OrderFence, opennebula.NoVM, "err"), ordering(OrderResume, 13, "UNKNOWN"), ordering(OrderRetry, 14, "BOOT"),
	}
	for _, event := range Events(orders, "one", "n2", "root") {
		reasons = append(reasons, event.Reason)
	}
	want := []string{
		"onevm resume 12,13: VMs web, web on n2 were UNKNOWN; requested by root",
		"keepone fence n2: host n2 was err; requested by root",
		"onevm recover --retry 14: VM web on n2 was BOOT; requested by root",
	}
	if !slices.Equal(reasons, want) {
		t.Errorf("%q, want %q", reasons, want)
	}
}

func TestOnlyAnEventOfARepairCountsAsAnOrder(t *testing.T) {
	f := afterFailover()
	f.State.History = []core.Event{{Kind: core.EventConfig, Reason: "onevm resume 12: a note", At: now}}
	if got := f.Ordered("onevm resume 12"); !got.IsZero() {
		t.Errorf("ordered at %s", got)
	}
}
