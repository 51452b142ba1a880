package lun

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unsafe"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

func TestHeaderOfSGIO(t *testing.T) {
	if h := (sgHeader{}); unsafe.Sizeof(uintptr(0)) == 8 && (unsafe.Sizeof(h) != 88 || unsafe.Offsetof(h.status) != 64) {
		t.Errorf("it has %d bytes, and its status at %d", unsafe.Sizeof(h), unsafe.Offsetof(h.status))
	}
}

func TestFirstBlock(t *testing.T) {
	want, block := Header{WWN: strings.Repeat("6", 32), Size: 1 << 40, Epoch: 7, Started: 6, Making: "2026-01-02T03:04:05Z"}, make([]byte, 4096)
	if got, err := parseHeader(block); got != nil || err != nil {
		t.Errorf("zeros are %+v, %v", got, err)
	}
	if err := want.encode(block); err != nil {
		t.Fatal(err)
	}
	if got, err := parseHeader(block); err != nil || *got != want {
		t.Fatalf("%+v, %v", got, err)
	}
	for change, cause := range map[[2]string]string{{`"Epoch":7`, `"Epoch":1`}: "damaged", {"lun 1", "lun 2"}: "later version"} {
		if _, err := parseHeader([]byte(strings.Replace(string(block), change[0], change[1], 1))); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%v: %v", change, err)
		}
	}
}

// A header with the longest names and numbers fits into the smallest block.
func TestLongestFirstBlock(t *testing.T) {
	u := Unit{spec: core.VolumeSpec{LUN: core.SCSIPrefix + strings.Repeat("1", 250), Owner: strings.Repeat("o", 127)}}
	u.id = idOf(u.spec)
	order, err := json.Marshal(storage.Rollback{To: 1 << 43, Name: strings.Repeat("s", 100), Saved: "before-rollback-20260102-030405", Begun: true})
	if err != nil {
		t.Fatal(err)
	}
	h := u.Own(Header{Size: 1 << 50, Epoch: 1 << 31, Started: 1 << 31, Group: "keepone_" + u.id, ThinSize: 1 << 50, Rollback: string(order)})
	if err := h.encode(make([]byte, headerSize)); err != nil {
		t.Error(err)
	}
	if ownerTag(u.spec.Owner+"a") == ownerTag(u.spec.Owner+"b") {
		t.Error("two long owners have one tag")
	}
}

func TestOwnerOfTheFirstBlock(t *testing.T) {
	u := Unit{spec: core.VolumeSpec{Owner: "ours/one"}}
	for owner, refused := range map[string]bool{"ours/one": false, "": false, "ours/two": true, "theirs/one": true} {
		if err := u.checkOwner(Header{Owner: owner}); (err != nil) != refused {
			t.Errorf("the volume of %q: %v", owner, err)
		}
	}
}

// identityPage returns page 0x83 with designators in hexadecimal digits.
func identityPage(t *testing.T, designators ...string) []byte {
	t.Helper()
	all := strings.Join(designators, "")
	page, err := hex.DecodeString(fmt.Sprintf("0083%04x%s", len(all)/2, all))
	if err != nil {
		t.Fatal(err)
	}
	return page
}

const (
	portNAA  = "01930008" + "5000000000000001"
	shortNAA = "01030008" + "5001405aabbccdde"
	localNAA = "01030008" + "3000000100000001"
	longEUI  = "01020010" + "0123456789abcdef6c9ce90011223344"
	vendorID = "02010014" + "49455420202020203030302f3030303120000000" // "IET     000/0001 ", and zeros
)

func TestIdentity(t *testing.T) {
	for want, page := range map[string][]byte{
		"wwn-0x5001405aabbccdde":                                    identityPage(t, portNAA, shortNAA, "010300ff"), // it ends within a designator
		"wwn-0x5001405aabbccdde wwn-0x3000000100000001":             identityPage(t, localNAA, shortNAA),
		"scsi-1IET_000_0001":                                        identityPage(t, vendorID, "01030000"),
		"scsi-20123456789abcdef6c9ce90011223344 scsi-1IET_000_0001": identityPage(t, vendorID, longEUI),
		"": {0, 0x83},
	} {
		if got := strings.ReplaceAll(strings.Join(parseIdentity(page), " "), "/dev/disk/by-id/", ""); got != want {
			t.Errorf("%x has the names %q, want %q", page, got, want)
		}
	}
}

