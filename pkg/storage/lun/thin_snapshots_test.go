package lun

import "testing"

// A snapshot after one with a date in the future is listed as the newer one, and with its own time.
func TestSnapshotAfterOneFromTheFuture(t *testing.T) {
	all := logicals{
		{Name: "s4102444800001", Tags: "keepone-time.946684800000,keepone.second"},
		{Name: "s4102444800000", Tags: "keepone.first"},
	}.snapshots()
	if len(all) != 2 || all[0].Created.Year() != 2100 || all[1].Name != "second" || all[1].Created.Year() != 2000 {
		t.Errorf("%+v", all)
	}
}
