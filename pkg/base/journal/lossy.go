package journal

import (
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/coreos/go-systemd/v22/journal"
	"golang.org/x/sys/unix"
)

// socket is where the journal receives messages with fields.
const socket = "/run/systemd/journal/socket"

// Lossy is the handler for a program that must never wait for its log. A message that the journal
// does not accept at once is dropped and counted.
type Lossy struct {
	slog.Handler
	name    string
	socket  string
	dropped atomic.Int64
}

// NewLossy returns the handler for the program with this name. If standard error is not connected
// to the journal, it writes text there, and waits for the reader.
func NewLossy(name string, stderr io.Writer, level slog.Leveler) *Lossy {
	// Unlike StderrIsJournal, this does not check whether the journal runs. Text to a journal that
	// hangs would wait for it, and text to one that was stopped would end the program with SIGPIPE.
	if ours, err := journal.StderrIsJournalStream(); !ours || err != nil {
		return &Lossy{Handler: slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: level})}
	}
	return newLossy(name, socket, level)
}

func newLossy(name, socket string, level slog.Leveler) *Lossy {
	l := &Lossy{name: name, socket: socket}
	l.Handler = handler{level: level, send: l.send, stderr: io.Discard, fields: l.identity()}
	return l
}

func (l *Lossy) identity() map[string]string { return map[string]string{"SYSLOG_IDENTIFIER": l.name} }

// send never returns an error, since the handler would then write to standard error, which is
// connected to the same journal.
func (l *Lossy) send(message string, priority journal.Priority, fields map[string]string) error {
	l.ReportDropped()
	if l.trySend(message, priority, fields) != nil {
		l.dropped.Add(1)
	}
	return nil
}

// ReportDropped logs how many messages were dropped, once the journal accepts messages again. Call
// it regularly: the program's next message may come hours later. It never waits.
func (l *Lossy) ReportDropped() {
	n := l.dropped.Swap(0)
	if n == 0 {
		return
	}
	fields := l.identity()
	fields[field("dropped")] = strconv.FormatInt(n, 10)
	notice := fmt.Sprintf("log messages were dropped, since the journal did not accept them dropped=%d", n)
	if l.trySend(notice, journal.PriWarning, fields) != nil {
		l.dropped.Add(n)
	}
}

// trySend sends one message, or fails at once, while journal.Send would wait. Messages are rare, so
// each uses a socket of its own.
func (l *Lossy) trySend(message string, priority journal.Priority, fields map[string]string) error {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open socket to journal: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	line := appendField(nil, "PRIORITY", strconv.Itoa(int(priority)))
	line = appendField(line, "MESSAGE", message)
	for name, value := range fields {
		line = appendField(line, name, value)
	}
	if err := unix.Sendto(fd, line, unix.MSG_DONTWAIT, &unix.SockaddrUnix{Name: l.socket}); err != nil {
		return fmt.Errorf("send to journal: %w", err)
	}
	return nil
}

// appendField appends NAME=value. A value with several lines has its length before it
// (systemd.io/JOURNAL_NATIVE_PROTOCOL).
func appendField(b []byte, name, value string) []byte {
	b = append(b, name...)
	if strings.Contains(value, "\n") {
		b = append(b, '\n')
		b = binary.LittleEndian.AppendUint64(b, uint64(len(value)))
	} else {
		b = append(b, '=')
	}
	b = append(b, value...)
	return append(b, '\n')
}
