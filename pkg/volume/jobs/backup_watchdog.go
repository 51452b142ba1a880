//go:build cgo

package jobs

import (
	"errors"
	"time"
)

// hangTimeout is longer than stallTimeout, so that an export which can be canceled ends in an orderly way.
const hangTimeout = stallTimeout + 5*time.Minute

var errHung = errors.New("hung")

// watchdog gives up on work that makes no progress. A call on a share that does not respond can't be canceled, and would
// keep all other nodes from making the backup.
type watchdog chan struct{}

func newWatchdog() watchdog { return make(watchdog, 1) }

// feed reports progress.
func (w watchdog) feed() {
	select {
	case w <- struct{}{}:
	default:
	}
}

// run returns the result of work, or errHung after hangTimeout without progress. work still runs then, so the process must exit.
func (w watchdog) run(work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	for {
		select {
		case err := <-done:
			return err
		case <-w:
		case <-time.After(hangTimeout):
			return errHung
		}
	}
}
