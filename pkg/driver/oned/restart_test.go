package oned

import (
	"reflect"
	"testing"
)

func TestNeeds(t *testing.T) {
	d, err := parseDetails(`<VM><ID>7</ID><DEPLOY_ID>one-7</DEPLOY_ID><TEMPLATE><CPU>0.25</CPU><MEMORY>512</MEMORY><AUTOMATIC_REQUIREMENTS>A = 1</AUTOMATIC_REQUIREMENTS>
<DISK><DISK_ID>0</DISK_ID><TYPE>RBD</TYPE><SOURCE>one/one-3</SOURCE><CLONE>YES</CLONE><TM_MAD>ceph</TM_MAD></DISK>
<DISK><DISK_ID>1</DISK_ID><TYPE>RBD</TYPE><SOURCE>ssd/one-4</SOURCE><CLONE>NO</CLONE></DISK>
<DISK><DISK_ID>2</DISK_ID><TYPE>fs</TYPE><DISK_TYPE>RBD</DISK_TYPE></DISK>
<DISK><DISK_ID>3</DISK_ID><TYPE>RBD</TYPE><SOURCE>one/one-5</SOURCE><SHAREABLE>YES</SHAREABLE></DISK>
<DISK><DISK_ID>4</DISK_ID><TYPE>FILE</TYPE><SOURCE>/var/lib/one/x</SOURCE><TM_MAD>ssh</TM_MAD></DISK><PCI><DEVICE>1</DEVICE></PCI></TEMPLATE>
<USER_TEMPLATE><SCHED_REQUIREMENTS>B = 2</SCHED_REQUIREMENTS><KEEPONE_PRIORITY> -3</KEEPONE_PRIORITY><KEEPONE_RESTART>No</KEEPONE_RESTART></USER_TEMPLATE></VM>`)
	want := Needs{
		Size: Size{512 << 10, 25}, Requirements: []string{"A = 1", "B = 2"}, PCI: true, Images: []string{"one/one-3-7-0", "ssd/one-4", "one/one-sys-7-2"},
		Drivers: []string{"ceph", "ssh"}, Priority: -3, NoRestart: true, SharedImages: []string{"one/one-5"}, WritesOutsideCeph: true,
	}
	if err != nil || !reflect.DeepEqual(d.Needs, want) || d.DeployID != "one-7" {
		t.Errorf("%+v, %v", d, err)
	}
}

func TestGroups(t *testing.T) {
	rules, err := parseGroups(`<VM_GROUP_POOL><VM_GROUP><ROLES><ROLE><NAME>db</NAME><POLICY>ANTI_AFFINED</POLICY><VMS>1,2</VMS><HOST_AFFINED>5,6</HOST_AFFINED></ROLE>
<ROLE><NAME>web</NAME><VMS>3</VMS><HOST_ANTI_AFFINED>7</HOST_ANTI_AFFINED></ROLE><ROLE><NAME>cache</NAME><VMS>4</VMS></ROLE></ROLES>
<TEMPLATE><AFFINED>web, cache</AFFINED><ANTI_AFFINED>db,web</ANTI_AFFINED></TEMPLATE></VM_GROUP></VM_GROUP_POOL>`)
	db := Rules{Apart: []int{3, 1, 2}, Only: []int{5, 6}}
	if want := (map[int]Rules{1: db, 2: db, 3: {With: []int{4, 3}, Apart: []int{1, 2}, Never: []int{7}}, 4: {With: []int{3, 4}}}); err != nil || !reflect.DeepEqual(rules, want) {
		t.Errorf("%+v, %v", rules, err)
	}
}

func TestMonitorPort(t *testing.T) {
	for conf, want := range map[string]int{
		"DB = [ PORT = 3306 ]\nNETWORK = [\r\n ADDRESS = \"::\",\n# PORT = 1,\n PORT    = 4200,\n]": 4200,
		"NETWORK=[PORT=\"5\"]":                         5,
		"NETWORK = [ THREADS = 8 ]\nDB = [ PORT = 1 ]": 0,
	} {
		if got := MonitorPort(conf); got != want {
			t.Errorf("%q: %d", conf, got)
		}
	}
}
