package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/console/consoletest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestConfigCheckIsInterruptible: Ctrl-C stops the command while its input is still open.
func TestConfigCheckIsInterruptible(t *testing.T) {
	in, writer := io.Pipe()
	defer writer.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		_, _ = io.WriteString(writer, "cluster = ") // returns when the command reads
		cancel()
	}()
	var errs bytes.Buffer
	code := run(ctx, console.New(in, io.Discard, &errs), []string{"config", "check", "-"})
	if code != console.ExitFailed || !strings.Contains(errs.String(), "interrupted") {
		t.Errorf("exit code %d: %s", code, &errs)
	}
}

// readOnlyDocumentDaemon returns a document, and one change for every file.
type readOnlyDocumentDaemon struct{}

func (readOnlyDocumentDaemon) Call(_ context.Context, method string, _ any, _ func(json.RawMessage), answer any) error {
	switch method {
	case api.MethodConfig:
		*answer.(*core.Document) = core.Document{Version: 4, Text: "cluster = \"demo\"\n[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\n"}
	case api.MethodConfigCheck:
		*answer.(*api.Changes) = api.Changes{Version: 4, Lines: []string{"a change"}}
	default:
		return errors.New("not served")
	}
	return nil
}

// TestConfigEditSignalAtQuestion: Ctrl-C discards the changes, but a lost connection or a shutdown keeps them.
func TestConfigEditSignalAtQuestion(t *testing.T) {
	for signal, wantKept := range map[syscall.Signal]bool{syscall.SIGINT: false, syscall.SIGHUP: true, syscall.SIGTERM: true} {
		t.Run(signal.String(), func(t *testing.T) {
			dir := t.TempDir()
			t.Setenv("TMPDIR", dir)
			t.Setenv("VISUAL", "sed -i s/10.0.0.1/10.0.0.2/")
			_, terminal := consoletest.OpenTerminal(t)
			screen := &consoletest.Screen{Prompts: make(chan string, 1)}
			c := &console.Console{In: terminal, Out: screen, Err: screen, Daemon: readOnlyDocumentDaemon{}}
			done := make(chan error, 1)
			go func() { done <- editDocument(t.Context(), c) }()
			select {
			case err := <-done:
				t.Fatalf("no question was asked: %v", err)
			case <-screen.Prompts:
			}
			if err := syscall.Kill(os.Getpid(), signal); err != nil {
				t.Fatal(err)
			}
			if err := <-done; !errors.Is(err, console.ErrNotConfirmed) {
				t.Errorf("got %v", err)
			}
			left, _ := filepath.Glob(dir + "/*")
			if isKept := len(left) > 0; isKept != wantKept {
				t.Errorf("the temporary directory contains %v", left)
			}
		})
	}
}
