package notify_test

import (
	"os"
	"runtime/debug"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	time.Local = time.UTC   // golden files have times
	debug.SetGCPercent(800) // half of the time of a simulated cluster would be garbage collection
	os.Exit(m.Run())
}
