package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestTimeoutOfUnlistedTestsIsNoKill(t *testing.T) {
	const slowTest = "package core\nimport (\"testing\"; \"time\")\nfunc TestSlow(*testing.T) { time.Sleep(time.Hour) }\n"
	b := newModule(t, "false")
	b.limit = 3 * time.Second
	if err := os.WriteFile(filepath.Join(b.root, "pkg/core/slow_test.go"), []byte(slowTest), 0o600); err != nil {
		t.Fatal(err)
	}
	harmless := mutant{id: "harmless", killers: []killer{{dir: "pkg/core", tests: []string{"TestOwn"}}}}
	got, err := b.kill(t.Context(), harmless)
	if err != nil || got.KilledBy != "" {
		t.Errorf("killed by %q, error %v; expected a survivor", got.KilledBy, err)
	}
}
