package protection

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// healthyInput returns the nodes a and b with a witness. a runs the front-end, and a VM that would move to b.
func healthyInput() *Input {
	in := &Input{Service: "front", Snapshot: statustest.Healthy()}
	state := &in.Snapshot.State
	state.Level = core.Level
	state.Spec.Timing = core.Timing{Suspect: time.Second, Down: 3 * time.Second, Lease: 3 * time.Second}
	state.Tables = map[core.TableName]map[string]core.Row{}
	in.Snapshot.Facts.Now = statustest.At(900)
	in.Snapshot.Facts.View.Settled = true
	in.Snapshot.Facts.View.Voters = []core.NodeName{"a", "b", "w"}
	in.setRow(opennebula.Setups.Name, "front", opennebula.Setup{Pools: []string{"one"}, StorageFence: true})
	for id, name := range []core.NodeName{"a", "b"} {
		in.setRow(opennebula.CephAddresses.Name, string(name), opennebula.HostAddresses{Boot: state.Nodes[name].BootID})
		in.Forecast.Hosts = append(in.Forecast.Hosts, Host{
			Offer:   oned.Offer{Host: oned.Host{ID: id, Name: string(name), State: oned.HostMonitored}},
			Machine: hoststate.Machine{Name: name, IsNode: true, State: hoststate.Up},
		})
	}
	in.Inspected.Links = map[int]libvirt.Links{0: {}, 1: {}}
	in.addVM("db")
	return in
}

var startsOnB = Outcome{Target: "b", Trial: libvirt.TrialResult{Outcome: libvirt.TrialPassed}}

func (in *Input) addVM(name string) *VM {
	id := len(in.Forecast.VMs)
	listed := oned.VM{ID: id, Name: name, State: oned.StateActive, LCM: oned.LCMRunning, Host: "a"}
	in.Forecast.VMs = append(in.Forecast.VMs, VM{VM: listed, Details: &oned.Details{}, IfPoweredOff: startsOnB, IfCutOff: startsOnB})
	return &in.Forecast.VMs[id]
}

func (in *Input) setRow(table core.TableName, key string, value any) {
	text, _ := json.Marshal(value)
	if in.Snapshot.State.Tables[table] == nil {
		in.Snapshot.State.Tables[table] = map[string]core.Row{}
	}
	in.Snapshot.State.Tables[table][key] = core.Row{Value: string(text), Version: 1}
}

// The following functions change the first host or its VM.

func outsideCeph(in *Input) {
	in.Forecast.VMs[0].IfCutOff = Outcome{Kind: opennebula.ReasonOutsideCeph}
}

func brokenBMC(in *Input) { in.Snapshot.Facts.View.Nodes["b"].Report.BMCs["a"] = "timeout" }

func withPDU(in *Input) {
	in.Snapshot.State.Spec.Nodes[0].BMC = &core.BMCSpec{Address: "bmc", Devices: []core.FenceDevice{{Agent: "fence_apc_snmp"}}}
}

func brokenPDU(in *Input) {
	withPDU(in)
	for _, node := range in.Snapshot.Facts.View.Nodes {
		node.Report.BMCIdentities = map[core.NodeName]core.Identity{"a": {Degraded: "the PDU does not respond"}}
	}
}

func withRedfish(in *Input) {
	in.Snapshot.State.Spec.Nodes[0].BMC.Devices = []core.FenceDevice{{Agent: "fence_redfish"}}
}

func storageFenceOff(in *Input) { in.Snapshot.State.Spec.Services[0].Guests.NoStorageFence = true }

func noPermission(in *Input) {
	obstacle := opennebula.FenceObstacle{Kind: opennebula.FenceNoPermission}
	in.setRow(opennebula.CephAddresses.Name, "a", opennebula.HostAddresses{Boot: "boot/a", Obstacle: obstacle})
}

