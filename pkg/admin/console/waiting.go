package console

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

// silentFor is how long a command may wait without showing that it does.
const silentFor = 2 * time.Second

// Await is Daemon.Call for a call that may take long. While the call prints nothing, a terminal shows for how long it has
// waited, and for what. onLine must print whole lines.
func (c *Console) Await(ctx context.Context, what, method string, request any, onLine func(json.RawMessage), response any) error {
	if c.errTerminal == nil {
		return c.Daemon.Call(ctx, method, request, onLine, response)
	}
	line := startWaiting(c.errTerminal, what)
	defer line.stop()
	return c.Daemon.Call(ctx, method, request, func(message json.RawMessage) {
		if onLine != nil {
			line.hideDuring(func() { onLine(message) })
		}
	}, response)
}

// waitingLine is a line of a terminal that is rewritten every second, and leaves no trace.
type waitingLine struct {
	to    io.Writer
	what  string
	began time.Time

	mu        sync.Mutex
	timer     *time.Timer
	shown     int // columns
	isStopped bool
}

func startWaiting(to io.Writer, what string) *waitingLine {
	l := &waitingLine{to: to, what: what, began: time.Now()}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timer = time.AfterFunc(silentFor, l.show)
	return l
}

func (l *waitingLine) show() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isStopped {
		return
	}
	text := fmt.Sprintf("%7.0f s  waiting for %s", time.Since(l.began).Seconds(), l.what)
	fmt.Fprint(l.to, "\r"+text)
	l.shown = len(text)
	l.timer.Reset(time.Second)
}

// erase uses no escape sequence, which a serial console may not know. The caller must hold mu.
func (l *waitingLine) erase() {
	if l.shown > 0 {
		fmt.Fprint(l.to, "\r"+strings.Repeat(" ", l.shown)+"\r")
		l.shown = 0
	}
}

func (l *waitingLine) hideDuring(write func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.erase()
	write()
	l.timer.Reset(silentFor)
}

func (l *waitingLine) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isStopped = true
	l.timer.Stop()
	l.erase()
}
