package protection

import (
	"errors"
	"fmt"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/trial"
)

// store applies the commands of the input's inspection to its State.
func store(t *testing.T, in *Input) {
	t.Helper()
	commands, err := in.Inspected.Commands(&in.Snapshot.State, in.Service, in.Forecast, trial.Results{})
	for _, command := range commands {
		if err == nil {
			in.Snapshot.State, err = core.Apply(in.Snapshot.State, core.Entry{Command: command})
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestWritesAreStoredUntilTheNextInspection(t *testing.T) {
	in := healthyInput()
	in.Forecast.VMs[0].Details.Needs.Portable = []string{"yes"}
	silent := fakeHypervisor{err: errors.New("timeout")}
	for _, step := range []struct {
		name string
		host fakeHypervisor
		want string
	}{
		{"never read", silent, " false"},
		{"only Ceph", fakeHypervisor{}, " true"},
		{"no response", silent, " true"},
		{"a share", fakeHypervisor{devices: `<filesystem type='mount'/>`}, "filesystem true"},
		{"no response again", silent, "filesystem true"},
		{"variables in a shared directory", fakeHypervisor{devices: `</devices><os><nvram>/ds/0/0/a_VARS.fd</nvram></os><devices>`}, "nvram true"},
		{"removed", fakeHypervisor{}, " true"},
	} {
		in.Inspected = step.host.inspector().Inspect(t.Context(), in.Forecast)
		store(t, in)
		part, isKnown := opennebula.WritesOf(&in.Snapshot.State, in.Service).Of(0)
		if got := fmt.Sprintf("%s %t", part, isKnown); got != step.want {
			t.Errorf("%s: %q, want %q", step.name, got, step.want)
		}
	}
	in.Forecast.VMs = nil
	store(t, in)
	if _, isKnown := opennebula.WritesOf(&in.Snapshot.State, in.Service).Of(0); isKnown {
		t.Error("a deleted VM keeps its entry, although a rollback can give its ID to another one")
	}
}

func TestHostWithTheNameOfAnotherMachineIsForeign(t *testing.T) {
	in := healthyInput()
	name := in.Forecast.Hosts[0].Name
	machine, _ := in.Snapshot.State.Spec.MachineOf(name)
	var boot core.BootID
	expect := func(host string) Heartbeat {
		if host != name {
			return Heartbeat{}
		}
		return Heartbeat{Machine: machine, Boot: boot}
	}
	for _, step := range []struct {
		name      string
		host      fakeHypervisor
		isForeign bool
	}{
		{"the same kernel", fakeHypervisor{kernel: "k1"}, false},
		{"a reboot before the login", fakeHypervisor{kernel: "k2", onLogin: func() { boot = "k2/b" }}, false},
		{"no login", fakeHypervisor{err: errors.New("timeout")}, false},
		{"another kernel", fakeHypervisor{kernel: "other"}, true},
		{"no login again", fakeHypervisor{err: errors.New("timeout")}, true},
		{"the address is corrected", fakeHypervisor{kernel: "k1"}, false},
	} {
		boot = "k1/a"
		inspector := step.host.inspector()
		inspector.Expect = expect
		in.Inspected = inspector.Inspect(t.Context(), in.Forecast)
		store(t, in)
		if _, isKnown := opennebula.MachineOf(&in.Snapshot.State, name); isKnown == step.isForeign {
			t.Errorf("%s: it counts as %s: %t", step.name, machine, isKnown)
		}
		if vm := assess(t, in).VMs[0]; hasKind(vm.Reasons, opennebula.ReasonUnknownHost) != step.isForeign {
			t.Errorf("%s: %+v", step.name, vm)
		}
	}
}

func TestVMIsNotProtectedIfAMissingLinkCannotBeStored(t *testing.T) {
	for _, c := range []struct {
		missing int
		want    opennebula.Protection
	}{{20, opennebula.ProtectionFull}, {maxMissingLinks/3 + 1, opennebula.ProtectionUnknown}} {
		in := healthyInput()
		vm := &in.Forecast.VMs[0]
		var names []string
		for i := range c.missing {
			names = append(names, fmt.Sprintf("vlan%04d", i))
			vm.Details.Needs.NICs = append(vm.Details.Needs.NICs, oned.NIC{Device: names[i]})
		}
		const bare = 2 // not the VM's target
		in.Forecast.Hosts = append(in.Forecast.Hosts, Host{Offer: oned.Offer{Host: oned.Host{ID: bare, Name: "kvm7"}}})
		in.Inspected.Links = map[int]libvirt.Links{0: {All: names}, 1: {All: names}, bare: {All: []string{"lo"}}}
		store(t, in)
		vm.Details.Needs.NICs = vm.Details.Needs.NICs[c.missing-1:]
		isAvoided := MissingLinksOf(&in.Snapshot.State, in.Service).For(vm.Details.Needs, bare) != ""
		if got := assess(t, in).VMs[0].Protection; got != c.want || isAvoided != (c.want == opennebula.ProtectionFull) {
			t.Errorf("%d missing interfaces: %s, and the restart avoids the host: %t", c.missing, got, isAvoided)
		}
	}
}
