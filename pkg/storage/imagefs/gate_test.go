package imagefs

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// slowDevice takes a minute for each write. Any other request panics.
type slowDevice struct{ Device }

func (slowDevice) WriteAt(p []byte, _ int64) (int, error) {
	time.Sleep(time.Minute)
	return len(p), nil
}

func TestNoRequestRunsAfterDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate, began := NewGate(slowDevice{}), time.Now()
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			if _, err := gate.WriteAt([]byte{1}, 0); err != nil {
				t.Errorf("the write that was running: %v", err)
			}
		})
		synctest.Wait()
		gate.Drain()
		if waited := time.Since(began); waited != time.Minute {
			t.Errorf("Drain returned after %s", waited)
		}
		_, size := gate.Size()
		_, read := gate.ReadAt(nil, 0)
		_, write := gate.WriteAt(nil, 0)
		for i, err := range []error{size, read, write, gate.Flush(), gate.Zero(0, 1)} {
			if err == nil {
				t.Errorf("request %d passed", i)
			}
		}
	})
}
