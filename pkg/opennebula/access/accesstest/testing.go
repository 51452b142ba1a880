package accesstest

import (
	"context"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// Expect fails the test if there is an error, or if the lists differ.
func Expect(t *testing.T, got []string, err error, want ...string) {
	t.Helper()
	if err != nil || len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
		t.Errorf("got  %q, %v\nwant %q", got, err, want)
	}
}

// Must returns v, and panics if there is an error.
func Must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// ErrorContains reports whether the error contains the text. The empty text stands for no error.
func ErrorContains(err error, text string) bool {
	if text == "" {
		return err == nil
	}
	return err != nil && strings.Contains(err.Error(), text)
}

// InBubble runs a subtest in virtual time.
func InBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// Within returns a context that expires after some time.
func Within(t *testing.T, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// InBackground runs a loop until the test ends.
func InBackground(t *testing.T, loop func(context.Context)) {
	var running sync.WaitGroup
	running.Go(func() { loop(t.Context()) })
	t.Cleanup(running.Wait)
}

// LogBuffer collects the log of a server.
type LogBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

// CaptureLog returns the daemon's log from now on.
func CaptureLog(s *access.Daemon) *LogBuffer {
	log := &LogBuffer{}
	s.Log = slog.New(slog.NewTextHandler(log, nil))
	return log
}

func (l *LogBuffer) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

// Count returns how often the log contains the text.
func (l *LogBuffer) Count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

// Warnings returns the number of warnings.
func (l *LogBuffer) Warnings() int { return l.Count("level=WARN") }