func frontEndNeedsBMC(in *Input) {
	in.Snapshot.State.Spec.Fencing.Proofs = []core.ProofKind{core.ProofBMCOff}
}

func unlisted(in *Input) {
	in.Forecast.Hosts[0].Name = "kvm7"
	in.Forecast.Hosts[0].Machine = hoststate.Machine{}
}

func standalone(in *Input) {
	unlisted(in)
	in.Snapshot.State.Spec.Hosts = []core.HostSpec{{Name: "kvm7", BMC: &core.BMCSpec{}}}
	in.Snapshot.Facts.View.Nodes["b"].Report.BMCs["kvm7"] = ""
}

func withGuard(in *Input) {
	in.Forecast.Hosts[0].Machine = hoststate.Machine{Name: "kvm7", State: hoststate.Up}
	in.setRow(opennebula.Guards.Name, "kvm7", opennebula.Guard{Boot: "first"})
	in.setRow(opennebula.CephAddresses.Name, "kvm7", opennebula.HostAddresses{Boot: "first"})
}

func disabled(in *Input) { in.Forecast.Hosts[0].State = oned.HostDisabled }

func drained(in *Input) {
	disabled(in)
	node := in.Snapshot.State.Nodes["a"]
	node.Standby = true
	in.Snapshot.State.Nodes["a"] = node
}

func atPowerOffLimit(in *Input) {
	in.Snapshot.State.Spec.PowerOffsPerHour = 1
	in.Snapshot.State.PowerOffs = []core.PowerOff{{Node: "b", BootID: "earlier", At: in.Snapshot.Facts.Now}}
}

func sharesDiskWithVMOn(host int) func(*Input) {
	return func(in *Input) {
		in.addVM("peer").HostID = host
		for i, name := range []core.NodeName{"a", "b"} {
			in.Forecast.VMs[i].Details.Needs.SharedImages = []string{"one/shared"}
			addresses := []netip.Addr{netip.AddrFrom4([4]byte{198, 51, 100, byte(i + 1)})}
			in.setRow(opennebula.CephAddresses.Name, string(name), opennebula.HostAddresses{Boot: in.Snapshot.State.Nodes[name].BootID, Addresses: addresses})
		}
	}
}

func cutOff(in *Input) {
	in.setRow(opennebula.StorageFences.Name, "a", opennebula.StorageFence{Step: opennebula.FenceCleaning})
}

func withUplink(uplink core.Uplink) func(*Input) {
	return func(in *Input) {
		in.Snapshot.State.Spec.Services[0].Network.Bridge = "br0"
		in.Snapshot.Facts.View.Nodes["a"].Report.Uplinks = map[core.ServiceName]core.Uplink{"front": uplink}
	}
}

func targetHasLink(name string) func(*Input) {
	return func(in *Input) {
		in.Forecast.VMs[0].Details.Needs.NICs = []oned.NIC{{Bridge: "onebr1", Device: "bond1"}}
		in.Inspected.Links = map[int]libvirt.Links{0: {All: []string{"bond1"}}, 1: {All: []string{name}}}
	}
}

func waitsFor(kind opennebula.ReasonKind) func(*Input) {
	return func(in *Input) { in.Forecast.VMs[0].IfPoweredOff = Outcome{Kind: kind} }
}

func both(first, second func(*Input)) func(*Input) {
	return func(in *Input) {
		first(in)
		second(in)
	}
}

