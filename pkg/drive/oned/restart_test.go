package oned

import (
	"bytes"
	"compress/zlib"
	"context"
	"encoding/base64"
	"io"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"
)

const (
	twoHosts = `<HOST_POOL><HOST><ID>3</ID><NAME>kvm7.example.org</NAME><STATE>2</STATE><VM_MAD>kvm</VM_MAD><CLUSTER_ID>100</CLUSTER_ID>
<HOST_SHARE><MEM_USAGE>1024</MEM_USAGE><CPU_USAGE>150</CPU_USAGE><MAX_MEM>4096</MAX_MEM><MAX_CPU>800</MAX_CPU></HOST_SHARE><VMS><ID>4</ID><ID>11</ID></VMS>
<TEMPLATE><NAME>other</NAME><RACK><![CDATA[row/2]]></RACK><TAG>a</TAG><TAG>b</TAG><SPEED>2.5</SPEED><KEEPONE_LOST>yes</KEEPONE_LOST></TEMPLATE></HOST>
<HOST><ID>4</ID><NAME>new</NAME><STATE>0</STATE><CLUSTER_ID>0</CLUSTER_ID><HOST_SHARE/><VMS/><TEMPLATE/></HOST></HOST_POOL>`
	clusters = `<CLUSTER_POOL><CLUSTER><ID>100</ID><TEMPLATE><ZONE>cellar</ZONE></TEMPLATE></CLUSTER></CLUSTER_POOL>`
)

func firstOffer(t testing.TB) Offer {
	t.Helper()
	all, err := parseOffers(twoHosts, clusters)
	if err != nil || len(all) != 2 || all[1].Lost {
		t.Fatalf("%+v, %v", all, err)
	}
	return all[0]
}

func TestOffers(t *testing.T) {
	if o := firstOffer(t); o.ID != 3 || o.Free != (Size{3072, 650}) || !o.Lost || o.Cluster != 100 || o.Driver != "kvm" || !slices.Equal(o.VMs, []int{4, 11}) {
		t.Errorf("%+v", o)
	}
}

func TestRequirements(t *testing.T) {
	o := firstOffer(t)
	for want, all := range map[bool][]string{
		true: {
			"", `(CLUSTER_ID = 100) & !(PIN_POLICY = PINNED)`, `ID="3"`, `NAME = "kvm*"`, `RACK = "r*2"`, `ZONE = cellar`, `TAG @> b`, `SPEED > 2.1`, `SPEED = 2`,
			`MAX_CPU > 799 & MEM_USAGE < 2000`, `CURRENT_VMS = 11`, `CURRENT_VMS != 5`, `ID = 9 | ID = 3`, `ID ! = 4`, `NAME = "kvm[!0-6]*"`, `!ID = 4 & ID = 3`,
		},
		false: {
			`NAME = other`, `MISSING != 1`, `MISSING != x`, `TAG = b`, `SPEED > 2`, `CURRENT_VMS != 4`, `RACK = ""`, `RACK != ""`, `RACK > 1`,
			`ID = 3 | ID = 4 & ID = 5`, // from left to right
		},
	} {
		for _, text := range all {
			if met, err := o.Meets(text); met != want || err != nil {
				t.Errorf("%s: %t, %v", text, met, err)
			}
		}
	}
	for _, text := range []string{`ID =`, `(ID = 3`, `ID = 3)`, `ID == 3`, `ID = 3 && ID = 3`, `NAME > x`, `"/HOST/ID" = 3`, `ID = 3 | ä`, strings.Repeat("(", 20000)} {
		if met, err := o.Meets(text); met || err == nil {
			t.Errorf("%.40s: %t, %v", text, met, err)
		}
	}
}

func FuzzRequirements(f *testing.F) {
	o := firstOffer(f)
	f.Add(`(CLUSTER_ID = 100 | NAME != "kvm[1-3]*") & !(SPEED < 1.5)`)
	f.Fuzz(func(t *testing.T, text string) {
		if met, err := o.Meets(text); met && err != nil {
			t.Errorf("%q is met, and wrong: %v", text, err)
		}
	})
}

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
		Drivers: []string{"ceph", "ssh"}, Priority: -3, NoRestart: true,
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

// TestReportLost: the second message has the time 0, which passes also if the host's clock was ahead.
func TestReportLost(t *testing.T) {
	messages := make(chan string, 2)
	c := New(Options{MonitorPort: 4200, Dial: func(_ context.Context, _, address string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go func() {
			text, _ := io.ReadAll(theirs) // the test shows what is missing
			messages <- address[strings.LastIndex(address, ":"):] + " " + string(text)
		}()
		return ours, nil
	}})
	if err := c.ReportLost(t.Context(), 3, []int{9}); err != nil {
		t.Fatal(err)
	}
	words := strings.Fields(min(<-messages, <-messages))
	packed, _ := base64.StdEncoding.DecodeString(words[5]) // zlib refuses a wrong text
	r, err := zlib.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	payload, _ := io.ReadAll(r)
	if got := strings.Join(words[:5], " ") + " " + string(payload); got != ":4200 STATE_VM SUCCESS 3 0 VM=[ID=9,STATE=\"UNCHANGED\"]\nSYNC_STATE=yes\nMISSING_STATE=UNKNOWN\n" {
		t.Errorf("%q", got)
	}
	if err := c.ReportRunning(t.Context(), 3, 9, "x\"]\nSYNC_STATE=yes"); err == nil {
		t.Error("a name with a quote was sent")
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
