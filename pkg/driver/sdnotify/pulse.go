// Package sdnotify sends systemd the state of a program without waiting for systemd, which may hang.
package sdnotify

import (
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// New returns a function that sends the state to systemd, at most once a second. It does nothing if
// systemd does not expect it.
func New(state string) (beat func()) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return func() {}
	}
	beats := make(chan struct{}, 1)
	go func() { // runs as long as the program
		for range beats {
			_, _ = daemon.SdNotify(false, state)
			time.Sleep(time.Second)
		}
	}()
	return func() {
		select {
		case beats <- struct{}{}:
		default:
		}
	}
}
