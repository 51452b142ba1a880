package program

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// outputLimit is kept of a program's output. It is enough for an error message.
	outputLimit = 64 << 10
	// parsedLimit is for output that is parsed and must be complete: a cluster's status in XML, a
	// CIB.
	parsedLimit = 16 << 20
	// killGrace is how long a killed program may take to exit. A program that hangs in the kernel never exits, and
	// its caller must not hang with it.
	killGrace = 2 * time.Second
)

// Error is returned for a program that failed. It has the program's own output.
type Error struct {
	Program string
	Code    int // exit code; -1 if the program was not started, was killed, or did not end in time
	Output  string
	Err     error
}

func (e *Error) Error() string {
	output := lastLines(e.Output, 3)
	if output == "" {
		return fmt.Sprintf("run %s: %v", e.Program, e.Err)
	}
	return fmt.Sprintf("run %s: %v: %s", e.Program, e.Err, output)
}

func (e *Error) Unwrap() error { return e.Err }

// Run runs a program without a shell and returns the first 64 KiB that it printed on both outputs. It returns soon
// after ctx is done, also if the program can't be killed. Any error is an *Error.
func Run(ctx context.Context, argv ...string) ([]byte, error) {
	out := &limitedBuffer{limit: outputLimit}
	err := run(ctx, argv, out, out)
	if errors.Is(err, errHangs) {
		return nil, err // the program may still write to out
	}
	return out.buf.Bytes(), err
}

// Output is Run for output that is parsed: it returns all of standard output. More than 16 MiB is
// an error.
func Output(ctx context.Context, argv ...string) ([]byte, error) {
	out, messages := &limitedBuffer{limit: parsedLimit}, &limitedBuffer{limit: outputLimit}
	err := run(ctx, argv, out, messages)
	switch {
	case errors.Is(err, errHangs):
		return nil, err
	case err == nil && out.exceeded:
		err = &Error{Program: filepath.Base(argv[0]), Code: -1, Err: fmt.Errorf("printed more than %d MiB", parsedLimit>>20)}
	}
	return out.buf.Bytes(), err
}

// Stream is Run for input and output of any length. in may be nil.
func Stream(ctx context.Context, in io.Reader, out io.Writer, argv ...string) error {
	return StreamWith(ctx, nil, in, out, argv...)
}

// StreamWith is Stream with additional environment variables, which only root can read. They may have
// secrets, unlike arguments.
func StreamWith(ctx context.Context, environment []string, in io.Reader, out io.Writer, argv ...string) error {
	return runWith(ctx, argv, environment, in, out, &limitedBuffer{limit: outputLimit})
}

var (
	// errStuck: the program was killed and still hangs in the kernel.
	errHangs      = errors.New("killed, but it hangs in the kernel")
	errStillHangs = fmt.Errorf("%w: an earlier call with the same arguments", errHangs)
)

// hanging tracks the command lines of programs that hang. A program that is started again and again, as by a
// probe, must not leave one more process each time.
var hanging sync.Map

// markHanging adds a command line to hanging until the program has exited.
func markHanging(line string, ended <-chan error) {
	hanging.Store(line, true)
	go func() {
		<-ended
		hanging.Delete(line)
	}()
}

func commandLine(cmd *exec.Cmd) string { return strings.Join(cmd.Args, "\x00") }

// Start starts cmd, and returns when ctx is done at the latest. The kernel may wait for the program's file while
// its disk hangs. If the program starts after ctx is done, it is killed at once. Until then, no program with the
// same arguments is started. Each function in then is called once cmd has started or failed.
func Start(ctx context.Context, cmd *exec.Cmd, then ...func()) error {
	after := func() {
		for _, f := range then {
			f()
		}
	}
	err := start(ctx, commandLine(cmd), func() error {
		defer after()
		return cmd.Start()
	}, func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	if errors.Is(err, errStillHangs) {
		after()
	}
	return err
}

// start is Start with functions that start and kill the program.
func start(ctx context.Context, line string, begin func() error, end func()) error {
	if _, hangs := hanging.Load(line); hangs {
		return errStillHangs
	}
	started := make(chan error, 1)
	go func() { started <- begin() }()
	select {
	case err := <-started:
		return err
	case <-ctx.Done():
	}
	ended := make(chan error, 1)
	go func() {
		err := <-started
		if err == nil {
			end()
		}
		ended <- err
	}()
	markHanging(line, ended)
	return fmt.Errorf("%w: its disk may hang: %w", errHangs, ctx.Err())
}

func run(ctx context.Context, argv []string, out, messages *limitedBuffer) error {
	return runWith(ctx, argv, nil, nil, out, messages)
}

// runWith returns soon after ctx is done. The program has a process group of its own, so that its children are
// killed with it, and Ctrl-C of an operator does not reach it.
func runWith(ctx context.Context, argv, environment []string, in io.Reader, out io.Writer, messages *limitedBuffer) error {
	if len(argv) == 0 {
		return &Error{Program: "nothing", Code: -1, Err: errors.New("no program specified")}
	}
	program := filepath.Base(argv[0])
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stdin = in
	cmd.Stdout = out
	cmd.Stderr = messages
	cmd.Env = append(append(os.Environ(), "LC_ALL=C"), environment...) // some errors are known only by their English text
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error {
		if err := syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); !errors.Is(err, syscall.ESRCH) {
			return err
		}
		return os.ErrProcessDone
	}
	cmd.WaitDelay = killGrace
	patient, impatient := context.WithCancel(context.WithoutCancel(ctx)) // on a busy machine the program may start late, and then end at once
	defer impatient()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(2*killGrace, impatient) })()
	if err := Start(patient, cmd); err != nil {
		return &Error{Program: program, Code: -1, Err: err}
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }() // returns when the program exits
	select {
	case err := <-ended:
		return asError(ctx, program, messages, err)
	case <-ctx.Done():
	}
	timer := time.NewTimer(2 * killGrace)
	defer timer.Stop()
	select {
	case err := <-ended:
		return asError(ctx, program, messages, err)
	case <-timer.C:
		markHanging(commandLine(cmd), ended)
		return &Error{Program: program, Code: -1, Err: fmt.Errorf("%w: %w", errHangs, ctx.Err())}
	}
}

// limitedBuffer keeps the output up to its limit.
type limitedBuffer struct {
	buf      bytes.Buffer
	limit    int
	exceeded bool
}

func (l *limitedBuffer) Write(p []byte) (int, error) {
	left := max(0, l.limit-l.buf.Len())
	l.exceeded = l.exceeded || len(p) > left
	l.buf.Write(p[:min(left, len(p))])
	return len(p), nil
}

func asError(ctx context.Context, program string, messages *limitedBuffer, err error) error {
	if err == nil {
		return nil
	}
	fail := &Error{Program: program, Code: -1, Output: messages.buf.String(), Err: err}
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		fail.Code = exit.ExitCode()
	}
	if ctx.Err() != nil {
		fail.Code, fail.Err = -1, ctx.Err()
	}
	return fail
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	if len(lines) > n {
		lines = lines[len(lines)-n:]
	}
	return strings.Join(lines, "; ")
}