func assess(t *testing.T, in *Input) opennebula.ProtectionReport {
	t.Helper()
	found, err := Assess(*in)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func downAfterCrash(in *Input) {
	wait := opennebula.Wait{For: opennebula.ForOperator, VMs: []int{in.Forecast.VMs[0].ID}}
	in.setRow(opennebula.CrashedVMs.Name, "front", opennebula.Crashed{Waits: []opennebula.Wait{wait}})
}

func TestProtectionOfAVM(t *testing.T) {
	const bootFailure = 36
	for name, c := range map[string]struct {
		change func(*Input)
		want   string // the protection, both targets, and the reasons
	}{
		"healthy":                       {func(*Input) {}, "protected b/b"},
		"disks on NFS":                  {outsideCeph, "bmc-only b/ outside-ceph"},
		"disks on NFS, PDU":             {both(outsideCeph, withPDU), "protected b/b"},
		"disks on NFS, broken PDU":      {both(outsideCeph, brokenPDU), "bmc-only b/ outside-ceph"},
		"disks on NFS, Redfish":         {both(outsideCeph, withRedfish), "bmc-only b/ outside-ceph"},
		"disks on NFS, broken BMC":      {both(outsideCeph, brokenBMC), "unprotected / no-fence-device outside-ceph"},
		"broken BMC":                    {brokenBMC, "storage-only /b no-fence-device"},
		"no BMC":                        {func(in *Input) { in.Snapshot.State.Spec.Nodes[0].BMC = nil }, "storage-only /b no-fence-device"},
		"untested BMC":                  {func(in *Input) { clear(in.Snapshot.Facts.View.Nodes["b"].Report.BMCs) }, "unknown / fence-untested"},
		"no storage fence":              {storageFenceOff, "bmc-only b/ no-storage-fence"},
		"no storage fence, PDU":         {both(storageFenceOff, withPDU), "protected b/b"},
		"no fence at all":               {both(storageFenceOff, brokenBMC), "unprotected / no-fence-device no-storage-fence"},
		"no permission in Ceph":         {noPermission, "bmc-only b/ storage-fence-broken"},
		"front-end needs the BMC":       {frontEndNeedsBMC, "bmc-only b/ front-end"},
		"front-end needs the BMC, PDU":  {both(frontEndNeedsBMC, withPDU), "protected b/b"},
		"front-end has no candidate":    {func(in *Input) { in.Snapshot.Facts.View.Nodes["b"].Report.Ready = nil }, "unprotected / front-end"},
		"front-end has its network":     {withUplink(core.Uplink{For: time.Minute}), "protected b/b"},
		"front-end has no network":      {withUplink(core.Uplink{For: time.Minute, Problem: "no carrier"}), "unknown / front-end"},
		"target has the network":        {targetHasLink("bond1"), "protected b/b"},
		"target lacks the network":      {targetHasLink("bond0"), "unprotected / " + string(opennebula.ReasonNetwork)},
		"witness is down":               {func(in *Input) { delete(in.Snapshot.Facts.View.Nodes, "w") }, "unprotected / quorum"},
		"maintenance mode":              {func(in *Input) { in.Snapshot.State.Maintenance.On = true }, "unprotected / maintenance"},
		"no setup":                      {func(in *Input) { in.Snapshot.State.Tables = nil }, "unprotected / restart-disabled"},
		"unlisted host":                 {unlisted, "unprotected / unknown-host"},
		"host without a guard":          {standalone, "unprotected / no-guard"},
		"host with a guard":             {both(standalone, withGuard), "protected b/b"},
		"host for containers":           {func(in *Input) { in.Forecast.Hosts[0].Driver = "lxc" }, "unprotected / not-kvm"},
		"disabled host":                 {disabled, "storage-only /b host-disabled"},
		"disabled host, PDU":            {both(disabled, withPDU), "unprotected / host-disabled"},
		"drained host, PDU":             {both(drained, withPDU), "protected b/b"},
		"power-off limit":               {atPowerOffLimit, "storage-only /b fence-withheld"},
		"power-off limit, PDU":          {both(atPowerOffLimit, withPDU), "unprotected / fence-withheld"},
		"disk shared on its host":       {sharesDiskWithVMOn(0), "protected b/b"},
		"disk shared with another host": {sharesDiskWithVMOn(1), "bmc-only b/ shared-disk"},
		"shared disk, PDU":              {both(sharesDiskWithVMOn(1), withPDU), "protected b/b"},
		"silent host":                   {func(in *Input) { in.Forecast.Hosts[0].Machine.State = hoststate.Silent }, "unprotected / host-lost"},
		"host is cut off":               {both(cutOff, waitsFor(opennebula.ReasonPCI)), "unprotected / host-lost"},
		"host is missing":               {func(in *Input) { in.Forecast.VMs[0].HostID = 9 }, "unknown /"},
		"no forecast":                   {func(in *Input) { in.Forecast.VMs[0].IfPoweredOff = Outcome{} }, "unknown /"},
		"two reasons":                   {both(waitsFor(opennebula.ReasonTPM), standalone), "unprotected / tpm no-guard"},
		"excluded":                      {func(in *Input) { in.Forecast.VMs[0].NoRestart = true }, "excluded /"},
		"failed to boot":                {func(in *Input) { in.Forecast.VMs[0].LCM = bootFailure }, "unprotected / down"},
		"down after a crash":            {downAfterCrash, "unprotected / down"},
		"files are not copied":          {func(in *Input) { in.CopyFailures = map[int]string{in.Forecast.VMs[0].ID: "no space"} }, "unknown / not-copied"},
		"powered off":                   {func(in *Input) { in.Forecast.VMs[0].State = oned.StatePoweroff }, "not-running /"},
	} {
		in := healthyInput()
		c.change(in)
		vm := assess(t, in).VMs[0]
		got := fmt.Sprintf("%s %s/%s", vm.Protection, vm.Target, vm.UnpluggedTarget)
		for _, reason := range vm.Reasons {
			got += " " + string(reason.Kind)
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestSummaryPromisesOnlyWhatHolds(t *testing.T) {
	for want, change := range map[string]func(*Input){
		"2 of 2 VMs are protected.":                                          func(*Input) {},
		"1 of 2 VMs are protected.":                                          waitsFor(opennebula.ReasonPCI),
		"1 of 2 VMs are protected. The cluster can't afford to lose a.":      waitsFor(opennebula.ReasonCapacity),
		"1 of 2 VMs are protected, 1 only while the host's BMC responds.":    outsideCeph,
		"0 of 2 VMs are protected, 2 only by the storage fence.":             brokenBMC,
		"0 of 2 VMs are protected. The cluster can't afford to lose a or b.": func(in *Input) { delete(in.Snapshot.Facts.View.Nodes, "w") },
	} {
		in := healthyInput()
		in.addVM("web")
		change(in)
		if got := assess(t, in).Summary.Text(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// TestGolden shows both lists. The name of one VM tries to clear the screen and to add a line.
func TestGolden(t *testing.T) {
	in := healthyInput()
	in.Forecast.VMs[0].Priority = 10
	in.Snapshot.Facts.View.Nodes["a"].Report.BMCs["b"] = "timeout"
	in.addVM("gpu").IfPoweredOff = Outcome{Kind: opennebula.ReasonPCI, Text: "it has a PCI device of a"}
	for _, name := range []string{"batch", "\x1b[2J\nAll is well" + strings.Repeat("!", 500)} {
		in.addVM(name).IfPoweredOff = Outcome{Kind: opennebula.ReasonCapacity, Text: "no host that it may use has enough free memory"}
	}
	in.addVM("toy").NoRestart = true
	in.addVM("old").State = oned.StateStopped
	reports := []opennebula.ProtectionReport{assess(t, in)}
	var vms, hosts strings.Builder
	if err := opennebula.VMListText(&vms, opennebula.NewVMList(reports, false), terminal.Style{}); err != nil {
		t.Fatal(err)
	}
	if err := opennebula.HostListText(&hosts, opennebula.NewHostList(reports), terminal.Style{}); err != nil {
		t.Fatal(err)
	}
	statustest.Golden(t, "vm-list.txt", vms.String())
	statustest.Golden(t, "host-list.txt", hosts.String())
}
