package daemon

import (
	"os"
	"path/filepath"
	"testing"
)

// TestPublishedFile: a change leaves no other file behind.
func TestPublishedFile(t *testing.T) {
	dir := t.TempDir()
	file := publishedFile(filepath.Join(dir, "ocf", "published.json"))
	for _, text := range []string{"one", "two"} {
		if err := file.Save([]byte(text)); err != nil {
			t.Fatal(err)
		}
		if got, err := file.Load(); err != nil || string(got) != text {
			t.Errorf("%q, %v", got, err)
		}
	}
	if left, err := os.ReadDir(filepath.Join(dir, "ocf")); err != nil || len(left) != 1 {
		t.Errorf("left %v, %v", left, err)
	}
}