func TestLUNsWithoutWWN(t *testing.T) {
	const eui = "eui.0123456789abcdef6c9ce90011223344"
	for _, c := range []struct {
		wwid string
		page []byte
		want string
	}{
		{eui, nil, core.SCSIPrefix + "20123456789abcdef6c9ce90011223344"},
		{eui, identityPage(t, vendorID, longEUI), core.SCSIPrefix + "20123456789abcdef6c9ce90011223344"},
		{eui, identityPage(t, longEUI, shortNAA), core.LUNPrefix + "5001405aabbccdde"}, // the kernel prefers the longer one
		{"t10.IET     000/0001", identityPage(t, vendorID), core.SCSIPrefix + "1IET_000_0001"},
	} {
		sys := sysfs(t, "sdb/device/wwid "+c.wwid, "sdc/device/wwid "+c.wwid, "sdb/device/vpd_pg83 "+string(c.page), "sdc/device/vpd_pg83 "+string(c.page))
		if all := List(sys); len(all) != 1 || all[0] != (Found{c.want, 1 << 20, 2}) {
			t.Errorf("%s: the LUNs are %v, want %s", c.wwid, all, c.want)
		}
		if l := readLayout(sys, c.want); l.multipath != "dm-0" {
			t.Errorf("%s has the layout %+v", c.want, l)
		}
	}
}

// sysfs has a LUN with two paths under multipathd, a local disk, and more files with their texts.
func sysfs(t *testing.T, more ...string) string {
	t.Helper()
	sys := t.TempDir()
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.Mkdir(sys+"/block", 0o700))
	for disk, at := range map[string]string{"sda": "/ata1", "sdb": "/session1", "sdc": "/session2"} {
		must(os.Mkdir(sys+at, 0o700))
		must(os.Symlink(sys+at, sys+"/block/"+disk))
	}
	for _, line := range append([]string{
		"sda/device/wwid naa.51", "sdb/device/wwid naa.60", "sdc/device/wwid naa.60", "sdb/size 2048",
		"sdb/holders/dm-0", "sdc/holders/dm-0", "dm-0/dm/uuid mpath-360", "dm-0/slaves/sdb", "dm-0/slaves/sdc",
	}, more...) {
		file, text, _ := strings.Cut(line, " ")
		must(os.MkdirAll(filepath.Dir(sys+"/block/"+file), 0o700))
		must(os.WriteFile(sys+"/block/"+file, []byte(text+"\n"), 0o600))
	}
	return sys
}

// TestDeviceThatIsBeingRemovedIsNoUser: a job can read the layout while a stop removes the service's device.
func TestDeviceThatIsBeingRemovedIsNoUser(t *testing.T) {
	l := readLayout(sysfs(t, "dm-0/holders/dm-1"), core.LUNPrefix+"60")
	if len(l.foreign) > 0 || len(l.own) > 0 {
		t.Errorf("the LUN has the foreign users %q and the own devices %q, expected none", l.foreign, l.own)
	}
}

func TestHoldersInTheKernel(t *testing.T) {
	sys := sysfs(t)
	if l, all := readLayout(sys, core.LUNPrefix+"60"), fmt.Sprint(List(sys)); l.multipath != "dm-0" || len(l.foreign) > 0 || all != "[{/dev/disk/by-id/wwn-0x60 1048576 2}]" {
		t.Errorf("%+v, %s", l, all)
	}
	for want, files := range map[string][]string{
		"the logical volume vg-root": {"dm-0/holders/dm-1", "dm-1/dm/uuid LVM-x", "dm-1/dm/name vg-root"},
		"the RAID md127":             {"sdc/sdc1/holders/md127"},
		"has other paths too":        {"dm-0/slaves/sda"},
		"the device dm-1 by-hand":    {"dm-0/holders/dm-1", "dm-1/dm/name by-hand"},
		"the device bcache0":         {"dm-0/holders/bcache0"},
	} {
		if sys := sysfs(t, files...); !strings.Contains(fmt.Sprint(readLayout(sys, core.LUNPrefix+"60").foreign), want) || len(List(sys)) > 0 {
			t.Errorf("%v is not refused as %s", files, want)
		}
	}
	u := Unit{layout: readLayout(sysfs(t, "dm-0/holders/dm-1", "dm-1/dm/uuid keepone-a-b-12-lun"), core.LUNPrefix+"60")}
	if _, err := u.Storage(t.Context()); err == nil {
		t.Error("a node with a device over the LUN may register")
	}
	if device, key := u.holder(); device != "dm-1" || key.Epoch() != 12 {
		t.Errorf("the holder is %s with %s", device, key)
	}
}
