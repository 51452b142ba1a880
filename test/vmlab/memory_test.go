package vmlab

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/keepone-ha/keepone/test/lab"
)

func TestSizesFollowFreeMemory(t *testing.T) {
	t.Parallel()
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	much, little := file("MemTotal: 9 kB\nMemAvailable:   16000000 kB\n"), file("MemAvailable: 3000000 kB\n")
	largest := memorySizes{VMMB: 1024, CodeCacheMB: 1024}
	for name, c := range map[string]struct {
		meminfo, limit string
		want           memorySizes
		wantErr        error
	}{
		"much":             {meminfo: much, limit: "/none", want: largest},
		"little":           {meminfo: little, limit: "/none", wantErr: lab.ErrUnsupported},
		"no limit":         {meminfo: much, limit: file("max\n"), want: largest},
		"limited to 2 GB":  {meminfo: much, limit: file("2000000000\n"), wantErr: lab.ErrUnsupported},
		"limited to 4 GiB": {meminfo: much, limit: file("4294967296\n"), want: memorySizes{VMMB: 640, CodeCacheMB: 192}},
		"limited to 5 GiB": {meminfo: much, limit: file("5368709120\n"), want: memorySizes{VMMB: 768, CodeCacheMB: 320}},
	} {
		free, err := freeMemory(c.meminfo, c.limit)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got, err := sizesFor(free); got != c.want || !errors.Is(err, c.wantErr) {
			t.Errorf("%s: got %+v and the error %v, expected %+v and %v", name, got, err, c.want, c.wantErr)
		}
	}
}
