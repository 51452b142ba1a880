package driver

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// started is a driver as oned starts it. Its script waits for a line from the test with `read <&3`.
type started struct {
	Driver
	oned, test *os.File // the other ends of its standard input and of descriptor 3
	watched    chan error
}

func start(t *testing.T, records Records, script string) *started {
	t.Helper()
	input, oned, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	fromTest, test, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
	cmd.Stdin, cmd.ExtraFiles = input, []*os.File{fromTest}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = errors.Join(cmd.Wait(), input.Close(), oned.Close(), fromTest.Close(), test.Close()) })
	limits := Limits{Request: time.Minute, Load: time.Hour, Survive: 10 * time.Millisecond}
	d := Driver{Name: "one_tm -t 15", PID: cmd.Process.Pid, Input: input, Records: records, Limits: limits}
	return &started{d, oned, test, make(chan error, 1)}
}

func say(t *testing.T, to *os.File, text string) {
	t.Helper()
	if _, err := to.WriteString(text); err != nil {
		t.Fatal(err)
	}
}

// answer asks as oned does, and expects the answer although the driver has not loaded.
func (s *started) answer(t *testing.T) {
	t.Helper()
	say(t, s.oned, request)
	var out strings.Builder
	err := s.Answer(t.Context(), &out, func() error {
		go func() { s.watched <- s.Watch(t.Context()) }()
		return nil
	})
	if err != nil || out.String() != answer {
		t.Fatalf("answered %q, %v", out.String(), err)
	}
}

// load lets the driver continue, and waits for the watcher's result.
func (s *started) load(t *testing.T) {
	t.Helper()
	say(t, s.test, "\n")
	if err := <-s.watched; err != nil {
		t.Fatal(err)
	}
}

func wantFailed(t *testing.T, records Records, want ...string) {
	t.Helper()
	if got, err := records.Failed(t.Context()); err != nil || !slices.Equal(got, want) {
		t.Errorf("failed: %q, %v; want %q", got, err, want)
	}
}

const (
	works = "read line <&3; read init; read line <&3"
	ends  = `"one_tm -t 15" ends right after its start`
)

func TestDriverGetsReady(t *testing.T) {
	records := Records(t.TempDir())
	s := start(t, records, works)
	s.answer(t)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if failed, err := records.Failed(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("a driver that loads is not waited for: %q, %v", failed, err)
	}
	s.load(t)
	wantFailed(t, records)
}

func TestDriverEnds(t *testing.T) {
	for name, script := range map[string]string{"while it loads": "read line <&3; exit 1", "after it has read": "read line <&3; read init"} {
		t.Run(name, func(t *testing.T) {
			records := Records(t.TempDir())
			s := start(t, records, script)
			s.Limits.Survive = time.Minute
			s.answer(t)
			s.load(t)
			wantFailed(t, records, ends)

			again := start(t, records, works) // oned does that
			again.answer(t)
			wantFailed(t, records, ends)
			again.load(t)
			wantFailed(t, records)
		})
	}
}

func TestDriverHangs(t *testing.T) {
	records := Records(t.TempDir())
	s := start(t, records, works)
	s.Limits.Load = 0
	s.answer(t)
	wantFailed(t, records, `"one_tm -t 15" hangs in its start`)
	s.load(t)
	wantFailed(t, records)
}

// TestFailedDriverIsDelayed: oned restarts a driver without a pause.
func TestFailedDriverIsDelayed(t *testing.T) {
	s := start(t, Records(t.TempDir()), works)
	if err := s.Records.put(s.Name, stateEnded); err != nil {
		t.Fatal(err)
	}
	say(t, s.oned, request)
	s.Limits.Retry = time.Hour
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Answer(ctx, &strings.Builder{}, func() error { return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("no pause: %v", err)
	}
}

// TestNoAnswerUnlessWatched: without an answer oned waits for the driver, and notices its failure.
func TestNoAnswerUnlessWatched(t *testing.T) {
	for name, c := range map[string]struct {
		input, dir string
		watch      error
	}{
		"no request":      {},
		"another request": {input: "some input\n"},
		"no directory":    {input: request, dir: "/missing"},
		"no watcher":      {input: request, watch: errors.New("no memory")},
	} {
		s := start(t, Records(t.TempDir()+c.dir), works)
		s.Limits.Request = 0
		say(t, s.oned, c.input)
		var out strings.Builder
		if err := s.Answer(t.Context(), &out, func() error { return c.watch }); err == nil || out.Len() > 0 {
			t.Errorf("%s: answered %q, %v", name, out.String(), err)
		}
		wantFailed(t, s.Records)
	}
}

func TestNames(t *testing.T) {
	records := Records(t.TempDir())
	for _, argv := range [][]string{
		{"/usr/lib/one/mads/one_vmm_exec", "-t 15 -r 0 kvm"},
		{"/usr/lib/one/mads/one_vmm_exec", "-t 15\n  -r 0 lxc"},
		{"/usr/lib/one/mads/one_tm", "-t 15 -d dummy,lvm,shared,fs_lvm,fs_lvm_ssh,qcow2"},
	} {
		if err := records.put(Name(argv), stateEnded); err != nil {
			t.Fatal(err)
		}
	}
	wantFailed(t, records, `"one_tm -t 15 -d dummy,lvm,shared,fs_lvm,…" ends right after its start`,
		`"one_vmm_exec -t 15 -r 0 kvm" ends right after its start`, `"one_vmm_exec -t 15 -r 0 lxc" ends right after its start`)
}
