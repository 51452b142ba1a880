package lun

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
)

func TestSnapshotsOfLVM(t *testing.T) {
	all, err := parseLogicals([]byte(`{"report": [{"lv": [
		{"lv_name":"pool", "lv_tags":"", "lv_size":"304087040", "lv_metadata_size":"4194304", "vg_free":"0"},
		{"lv_name":"s1800000000002", "lv_tags":"mine,keepone.b.1", "lv_size":"2097152", "lv_metadata_size":"", "vg_free":"0"},
		{"lv_name":"s999", "lv_tags":"keepone.a", "lv_size":"1048576", "lv_metadata_size":"", "vg_free":"0"},
		{"lv_name":"s7", "lv_tags":"", "lv_size":"1048576", "lv_metadata_size":"", "vg_free":"0"},
		{"lv_name":"spare", "lv_tags":"keepone.c", "lv_size":"1048576", "lv_metadata_size":"", "vg_free":"0"}]}]}`))
	if err != nil || all.named(poolName).metadata() != 4<<20 {
		t.Fatalf("%+v, %v", all, err)
	}
	got := ""
	for _, s := range all.snapshots() {
		got += fmt.Sprintln(snapshotName(s), s.Name, s.Size>>20, s.Created.Year())
	}
	if want := "s999 a 1 1970\ns1800000000002 b.1 2 2027\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if err := (Thin{u: &Unit{}}).keep(t.Context(), "a", []ceph.Snapshot{{Name: "a"}}); err == nil || !strings.Contains(err.Error(), "already") {
		t.Errorf("a second snapshot with one name: %v", err)
	}
}

func TestPoolUsage(t *testing.T) {
	for status, want := range map[string]float64{
		"0 593920 thin-pool 3 32/1024 1160/4640 - rw discard_passdown queue_if_no_space - 256\n": 0.25,
		"0 593920 thin-pool 3 512/1024 1160/4640 - rw discard_passdown queue_if_no_space - 256":  0.5,
		"0 593920 thin-pool Fail": 0,
	} {
		if got, err := parsePoolStatus(status); got != want || (err == nil) != (want > 0) {
			t.Errorf("%s: %v, %v", status, got, err)
		}
	}
	l := layout{sys: sysfs(t, "dm-5/slaves/dm-4", "dm-4/slaves/dm-3", "dm-3/dm/uuid LVM-x-tpool", "dm-3/dm/name g-pool-tpool")}
	if l.poolBelow("dm-5") != "g-pool-tpool" || l.poolBelow("dm-0") != "" {
		t.Errorf("the pools are %q and %q", l.poolBelow("dm-5"), l.poolBelow("dm-0"))
	}
}

func TestTheLongestOrderFitsIntoTheFirstBlock(t *testing.T) {
	wwn := strings.Repeat("6", 32)
	h := Header{WWN: wwn, Size: 1 << 50, Epoch: 1 << 31, Started: 1 << 31, Group: "keepone_" + wwn, ThinSize: 1 << 50}
	h.Rollback = `{"To":1800000000000,"Name":"` + strings.Repeat("n", 100) + `","Saved":"before-rollback-20270101-000000.000","Begun":true,"Done":0}`
	if err := h.encode(make([]byte, headerSize)); err != nil {
		t.Error(err)
	}
	if h.Rollback += h.Rollback; h.encode(make([]byte, 4096)) == nil {
		t.Error("a header was cut short")
	}
}
