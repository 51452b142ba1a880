package console_test

import (
	"context"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/console/consoletest"
)

// TestSecretPromptInterrupted: Ctrl-C ends the prompt and turns the echo on again.
func TestSecretPromptInterrupted(t *testing.T) {
	_, program := consoletest.OpenTerminal(t)
	out := &consoletest.Screen{Prompts: make(chan string, 1)}
	c := &console.Console{In: program, Out: out, Err: out}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := c.ReadSecret(ctx, "Token: "); console.ExitCode(err) != console.ExitRefused {
		t.Errorf("ended with %v", err)
	}
	if !consoletest.EchoIsOn(t, program) {
		t.Error("the terminal's echo stays off")
	}
}

// TestConfirm: only "yes" confirms. Ctrl-C ends the question.
func TestConfirm(t *testing.T) {
	person, program := consoletest.OpenTerminal(t)
	out := &consoletest.Screen{Prompts: make(chan string, 3)}
	c := &console.Console{In: program, Out: out, Err: out}
	for _, row := range []struct {
		typed string
		want  int
	}{{"yes\n", console.ExitDone}, {"no\n", console.ExitRefused}, {"", console.ExitRefused}} {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		if row.typed == "" {
			cancel()
		} else if _, err := person.WriteString(row.typed); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() { done <- c.Confirm(ctx, "All is lost.") }()
		select {
		case err := <-done:
			if console.ExitCode(err) != row.want {
				t.Errorf("%q: %v", row.typed, err)
			}
		case <-time.After(10 * time.Second):
			t.Fatalf("%q: the question does not end", row.typed)
		}
		cancel()
	}
}
