package app

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/node/release"
)

func TestLeadingDaemonWithholdsConsent(t *testing.T) {
	file := initiated(t)
	a := started(t, file)
	defer a.Stop()
	for began := time.Now(); !a.leader.Leads(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("the daemon does not lead")
		}
	}
	f, err := os.Open(release.BootIDPath(file.RunDir))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock); err != nil || lock.Type == unix.F_UNLCK {
		t.Errorf("its guard finds no lock: %v", err)
	}
}
