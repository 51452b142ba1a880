package backup

import (
	"testing"
	"time"
)

// TestFirstFormat reads backups that the first release with backups wrote.
func TestFirstFormat(t *testing.T) {
	d, err := Open("testdata/format1")
	if err != nil {
		t.Fatal(err)
	}
	list, err := d.List(t.Context(), "one")
	if err != nil || len(list) != 2 {
		t.Fatalf("%+v, %v", list, err)
	}
	if b := list[1]; b.Problem != "" || b.Full() || b.Time != time.Date(2026, 1, 3, 2, 0, 0, 0, time.UTC) || b.Image != "rbd/one" || b.ImageSize != 2 {
		t.Errorf("%+v", b)
	}
	chain, err := list.At(time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	var image memory
	if err := Restore(t.Context(), d, chain, &image, func(Backup, Progress) {}); err != nil || string(image) != "12" {
		t.Errorf("restored %q: %v", image, err)
	}
}
