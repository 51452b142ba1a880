package lun

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/storage/ceph"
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

// withLeftovers returns the group g. Its clone is in use, and a stop has cut off its volume and a snapshot.
func withLeftovers(t *testing.T) Thin {
	t.Helper()
	sys := sysfs(t, "dm-4/dm/name g-clone", "dm-4/slaves/dm-3", "dm-5/dm/name g-volume", "dm-6/dm/name g-s1", "dm-7/dm/name g2-volume")
	return Thin{u: &Unit{layout: layout{sys: sys}}, header: Header{Group: "g"}}
}

func TestLeftoversOfTheGroup(t *testing.T) {
	if got := fmt.Sprint(withLeftovers(t).leftovers()); got != "[dm-5 dm-6]" {
		t.Errorf("the leftovers are %s, expected dm-5 and dm-6", got)
	}
}

func TestLeftoverIsNotUsed(t *testing.T) {
	thin := withLeftovers(t)
	if device, err := thin.deviceOf(cloneName); device != "/dev/dm-4" {
		t.Errorf("the clone has the device %q: %v", device, err)
	}
	const advice = "fuser -vm /dev/dm-5"
	if _, err := thin.Volume(); err == nil || !strings.Contains(err.Error(), advice) {
		t.Errorf("the device of a volume that was cut off: %v", err)
	}
	if err := thin.keep(t.Context(), "a", nil); err == nil || !strings.Contains(err.Error(), advice) {
		t.Errorf("a snapshot of a volume that was cut off: %v", err)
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
