package oned

import (
	"fmt"
	"testing"
)

// ordinaryDomain has the elements that OpenNebula and libvirt give a VM from the marketplace on Ceph. The verbs take more
// settings, boot settings and devices.
const ordinaryDomain = `<domain type='kvm' id='4'><name>one-7</name><uuid>0c1d</uuid><title>web</title>
<metadata><one:vm xmlns:one="http://opennebula.org/xmlns/libvirt/1.0"><one:name>web</one:name></one:vm></metadata>
<memory>786432</memory><currentMemory>786432</currentMemory><vcpu placement='static'>1</vcpu><cputune><shares>100</shares></cputune>
<resource><partition>/machine</partition></resource><features><acpi/></features><cpu mode='host-passthrough'/><clock offset='utc'/>
<on_poweroff>destroy</on_poweroff><on_reboot>restart</on_reboot><on_crash>destroy</on_crash><seclabel model='apparmor'/>%s
<os><type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type><boot dev='hd'/>%s</os>
<devices><emulator>/usr/bin/qemu-kvm-one</emulator>
<disk type='network' device='disk'><source protocol='rbd' name='one/one-1-7-0' index='2'><host name='n1'/></source></disk>
<disk type='file' device='cdrom'><source file='/var/lib/one//datastores/0/7/disk.1' index='1'/><readonly/></disk>
<controller type='scsi' model='virtio-scsi'/><controller type='usb'/><controller type='pci'/><controller type='virtio-serial'/>
<interface type='bridge'><mac address='02:00:0a:00:00:05'/><source bridge='br0'/><target dev='one-7-0'/></interface>
<serial type='pty'><source path='/dev/pts/1'/></serial><console type='pty' tty='/dev/pts/1'/>
<channel type='unix'><source mode='bind' path='/run/libvirt/qemu/channel/4-one-7/org.qemu.guest_agent.0'/></channel>
<input type='mouse' bus='ps2'/><input type='keyboard' bus='ps2'/><graphics type='vnc' port='5907' listen='0.0.0.0'/>
<audio id='1' type='none'/><video><model type='cirrus'/></video><memballoon model='virtio'/>%s</devices></domain>`

func TestOnlyWhatIsKnownIsPortable(t *testing.T) {
	d := Details{Needs: Needs{Images: []string{"one/one-1-7-0"}, Drivers: []string{"ceph"}, NICs: []NIC{{MAC: "02:00:0A:00:00:05"}}}}
	for want, c := range map[string]struct{ setting, boot, device string }{
		"[] []":                         {},
		"[] [/ds/0/7/disk.2]":           {device: `<disk type='file'><source file='/ds/0/7/disk.2'/></disk>`},
		"[] [/ds/0/7/web_VARS.fd]":      {boot: `<loader type='pflash'>/usr/share/OVMF/OVMF_CODE.fd</loader><nvram>/ds/0/7/web_VARS.fd</nvram>`},
		"[disk (/ds/0/17/disk.0)] []":   {device: `<disk type='file'><source file='/ds/0/17/disk.0'/></disk>`},
		"[disk (/srv/a.iso)] []":        {device: `<disk type='file' device='cdrom'><source file='/srv/a.iso'/><readonly/></disk>`},
		"[disk (rbd/data)] []":          {device: `<disk type='network'><source protocol='rbd' name='rbd/data'/></disk>`},
		"[filesystem (/srv)] []":        {device: `<filesystem type='mount'><source dir='/srv'/></filesystem>`},
		"[hostdev (usb)] []":            {device: `<hostdev mode='subsystem' type='usb'/>`},
		"[interface (bridge 52:54)] []": {device: `<interface type='bridge'><mac address='52:54'/></interface>`},
		"[serial (/dev/ttyS0)] []":      {device: `<serial type='dev'><source path='/dev/ttyS0'/></serial>`},
		"[graphics (10.0.0.1)] []":      {device: `<graphics type='spice' listen='10.0.0.1'/>`},
		"[rng (/dev/hwrng)] []":         {device: `<rng><backend model='random'>/dev/hwrng</backend></rng>`},
		"[kernel (/boot/vmlinuz)] []":   {boot: `<kernel>/boot/vmlinuz</kernel>`},
		"[hugepages numatune] []":       {setting: `<memoryBacking><hugepages/></memoryBacking><numatune/>`},
		"[commandline] []":              {setting: `<qemu:commandline><qemu:arg value='-fw_cfg'/><qemu:arg value='name=a,file=/a'/></qemu:commandline>`},
		"[later setting device] []":     {setting: `<later/>`, boot: `<setting/>`, device: `<device/>`},
	} {
		domain, err := d.ReadDomain(7, fmt.Sprintf(ordinaryDomain, c.setting, c.boot, c.device))
		if got := fmt.Sprint(domain.Unknown, domain.Files); err != nil || got != want {
			t.Errorf("got %s, %v, want %s", got, err, want)
		}
	}
}
