package vmlab

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/keepone-ha/keepone/test/lab"
)

func TestCodeCacheFollowsFreeMemory(t *testing.T) {
	t.Parallel()
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	much, little := file("MemTotal: 9 kB\nMemAvailable:   8000000 kB\n"), file("MemAvailable: 3000000 kB\n")
	for name, c := range map[string]struct {
		meminfo, limit string
		wantMB         int
		wantErr        error
	}{
		"much":             {meminfo: much, limit: "/none", wantMB: 1024},
		"little":           {meminfo: little, limit: "/none", wantErr: lab.ErrUnsupported},
		"no limit":         {meminfo: much, limit: file("max\n"), wantMB: 1024},
		"limited to 2 GB":  {meminfo: much, limit: file("2000000000\n"), wantErr: lab.ErrUnsupported},
		"limited to 4 GiB": {meminfo: much, limit: file("4294967296\n"), wantMB: 192},
		"limited to 5 GiB": {meminfo: much, limit: file("5368709120\n"), wantMB: 448},
	} {
		free, err := freeMemory(c.meminfo, c.limit)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got, err := codeCacheMB(free); got != c.wantMB || !errors.Is(err, c.wantErr) {
			t.Errorf("%s: got %d MB and the error %v, expected %d MB and %v", name, got, err, c.wantMB, c.wantErr)
		}
	}
}
