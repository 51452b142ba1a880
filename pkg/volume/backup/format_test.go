package backup

import (
	"os"
	"testing"
	"time"
)

// TestFirstFormat reads backups that the first release with backups wrote.
func TestFirstFormat(t *testing.T) {
	d, err := Open("testdata/format1", "")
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

// TestStoredDirectories reads the last plain format and the first encrypted one. It also converts the plain one.
func TestStoredDirectories(t *testing.T) {
	key, err := os.ReadFile("testdata/format2.key")
	if err != nil {
		t.Fatal(err)
	}
	converted := t.TempDir()
	if err := os.CopyFS(converted, os.DirFS("testdata/0.5.0")); err != nil {
		t.Fatal(err)
	}
	if err := Encrypt(t.Context(), converted, string(key), func(Backup) {}); err != nil {
		t.Fatal(err)
	}
	for path, key := range map[string]string{"testdata/0.5.0": "", "testdata/format2": string(key), converted: string(key)} {
		dir, err := Open(path, key)
		if err != nil {
			t.Fatal(err)
		}
		d := &target{Directory: dir, t: t}
		if got := d.restored(time.Time{}); got != "123" || d.list()[2].Document != secretDocument {
			t.Errorf("%s: restored %q from %+v", path, got, d.list())
		}
	}
}
