package container

import (
	"os"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// TestSealed: the copy runs, and nothing can write to it.
func TestSealed(t *testing.T) {
	var s sealed
	path := s.of("/bin/echo")
	if out, err := program.Run(t.Context(), path, "hi"); err != nil || string(out) != "hi\n" || path == "/bin/echo" {
		t.Errorf("%s: %q, %v", path, out, err)
	}
	if err := os.WriteFile(path, []byte("x"), 0); err == nil {
		t.Error("it could be changed")
	}
	if path := s.of("/none"); path == "/none" {
		t.Error("copied again")
	}
	if path := new(sealed).of("/none"); path != "/none" {
		t.Error(path)
	}
}
