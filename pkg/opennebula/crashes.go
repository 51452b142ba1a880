package opennebula

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/status"
)

// CrashedVMs contains a row for each front-end of which a VM has crashed on a host that stayed up. The holder writes it.
var CrashedVMs = table.Table[Crashed]{Name: "crashed-vms"}

// Crashed lists the crashes that the holder has noticed.
type Crashed struct {
	Down  []Crash `json:",omitempty"` // of the VMs that are to run again. Stored before the first command
	Waits []Wait  `json:",omitempty"` // of Down, those that can't start now
	// Closed contains the crashes that need nothing more, while their hosts still list them.
	Closed []Crash `json:",omitempty"`
}

// Crash is the death of a VM's process.
type Crash struct {
	VM      int
	Machine core.NodeName
	At      time.Time // by the clock of the machine. It identifies the crash
	Name    string    `json:",omitempty"`
	Noticed core.Time `json:",omitempty"`
	// LacksMemory means that the kernel has killed the process, because the host had no memory left.
	LacksMemory bool `json:",omitempty"`
	// Fault is the failure of the guest that has caused it, or empty. In Closed it marks a fault that the process has survived.
	Fault libvirt.GuestFault `json:",omitempty"`
	// Restarted means that keepone has decided to start the VM.
	Restarted bool `json:",omitempty"`
}

// CrashedOf returns the row of a front-end, or the zero one.
func CrashedOf(s *core.State, service core.ServiceName) Crashed {
	row, _ := CrashedVMs.Get(s, string(service))
	return row.Value
}

// DownVMs returns the IDs of the VMs that are to run again.
func (c Crashed) DownVMs() []int {
	var vms []int
	for _, crash := range c.Down {
		vms = append(vms, crash.VM)
	}
	return SortedSet(vms)
}

// NameCrashes returns a string such as "VMs db, mail and 3 more".
func NameCrashes(crashes []Crash) string { return nameVMs(namesOfCrashes(crashes), len(crashes)) }

func namesOfCrashes(crashes []Crash) []string {
	var names []string
	for _, crash := range crashes {
		names = AddName(names, crash.Name)
	}
	return names
}

func crashProblems(snapshot api.Snapshot, list *status.Problems) {
	for _, service := range snapshot.State.ServiceNames() {
		_, restarts := Restarts(&snapshot.State, service)
		if crashed := CrashedOf(&snapshot.State, service); restarts && len(crashed.Down) > 0 {
			list.Add(crashed.finding(service, snapshot.Facts.Now))
		}
	}
}

func (c Crashed) finding(service core.ServiceName, now core.Time) status.Finding {
	f := status.Finding{Kind: kindCrashed, Subject: status.AboutService(service), Mutable: true}
	count := len(c.Down)
	f.Title = status.Complete("%d %s down after a crash: %s", count, phrase.Plural(count, "VM is", "VMs are"), listNames(namesOfCrashes(c.Down), count))
	var causes []string
	for _, wait := range c.Waits {
		causes = append(causes, wait.Text())
	}
	f.Cause = strings.Join(causes, ". ")
	isSlow := slices.ContainsFunc(c.Down, func(crash Crash) bool { return now.Sub(crash.Noticed) > SlowStart })
	if len(c.Waits) == 0 && !isSlow {
		f.Wait = true
		f.Steps = []string{"wait: keepone is restarting " + itOrThem(count)}
		return f
	}
	f.Steps = append([]string{CrashAdvice(c.Down[0])}, requestAdvice(c.Waits)...)
	f.Steps = append(f.Steps, fmt.Sprintf("`onevm show %d` shows its state. If it is to stay off, set KEEPONE_RESTART = no in its template", c.Down[0].VM))
	return f
}

// CrashAdvice says where to find the cause of a crash.
func CrashAdvice(crash Crash) string {
	if crash.Fault != "" {
		return "the guest's own log or its crash dump shows the cause"
	}
	if crash.LacksMemory {
		return fmt.Sprintf("on %s, `journalctl -k` shows what has used the memory. RESERVED_MEM of a host keeps VMs from using all of it", crash.Machine)
	}
	return fmt.Sprintf("on %s, /var/log/libvirt/qemu/one-%d.log and `journalctl -k` show the cause, such as a lack of memory", crash.Machine, crash.VM)
}
