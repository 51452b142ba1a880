package oned

import (
	"fmt"
	"testing"
)

// ordinaryDomain has the elements that OpenNebula and libvirt give a VM from the marketplace on Ceph. The verbs take more
// settings, boot settings and devices.
const ordinaryDomain = `<domain type='kvm' id='4'><name>one-7</name><uuid>0c1d</uuid><title>web</title>
<metadata><one:vm xmlns:one="http://opennebula.org/xmlns/libvirt/1.0"><one:name>web</one:name>
<one:system_datastore>/ds/0/7</one:system_datastore></one:vm></metadata>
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

func TestDomainListsTheFilesThatItWrites(t *testing.T) {
	const disks = `<disk type='file'><source file='/ds/0/7/disk.2'/></disk><disk type='block'><source dev='/dev/sdb'/></disk>`
	domain, err := Details{}.ReadDomain(7, fmt.Sprintf(ordinaryDomain, "", "<nvram>/ds/0/7/web_VARS.fd</nvram>", disks))
	if got := fmt.Sprint(domain.Files, " ", domain.Variables, " ", domain.Directory); err != nil || got != "[/ds/0/7/disk.2 /dev/sdb] /ds/0/7/web_VARS.fd /ds/0/7" {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestMonitorsMayHavePorts(t *testing.T) {
	access := CephAccess{Monitors: "n1 n2.example.org:3300 10.0.0.3:6789 [fd00::4]:6789 fd00::5"}
	if got := fmt.Sprint(access.MonitorNames()); got != "[n1 n2.example.org 10.0.0.3 fd00::4 fd00::5]" {
		t.Errorf("got %s", got)
	}
}
