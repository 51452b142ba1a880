package trial

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// runningDomain has the elements that OpenNebula and libvirt give a VM on Ceph. It takes the ID, and more settings, boot settings
// and devices.
const runningDomain = `<domain type='kvm' id='4'><name>one-%[1]d</name><uuid>0c1d%[1]d</uuid><title>web %[1]d</title>
<memory>78643%[1]d</memory><vcpu placement='static'>%[1]d</vcpu><cputune><shares>%[1]d00</shares><emulatorpin cpuset='%[1]d'/></cputune>
<features><acpi/></features><cpu mode='custom'><model fallback='forbid'>EPYC-Rome</model><topology sockets='%[1]d'/></cpu>
<seclabel type='dynamic' model='apparmor'><label>libvirt-%[1]d</label></seclabel>%[2]s
<os><type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type><boot dev='hd'/>%[3]s</os>
<devices><emulator>/usr/bin/qemu-kvm-one</emulator>
<disk type='network' device='disk'><driver name='qemu' type='raw' cache='none'/><auth username='libvirt'><secret type='ceph' uuid='c0ffee'/></auth>
<source protocol='rbd' name='one/one-1-%[1]d-0' index='2'><host name='n1' port='6789'/><host name='fd00::2' port='6789'/></source>
<target dev='vda' bus='virtio'/><alias name='virtio-disk0'/></disk>
<disk type='file' device='cdrom'><source file='/var/lib/one//datastores/0/%[1]d/disk.1'/><target dev='hda' bus='ide'/><readonly/></disk>
<controller type='scsi' model='virtio-scsi'><driver queues='%[1]d'/></controller><controller type='pci'/>
<interface type='bridge'><mac address='02:00:0a:00:00:0%[1]d'/><source bridge='onebr%[1]d'/><target dev='one-%[1]d-0'/><model type='virtio'/></interface>
<serial type='pty'><source path='/dev/pts/%[1]d'/></serial>
<channel type='unix'><source mode='bind' path='/run/libvirt/qemu/channel/4-one-%[1]d/agent'/><target type='virtio' name='agent' state='connected'/></channel>
<graphics type='vnc' port='590%[1]d' listen='0.0.0.0' passwd='hush'><listen type='address' address='0.0.0.0'/></graphics>
<video><model type='cirrus'/></video>%[4]s</devices></domain>`

type parts struct{ setting, boot, device string }

func vmWith(id int, p parts) VM {
	details := &oned.Details{Needs: oned.Needs{NICs: []oned.NIC{{MAC: fmt.Sprint("02:00:0A:00:00:0", id)}}}}
	return VM{ID: id, Details: details, Running: fmt.Sprintf(runningDomain, id, p.setting, p.boot, p.device), Mounts: map[string]libvirt.Mount{}}
}

func standInOf(t *testing.T, vm VM) StandIn {
	t.Helper()
	s, err := NewStandIn(vm)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestStandInHasWhatAHostMustProvideAndNothingOfTheVM(t *testing.T) {
	s := standInOf(t, vmWith(7, parts{}))
	text := fmt.Sprintf("%+v", s.Trial())
	for _, want := range []string{
		"qemu-kvm-one", "EPYC-Rome", "pc-i440fx-7.2", "c0ffee", `<host name="n1"`, `<listen type="none"/>`, `<interface type="ethernet"><model type="virtio"/>`,
		"one/" + libvirt.TrialScratch + " Options:[--id libvirt -m n1:6789,[fd00::2]:6789]",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("it lacks %s: %s", want, text)
		}
	}
	for _, own := range []string{"one-7", "one-1-7", "/7/", "0c1d", "5907", "hush", "onebr", "02:00", "/dev/pts", "emulatorpin"} {
		if strings.Contains(text, own) {
			t.Errorf("it has the VM's %s: %s", own, text)
		}
	}
	if other := standInOf(t, vmWith(8, parts{})); other.Kind != s.Kind || len(s.Untried) > 0 {
		t.Errorf("it leaves out %v, or differs from that of another VM:\n%s\n%s", s.Untried, s.Trial().Domain, other.Trial().Domain)
	}
}

func TestStandInFollowsTheNextStart(t *testing.T) {
	vm := vmWith(7, parts{device: `<disk type='network'><source protocol='rbd' name='attached/one-9'/><target bus='scsi'/></disk>`})
	vm.Deployed = `<domain type='kvm' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'><os><type machine='pc'>hvm</type></os>
		<devices><emulator>/usr/bin/qemu-kvm-one</emulator></devices><devices><watchdog model='i6300esb'/></devices>
		<qemu:commandline><qemu:arg value='-fw_cfg'/><qemu:arg value='name=a,file=/a'/></qemu:commandline></domain>`
	vm.Details.Needs.CPUModel = "Skylake-Server"
	text := standInOf(t, vm).Trial().Domain
	for _, want := range []string{`machine="pc"`, "i6300esb", "attached/", "Skylake-Server", "xmlns:qemu", `<qemu:arg value="name=a,file=/a"/>`} {
		if !strings.Contains(text, want) {
			t.Errorf("it lacks %s: %s", want, text)
		}
	}
}

