package oned

import (
	"fmt"
	"testing"
)

func TestPartsThatWriteOutsideOfCeph(t *testing.T) {
	d := Details{Needs: Needs{Images: []string{"one/one-1-7-0"}, Portable: []string{"yes"}}}
	const ownImage = `<source protocol='rbd' name='one/one-1-7-0'/>`
	for name, c := range map[string]struct{ setting, boot, device, want string }{
		"an ordinary VM":         {},
		"a disk on NFS":          {device: `<disk type='file' device='disk'><source file='/mnt/nas/data.qcow2'/></disk>`, want: "disk"},
		"a file of its own":      {device: `<disk type='file' device='disk'><source file='/ds/0/7/disk.2'/></disk>`, want: "disk"},
		"a block device":         {device: `<disk type='block' device='lun'><source dev='/dev/sdb'/></disk>`, want: "disk"},
		"an iSCSI disk":          {device: `<disk type='network'><source protocol='iscsi' name='one/one-1-7-0'/></disk>`, want: "disk"},
		"another RBD image":      {device: `<disk type='network'><source protocol='rbd' name='rbd/data'/></disk>`, want: "disk"},
		"a block copy":           {device: `<disk type='network'>` + ownImage + `<mirror type='file'/></disk>`, want: "disk"},
		"a read-only disk":       {device: `<disk type='file' device='disk'><source file='/srv/a'/><readonly/></disk>`},
		"an empty drive":         {device: `<disk type='file' device='cdrom'/>`},
		"virtiofs":               {device: `<filesystem type='mount'><source dir='/mnt/nas/data'/></filesystem>`, want: "filesystem"},
		"a read-only directory":  {device: `<filesystem type='mount'><source dir='/srv'/><readonly/></filesystem>`},
		"a device of the host":   {device: `<hostdev mode='subsystem' type='scsi'/>`, want: "hostdev"},
		"a TPM":                  {device: `<tpm model='tpm-crb'/>`, want: "tpm"},
		"added memory":           {device: `<memory model='dimm'/>`},
		"persistent memory":      {device: `<memory model='nvdimm'/>`, want: "memory"},
		"a serial port":          {device: `<serial type='dev'><source path='/dev/ttyS0'/></serial>`},
		"a later device":         {device: `<later/>`, want: "later"},
		"a later setting":        {setting: `<later/>`, want: "later"},
		"a drive as an argument": {setting: `<qemu:commandline><qemu:arg value='-drive'/><qemu:arg value='file=/a'/></qemu:commandline>`, want: "commandline"},
		"a CPU as an argument":   {setting: `<qemu:commandline><qemu:arg value='-cpu'/><qemu:arg value='host'/></qemu:commandline>`},
		"libvirt's variables":    {boot: `<nvram>/var/lib/libvirt/qemu/nvram/one-7_VARS.fd</nvram>`},
		"variables on a share":   {boot: `<nvram>/mnt/nas/vars.fd</nvram>`, want: "nvram"},
	} {
		domain, err := d.ReadDomain(7, fmt.Sprintf(ordinaryDomain, c.setting, c.boot, c.device))
		if err != nil || domain.WritesOutside != c.want {
			t.Errorf("%s: %q, %v, want %q", name, domain.WritesOutside, err, c.want)
		}
	}
}
