package protection

import (
	"context"
	"errors"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// fakeHypervisor runs each VM with the same devices.
type fakeHypervisor struct {
	devices       string
	mount         string // the type and the options
	err, linksErr error
	dumps         int
	kernel        string
	onLogin       func() // for the boot ID
}

func (h *fakeHypervisor) Dump(_ context.Context, vms []int) (map[int]string, error) {
	all := map[int]string{}
	for _, vm := range vms {
		h.dumps++
		all[vm] = "<domain><devices>" + h.devices + "</devices></domain>"
	}
	return all, h.err
}

func (h *fakeHypervisor) Mounts(_ context.Context, files []string) (map[string]libvirt.Mount, error) {
	kind, options, _ := strings.Cut(h.mount, " ")
	all := map[string]libvirt.Mount{}
	for _, file := range files {
		all[file] = libvirt.Mount{Type: kind, Options: strings.Split(options, ",")}
	}
	return all, nil
}

func (h *fakeHypervisor) Describe(context.Context) (libvirt.Description, error) {
	return libvirt.Description{Links: libvirt.Links{All: []string{"lo"}}, Stamp: "first"}, h.linksErr
}

func (h *fakeHypervisor) Deployments(context.Context, []string) (map[string]string, error) {
	return nil, nil
}

func (h *fakeHypervisor) Resolve(context.Context, []string) (map[string][]netip.Addr, error) {
	return nil, nil
}

func (h *fakeHypervisor) KernelBoot(context.Context) (string, error) {
	if h.onLogin != nil {
		h.onLogin()
	}
	return h.kernel, h.err
}

func (h *fakeHypervisor) inspector() *Inspector {
	return &Inspector{Reach: func(string) Hypervisor { return h }}
}

func TestOnlyWhatIsUnderstoodIsProtected(t *testing.T) {
	const (
		sharedMemory = `<shmem name='ring'/>`
		file         = `<disk type='file'><source file='/var/lib/one/datastores/0/0/disk.0'/></disk>`
	)
	timeout := errors.New("timeout")
	for name, c := range map[string]struct {
		host     fakeHypervisor
		portable string
		want     string
	}{
		"known device":        {fakeHypervisor{devices: "<video/>"}, "", "protected"},
		"unknown device":      {fakeHypervisor{devices: sharedMemory}, "", "unknown unknown-part"},
		"vouched by name":     {fakeHypervisor{devices: sharedMemory}, "shmem", "protected"},
		"vouched for all":     {fakeHypervisor{devices: sharedMemory}, "yes", "protected"},
		"vouched for another": {fakeHypervisor{devices: sharedMemory}, "serial", "unknown unknown-part"},
		"no libvirt":          {fakeHypervisor{err: timeout}, "yes", "unknown not-inspected"},
		"links are unknown":   {fakeHypervisor{linksErr: timeout}, "", "unknown not-inspected"},
		"CephFS":              {fakeHypervisor{devices: file, mount: "ceph rw"}, "", "protected"},
		"share not mounted":   {fakeHypervisor{devices: file, mount: "ext4 rw"}, "", "unknown unknown-part"},
		"NFS 3":               {fakeHypervisor{devices: file, mount: "nfs local_lock=none"}, "", "unprotected nfs-locks"},
		"NFS 3, local locks":  {fakeHypervisor{devices: file, mount: "nfs rw,local_lock=all"}, "", "protected"},
		"its host serves NFS": {fakeHypervisor{devices: file, mount: "nfs4 clientaddr=10.0.0.1,addr=10.0.0.1"}, "", "unknown unknown-part"},
		"NFS 4":               {fakeHypervisor{devices: file, mount: "nfs4 local_lock=none"}, "", "protected"},
	} {
		in := healthyInput()
		in.Forecast.VMs[0].Details.Needs = oned.Needs{Portable: strings.Fields(c.portable), NICs: []oned.NIC{{Bridge: "br0"}}}
		in.Inspected = c.host.inspector().Inspect(t.Context(), in.Forecast)
		vm := assess(t, in).VMs[0]
		got := string(vm.Protection)
		for _, reason := range vm.Reasons {
			got += " " + string(reason.Kind)
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestProtectionNeedsAPassedTrialOnEachTarget(t *testing.T) {
	for want, result := range map[string]libvirt.TrialResult{
		"keepone has not finished a trial start on b yet":  {},
		"keepone can't prepare a trial start on b: no key": {Outcome: libvirt.TrialInconclusive, Text: "no key"},
	} {
		in := healthyInput()
		in.Forecast.VMs[0].IfCutOff.Trial = result
		if vm := assess(t, in).VMs[0]; vm.Protection != opennebula.ProtectionUnknown || vm.Reasons[0].Text != want {
			t.Errorf("got %+v, want %q", vm, want)
		}
	}
}

func TestDomainIsReadAgainAfterAChangeOrAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := &fakeHypervisor{}
		inspector, forecast := host.inspector(), healthyInput().Forecast
		expectDumps := func(want int) {
			t.Helper()
			inspector.Inspect(t.Context(), forecast)
			if host.dumps != want {
				t.Fatalf("%d dumps, want %d", host.dumps, want)
			}
		}
		expectDumps(1)
		expectDumps(1)
		forecast.VMs[0].HostID = 1
		expectDumps(2)
		time.Sleep(domainLifetime)
		expectDumps(3)
	})
}

func TestMissingLinks(t *testing.T) {
	forecast := healthyInput().Forecast
	forecast.VMs[0].Details.Needs.NICs = []oned.NIC{{Bridge: "onebr1", Device: "bond1"}, {Bridge: "dmz"}, {Bridge: "private"}}
	complete := libvirt.Links{All: []string{"onebr1", "bond1", "dmz", "private"}, Connected: []string{"onebr1", "dmz"}}
	bare := libvirt.Links{All: []string{"lo"}}
	lacking := MissingLinks{1: {"bond1", "dmz"}}
	var missing MissingLinks
	for _, step := range []struct {
		name  string
		links map[int]libvirt.Links
		want  MissingLinks
	}{
		{"first inspection", map[int]libvirt.Links{0: complete, 1: bare}, lacking},
		{"the target does not respond", map[int]libvirt.Links{0: complete}, lacking},
		{"the VM's host is lost", map[int]libvirt.Links{1: bare}, lacking},
		{"repaired", map[int]libvirt.Links{1: complete}, MissingLinks{}},
	} {
		missing = missing.Update(forecast, step.links)
		if !reflect.DeepEqual(missing, step.want) {
			t.Fatalf("%s: %v, want %v", step.name, missing, step.want)
		}
	}
}
