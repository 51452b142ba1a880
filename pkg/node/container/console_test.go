package container

import (
	"os"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/node/release"
)

// TestConsole: each complete line is copied once, by whichever daemon, also after LXC has truncated
// the file.
func TestConsole(t *testing.T) {
	run := t.TempDir()
	path := release.ConsoleLog(run, "one")
	if err := os.MkdirAll(release.Dir(run, "one"), 0o700); err != nil {
		t.Fatal(err)
	}
	flood := strings.Repeat("x", consoleChunk) // no line at all: it is handed on as it comes
	for i, c := range []struct{ file, want string }{
		{"", ""},
		{"one\ntwo\nthr", "one\ntwo\n"},
		{"one\ntwo\nthr", ""},
		{"one\ntwo\nthree\n", "three\n"},
		{"new\n", "new\n"},
		{"new\n" + flood + "y", flood},
	} {
		if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		var got string
		if err := copyConsole(run, "one", func(text string) { got += text }); err != nil || got != c.want {
			t.Errorf("%d: copied %.40q, want %.40q, %v", i, got, c.want, err)
		}
	}
	if err := copyConsole(run, "none", nil); err != nil {
		t.Errorf("a service without a console: %v", err)
	}
}
