package journal

import (
	"bytes"
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coreos/go-systemd/v22/journal"
)

func TestFields(t *testing.T) {
	var said string
	var level journal.Priority
	var fields map[string]string
	h := handler{level: slog.LevelInfo, fields: map[string]string{"SYSLOG_IDENTIFIER": "keeponed"}, send: func(m string, p journal.Priority, f map[string]string) error {
		said, level, fields = m, p, f
		return nil
	}}
	log := slog.New(h)
	log.With("service", "one").WithGroup("from").Warn("released", "node", "n1", slog.Group("its", "epoch-no", 7), "why", "a drain")
	if want := `released service=one from.node=n1 from.its.epoch-no=7 from.why="a drain"`; said != want || level != journal.PriWarning {
		t.Errorf("%d %q, want %q", level, said, want)
	}
	want := map[string]string{
		"SYSLOG_IDENTIFIER": "keeponed", "KEEPONE_SERVICE": "one", "KEEPONE_FROM_NODE": "n1", "KEEPONE_FROM_ITS_EPOCH_NO": "7", "KEEPONE_FROM_WHY": "a drain",
	}
	if !reflect.DeepEqual(fields, want) {
		t.Errorf("fields %v", fields)
	}
	log.Info("an\x1b[2Jswer", "reason", "\x1b[2J\u202egone")
	if want := `an�[2Jswer reason="\x1b[2J\u202egone"`; said != want || fields["KEEPONE_REASON"] != "\x1b[2J\u202egone" {
		t.Errorf("%q, want %q; the field is %q", said, want, fields["KEEPONE_REASON"])
	}
	log.Info("plain")
	if said != "plain" || len(fields) != 1 {
		t.Errorf("%q has what another line had: %v", said, fields)
	}
	said = ""
	if log.Debug("quiet"); said != "" {
		t.Errorf("below its level: %q", said)
	}
}

// No line is lost if the journal refuses it.
func TestFallsBackToStderr(t *testing.T) {
	var text bytes.Buffer
	log := slog.New(handler{level: slog.LevelInfo, fields: map[string]string{}, stderr: &text, send: func(string, journal.Priority, map[string]string) error { return errors.New("full") }})
	log.Info("lost", "service", "one")
	if text.String() != "lost service=one\n" {
		t.Errorf("%q", text.String())
	}
	text.Reset()
	slog.New(New("keeponed", &text, slog.LevelInfo)).Info("here", "service", "one") // the tests' standard error is not connected to the journal
	if !strings.Contains(text.String(), "level=INFO msg=here service=one") {
		t.Errorf("%q", text.String())
	}
}

// A journal that hangs delays the program only once, and is used again after it has answered.
func TestHangingJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := make(chan struct{})
		p := &boundedSender{send: func(string, journal.Priority, map[string]string) error {
			<-hang
			return nil
		}}
		began := time.Now()
		for range 5 {
			if err := p.Send("", 0, nil); !errors.Is(err, errHangs) {
				t.Errorf("%v", err)
			}
		}
		if took := time.Since(began); took != sendTimeout {
			t.Errorf("took %s", took)
		}
		close(hang)
		synctest.Wait()
		if err := p.Send("", 0, nil); err != nil {
			t.Errorf("it is back: %v", err)
		}
	})
}

// While the journal hangs, nothing is written to standard error either.
func TestHangingJournalIsNotWrittenTo(t *testing.T) {
	for err, want := range map[error]string{errHangs: "", errors.New("message too long"): "failed\n"} {
		var stderr bytes.Buffer
		h := handler{level: slog.LevelInfo, stderr: &stderr, send: func(string, journal.Priority, map[string]string) error { return err }}
		slog.New(h).Info("failed")
		if stderr.String() != want {
			t.Errorf("%v: standard error has %q", err, stderr.String())
		}
	}
}
