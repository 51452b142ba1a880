package lab

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"
	"time"
)

// writersConf makes an OSD log each message that it sends to standard error, where the lab reads
// it.
const writersConf = "debug_ms = 1/1\nlog_to_stderr = true\nerr_to_stderr = true\nlog_file =\n"

// Writers records which Ceph clients write to the data of images. An OSD's answer to a write names
// the client's address. The order is certain only within one OSD, so each OSD is judged by itself.
type Writers struct {
	mu    sync.Mutex
	turns []WriteSpan
	twice []WriteSpan
}

// WriteSpan is a series of writes to one image by one client.
type WriteSpan struct {
	Image  string // Ceph's id of the image
	Client string // IP:0/NONCE
	OSD    string
	From   time.Time
	To     time.Time
	Writes int
}

// WriteSpans returns all spans so far, in order, and those of clients that had already written
// before another client did. Such a client is a second writer.
func (l *Lab) WriteSpans() (all, again []WriteSpan) {
	l.writers.mu.Lock()
	defer l.writers.mu.Unlock()
	return append([]WriteSpan(nil), l.writers.turns...), append([]WriteSpan(nil), l.writers.twice...)
}

// reply matches an OSD's answer to operations on a data object, as debug_ms logs it: client, image,
// operations, result.
var reply = regexp.MustCompile(`--> (?:\[?v\d:)?([0-9a-f.:]+/\d+)[^ ]* -- osd_op_reply\(\d+ rbd_data\.([0-9a-f]+)\.[0-9a-f]+ \[(.*)\] v\S+ uv\S+ .*? = (-?\d+)`)

// writes lists the operations that change an object, as the log names them.
var writes = []string{"write ", "writefull ", "writesame ", "zero ", "truncate ", "delete", "append ", "create"}

// note reads one line of an OSD's log, and reports whether it is a message.
func (w *Writers) note(osd string, line []byte, now time.Time) bool {
	if !bytes.Contains(line, []byte(" 1 --")) {
		return false
	}
	if !bytes.Contains(line, []byte("osd_op_reply(")) {
		return true
	}
	m := reply.FindSubmatch(line)
	if m == nil || string(m[4]) != "0" {
		return true
	}
	for _, op := range writes {
		if strings.Contains(string(m[3]), op) {
			w.wrote(osd, string(m[2]), string(m[1]), now)
			break
		}
	}
	return true
}

func (w *Writers) wrote(osd, image, client string, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := len(w.turns) - 1; i >= 0; i-- {
		last := &w.turns[i]
		if last.Image != image || last.OSD != osd {
			continue
		}
		if last.Client == client {
			last.Writes++
			last.To = now
			return
		}
		break
	}
	turn := WriteSpan{Image: image, Client: client, OSD: osd, From: now, To: now, Writes: 1}
	for _, t := range w.turns {
		if t.Image == image && t.OSD == osd && t.Client == client {
			w.twice = append(w.twice, turn)
			break
		}
	}
	w.turns = append(w.turns, turn)
}

// lineReader reads an OSD's standard error. Lines that are no messages are written to rest, the
// OSD's log.
type lineReader struct {
	osd     string
	writers *Writers
	rest    io.Writer
	part    []byte
}

func (r *lineReader) Write(p []byte) (int, error) {
	r.part = append(r.part, p...)
	for {
		line, rest, found := bytes.Cut(r.part, []byte("\n"))
		if !found {
			return len(p), nil
		}
		if !r.writers.note(r.osd, line, time.Now()) {
			fmt.Fprintf(r.rest, "%s\n", line)
		}
		r.part = rest
	}
}
