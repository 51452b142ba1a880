// Package consoletest gives tests a terminal, and a person who types at it.
package consoletest

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/admin/console"
)

// OpenTerminal returns both ends of a new terminal.
func OpenTerminal(t *testing.T) (person, program *os.File) {
	t.Helper()
	person, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("no terminal here: %v", err)
	}
	t.Cleanup(func() { _ = person.Close() })
	if err := unix.IoctlSetPointerInt(int(person.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(person.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no terminal here: %v", err)
	}
	t.Cleanup(func() { _ = program.Close() })
	return person, program
}

// Screen keeps all output, and sends each prompt to a channel.
type Screen struct {
	mu      sync.Mutex
	text    strings.Builder
	Prompts chan string
}

// Write implements io.Writer.
func (s *Screen) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if strings.HasSuffix(string(p), ": ") {
		s.Prompts <- string(p)
	}
	return s.text.Write(p)
}

// EchoIsOn reports whether a terminal shows what is typed.
func EchoIsOn(t *testing.T, terminal *os.File) bool {
	t.Helper()
	now, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
	if err != nil {
		t.Fatal(err)
	}
	return now.Lflag&unix.ECHO != 0
}

// Converse calls run with a console at a terminal, and returns all output and the error of run. A
// person types the answer to each prompt that has its text, presses Enter for others, and allows no
// change of this machine.
func Converse(t *testing.T, run func(*console.Console) error, answers map[string]string) (string, error) {
	t.Helper()
	person, program := OpenTerminal(t)
	out := &Screen{Prompts: make(chan string, 1)}
	c := &console.Console{In: program, Out: out, Err: out}
	done := make(chan error, 1)
	go func() { done <- run(c) }()
	limit := time.After(time.Minute)
	for {
		select {
		case err := <-done:
			out.mu.Lock()
			defer out.mu.Unlock()
			return out.text.String(), err
		case <-limit:
			t.Fatalf("the dialogue hangs")
		case prompt := <-out.Prompts:
			answer := ""
			if strings.Contains(prompt, "(yes or no)") {
				answer = "no"
			}
			for text, typed := range answers {
				if strings.Contains(prompt, text) {
					answer = typed
				}
			}
			if _, err := person.WriteString(answer + "\n"); err != nil {
				t.Fatal(err)
			}
		}
	}
}
