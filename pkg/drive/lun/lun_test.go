package lun

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unsafe"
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

func TestIdentity(t *testing.T) {
	// The name of a port comes first, and the page ends in the middle of a third one.
	page, _ := hex.DecodeString("0083001c" + "01930008" + "5000000000000001" + "01030008" + "6001405aabbccdde" + "010300ff")
	if got := fmt.Sprint(parseIdentity(page)); got != "[6001405aabbccdde]" {
		t.Error(got)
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

func TestHoldersInTheKernel(t *testing.T) {
	sys := sysfs(t)
	if l, all := readLayout(sys, "60"), fmt.Sprint(List(sys)); l.multipath != "dm-0" || len(l.foreign) > 0 || all != "[{/dev/disk/by-id/wwn-0x60 1048576 2}]" {
		t.Errorf("%+v, %s", l, all)
	}
	for want, files := range map[string][]string{
		"the logical volume vg-root": {"dm-0/holders/dm-1", "dm-1/dm/uuid LVM-x", "dm-1/dm/name vg-root"},
		"the RAID md127":             {"sdc/sdc1/holders/md127"},
		"has other paths too":        {"dm-0/slaves/sda"},
	} {
		if sys := sysfs(t, files...); !strings.Contains(fmt.Sprint(readLayout(sys, "60").foreign), want) || len(List(sys)) > 0 {
			t.Errorf("%v is not refused as %s", files, want)
		}
	}
	u := Unit{layout: readLayout(sysfs(t, "dm-0/holders/dm-1", "dm-1/dm/uuid keepone-a-b-12-lun"), "60")}
	if _, err := u.Storage(t.Context()); err == nil {
		t.Error("a node with a device over the LUN may register")
	}
	if device, key := u.holder(); device != "dm-1" || key.Epoch() != 12 {
		t.Errorf("the holder is %s with %s", device, key)
	}
}
