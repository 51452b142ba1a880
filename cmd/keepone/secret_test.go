package main

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/console/consoletest"
)

// TestSecretIsNotEchoed: the terminal does not show a password, and the process can't leave a core
// dump with it.
func TestSecretIsNotEchoed(t *testing.T) {
	person, program := consoletest.OpenTerminal(t)
	out := &consoletest.Screen{Prompts: make(chan string, 2)}
	c := &console.Console{In: program, Out: out, Err: out}
	done := make(chan error, 1)
	var got string
	go func() {
		var err error
		got, err = newPassword(t.Context(), c, nil)
		done <- err
	}()
	for range 2 {
		<-out.Prompts
		if consoletest.EchoIsOn(t, program) {
			t.Fatal("the terminal shows what is typed")
		}
		if _, err := person.WriteString("hush hush\n"); err != nil {
			t.Fatal(err)
		}
	}
	if err := <-done; err != nil || got != "hush hush" {
		t.Fatalf("got %q, %v", got, err)
	}
	if !consoletest.EchoIsOn(t, program) {
		t.Error("the terminal's echo stays off")
	}
	if n, err := unix.PrctlRetInt(unix.PR_GET_DUMPABLE, 0, 0, 0, 0); err != nil || n != 0 {
		t.Errorf("a process with a password in it could leave a core: %d, %v", n, err)
	}
}
