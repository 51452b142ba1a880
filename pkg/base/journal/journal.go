// Package journal writes log messages to systemd's journal with their fields, so that journalctl
// can select by them: journalctl KEEPONE_SERVICE=one. If standard error is not connected to the
// journal, it writes text.
package journal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/journal"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// Prefix of the names of keepone's fields.
const Prefix = "KEEPONE_"

// sender has the signature of journal.Send.
type sender func(message string, priority journal.Priority, fields map[string]string) error

// New returns the handler for the program with this name.
func New(name string, stderr io.Writer, level slog.Leveler) slog.Handler {
	if !StderrIsJournal() {
		return slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: level})
	}
	return handler{
		level:  level,
		send:   (&boundedSender{send: journal.Send}).Send,
		stderr: stderr,
		fields: map[string]string{"SYSLOG_IDENTIFIER": name},
	}
}

// sendTimeout is how long a program waits for a journal that hangs. All programs share its socket,
// which is soon full then.
const sendTimeout = time.Second

var errHangs = errors.New("the journal hangs")

// boundedSender drops a message that the journal does not accept in time, and all others until the
// journal has responded.
type boundedSender struct {
	send    sender
	pending atomic.Pointer[chan error] // receives the result of the message that hangs; nil: none hangs
}

func (p *boundedSender) Send(message string, priority journal.Priority, fields map[string]string) error {
	if late := p.pending.Load(); late != nil {
		select {
		case <-*late:
			p.pending.Store(nil)
		default:
			return errHangs
		}
	}
	ended := make(chan error, 1)
	go func() { ended <- p.send(message, priority, fields) }() // returns when the journal responds
	timer := time.NewTimer(sendTimeout)
	defer timer.Stop()
	select {
	case err := <-ended:
		return err
	case <-timer.C:
		p.pending.Store(&ended)
		return errHangs
	}
}

// StderrIsJournal reports whether standard error is connected to the journal.
func StderrIsJournal() bool {
	ours, err := journal.StderrIsJournalStream()
	return ours && err == nil && journal.Enabled()
}

// handler is immutable: each method that adds something returns a copy.
type handler struct {
	level  slog.Leveler
	send   sender
	stderr io.Writer
	fields map[string]string
	text   string // the fields as text, for readers of the message alone
	group  string
}

func (h handler) Enabled(_ context.Context, level slog.Level) bool { return level >= h.level.Level() }

func (h handler) WithGroup(name string) slog.Handler {
	if name != "" {
		h.group += name + "."
	}
	return h
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.fields = maps.Clone(h.fields)
	for _, a := range attrs {
		h.add(h.group, a)
	}
	return h
}

func (h handler) Handle(_ context.Context, r slog.Record) error {
	h.fields = maps.Clone(h.fields)
	r.Attrs(func(a slog.Attr) bool {
		h.add(h.group, a)
		return true
	})
	message := terminal.Printable(r.Message) + h.text
	err := h.send(message, priority(r.Level), h.fields)
	if errors.Is(err, errHangs) {
		return err // standard error is connected to the same journal, and a write to it could wait without end
	}
	if err != nil {
		_, err = fmt.Fprintln(h.stderr, message) // the journal reads this too
		return err
	}
	return nil
}

// add adds an attribute to fields and text. Attributes of a group are named GROUP_KEY.
func (h *handler) add(group string, a slog.Attr) {
	value := a.Value.Resolve()
	if value.Kind() == slog.KindGroup {
		if a.Key != "" {
			group += a.Key + "."
		}
		for _, inner := range value.Group() {
			h.add(group, inner)
		}
		return
	}
	if a.Equal(slog.Attr{}) {
		return
	}
	text := value.String()
	h.fields[field(group+a.Key)] = text
	if text == "" || strings.ContainsAny(text, " =\"\n\t") || terminal.Printable(text) != text {
		text = strconv.Quote(text)
	}
	h.text += " " + group + a.Key + "=" + text
}

// field returns the name of a field as the journal requires it: capitals, digits and underscores.
func field(key string) string {
	return Prefix + strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z':
			return r - 'a' + 'A'
		case r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
			return r
		}
		return '_'
	}, key)
}

func priority(level slog.Level) journal.Priority {
	switch {
	case level >= slog.LevelError:
		return journal.PriErr
	case level >= slog.LevelWarn:
		return journal.PriWarning
	case level >= slog.LevelInfo:
		return journal.PriInfo
	}
	return journal.PriDebug
}
