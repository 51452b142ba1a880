package scenario

import (
	"os"
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // a cluster needs few MB, and half of its time would be garbage collection
	os.Exit(m.Run())
}