func TestPartsThatWouldTakeSomethingAreLeftOut(t *testing.T) {
	plain := standInOf(t, vmWith(7, parts{}))
	for want, p := range map[string]parts{
		"[filesystem (/srv)]":           {device: `<filesystem type='mount'><source dir='/srv'/></filesystem>`},
		"[hostdev (usb)]":               {device: `<hostdev mode='subsystem' type='usb'/>`},
		"[interface (udp 52:54)]":       {device: `<interface type='udp'><mac address='52:54'/></interface>`},
		"[serial (/dev/ttyS0)]":         {device: `<serial type='dev'><source path='/dev/ttyS0'/></serial>`},
		"[channel (/run/peer)]":         {device: `<channel type='unix'><source mode='connect' path='/run/peer'/></channel>`},
		"[disk (iqn.2020-01.org:db/1)]": {device: `<disk type='network'><source protocol='iscsi' name='iqn.2020-01.org:db/1'/></disk>`},
		"[tpm (passthrough)]":           {device: `<tpm><backend type='passthrough'/></tpm>`},
		"[rng (egd)]":                   {device: `<rng><backend model='egd'/></rng>`},
		"[memory (nvdimm)]":             {device: `<memory model='nvdimm'/>`},
		"[hugepages numatune]":          {setting: `<memoryBacking><hugepages/></memoryBacking><numatune/>`},
		"[commandline]":                 {setting: `<qemu:commandline><qemu:arg value='-drive'/><qemu:arg value='file=/a'/></qemu:commandline>`},
		"[later device]":                {setting: `<later/>`, device: `<device/>`},
	} {
		if s := standInOf(t, vmWith(7, p)); fmt.Sprint(s.Untried) != want || s.Kind != plain.Kind {
			t.Errorf("it leaves out %v, want %s: %s", s.Untried, want, s.Trial().Domain)
		}
	}
}

func TestFilesAreCheckedAndNeverOpened(t *testing.T) {
	const image = "/ds/1/0123456789abcdef0123456789abcdef"
	nfs := libvirt.Mount{Type: "nfs4", Identity: "4711"}
	for name, c := range map[string]struct {
		file, inside string
		mount        libvirt.Mount
		want         string
	}{
		"on NFS":            {"/ds//100/7/disk.0.snap/0", "", nfs, "[stat -L -c %i /ds//100/7/disk.0.snap/0] 4711"},
		"its scratch file":  {"/ds/100/7/disk.0", "", nfs, "/ds/100/." + libvirt.TrialScratch},
		"a backing file":    {"/ds/100/7/disk.0", "<backingStore type='file'><source file='" + image + "'/></backingStore>", nfs, "[test -r " + image + "]"},
		"an ISO image":      {"/srv/a.iso", "<readonly/>", libvirt.Mount{}, "[test -r /srv/a.iso]"},
		"a logical volume":  {"/ds/100/7/disk.0", "", libvirt.Mount{Type: libvirt.BlockDevice, Identity: "/dev/vg-one-100/lv-one-7-0"}, "vgs vg-one-100]"},
		"another device":    {"/dev/sdb", "", libvirt.Mount{Type: libvirt.BlockDevice, Identity: "/dev/sdb"}, "[disk (/dev/sdb)]"},
		"a local directory": {"/ds/100/7/disk.0", "", libvirt.Mount{Type: "ext4"}, "[file (/ds/100/7/disk.0 on ext4)]"},
		"encrypted":         {"/ds/100/7/disk.0", "<encryption><secret uuid='aaaa'/></encryption>", nfs, "secret-dumpxml aaaa]"},
	} {
		vm := vmWith(7, parts{device: fmt.Sprintf("<disk type='file'><source file='%s'/>%s<target bus='virtio'/></disk>", c.file, c.inside)})
		vm.Mounts[c.file] = c.mount
		s := standInOf(t, vm)
		if got := fmt.Sprint(s.Untried, s.trial); !strings.Contains(got, c.want) || strings.Contains(s.Trial().Domain, c.file) {
			t.Errorf("%s: %s, want %s: %s", name, got, c.want, s.Trial().Domain)
		}
	}
}

func TestVariablesAndTPMAreNewOnes(t *testing.T) {
	vm := vmWith(7, parts{boot: `<nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>/var/lib/libvirt/qemu/nvram/one-7_VARS.fd</nvram>`})
	vm.Deployed = `<domain><os firmware='efi'><type/></os><devices><tpm><backend type='emulator'/></tpm></devices></domain>`
	if s := standInOf(t, vm); fmt.Sprint(s.Untried) != "[nvram (/var/lib/libvirt/qemu/nvram/one-7_VARS.fd) tpm (emulator)]" {
		t.Errorf("without a copy it leaves out %v", s.Untried)
	}
	vm.Details.Firmware = "UEFI"
	vm.Details.TPM = "tpm-crb"
	s := standInOf(t, vm)
	tried := s.Trial()
	if len(s.Untried) > 0 || strings.Contains(tried.Domain, "one-7") || !strings.Contains(tried.Domain, "<tpm>") || !strings.HasSuffix(tried.Variables, "4M.fd") {
		t.Errorf("it leaves out %v: %+v", s.Untried, tried)
	}
}

func BenchmarkNewStandIn(b *testing.B) {
	vm := vmWith(7, parts{})
	vm.Deployed = vm.Running
	for b.Loop() {
		if _, err := NewStandIn(vm); err != nil {
			b.Fatal(err)
		}
	}
}
