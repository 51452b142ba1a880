package sleeps

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/procs"
)

// prelude makes Python as much like oned as these tests need. The sleeps and the handler of the signal are those of the real glibc.
const prelude = `
import ctypes, os, signal, subprocess, sys, threading, time
libc = ctypes.CDLL(None)
signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
def say(*words): os.write(1, (" ".join(map(str, words)) + "\n").encode())
def start_thread(): threading.Thread(target=int).start()
`

// startOned returns the process of a script when it has printed its first line, and a function that returns the others.
func startOned(t *testing.T, script string) (pid int, rest func() string) {
	t.Helper()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("python3 is not installed")
	}
	cmd := exec.CommandContext(t.Context(), "python3", "-c", prelude+script, fmt.Sprint(unix.SYS_CLOCK_NANOSLEEP))
	pipe, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	out := bufio.NewReader(pipe)
	if _, err := out.ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	return cmd.Process.Pid, func() string {
		text, _ := io.ReadAll(out)
		return strings.Join(strings.Fields(string(text)), " ")
	}
}

// usleep returns -1 if it was interrupted.
func TestOnlyTheSleepOfTheStartIsEnded(t *testing.T) {
	t.Parallel()
	pid, rest := startOned(t, `start_thread(); say(); say(libc.usleep(300000), libc.usleep(2500000), libc.usleep(100000))`)
	if err := ShortenStart(t.Context(), pid); err != nil {
		t.Error(err)
	}
	if got := rest(); got != "0 -1 0" {
		t.Errorf("the sleeps have returned %s", got)
	}
}

func TestStartWithoutTheSleep(t *testing.T) {
	t.Parallel()
	pid, _ := startOned(t, `start_thread(); say(); signal.sigwait([signal.SIGTERM])`)
	if err := ShortenStart(t.Context(), pid); !errors.Is(err, ErrNoSleep) {
		t.Error(err)
	}
}

func TestStartEndsWhenOnedAwaitsASignal(t *testing.T) {
	t.Parallel()
	pid, _ := startOned(t, `start_thread(); say(); libc.usleep(200000); signal.sigwait([signal.SIGTERM])`)
	if err := AwaitStart(t.Context(), pid); err != nil {
		t.Fatal(err)
	}
	if call, err := (thread{pid, pid}).call(); err != nil || !call.awaitsSignal() {
		t.Errorf("it is in %+v, %v", call, err)
	}
}

// The signal would kill a process without a handler.
func TestProcessWithoutAHandlerSleepsOn(t *testing.T) {
	t.Parallel()
	pid, rest := startOned(t, `say(); say(libc.usleep(2500000))`)
	if (thread{pid, pid}).catchesWakeSignal() {
		t.Skip("this glibc installs its handler before the first thread")
	}
	if err := ShortenStart(t.Context(), pid); !errors.Is(err, errNoHandler) {
		t.Error(err)
	}
	if got := rest(); got != "0" {
		t.Errorf("the sleep has returned %q", got)
	}
}

// keepone-host was slow between seeing the sleep and ending it. oned would take an interrupted select for a driver's timeout.
func TestLateSignalIsNotSent(t *testing.T) {
	t.Parallel()
	pid, rest := startOned(t, `start_thread(); say(); libc.usleep(2500000); say(libc.poll(None, 0, 2000))`)
	main := thread{pid, pid}
	awaitCall := func(isIt func(systemCall) bool) systemCall {
		for {
			call, err := main.call()
			if err != nil {
				t.Fatal(err)
			}
			if isIt(call) {
				return call
			}
		}
	}
	sleep := awaitCall(func(call systemCall) bool { return main.sleepsFor(call, startSleep) })
	if err := main.wake(sleep); err != nil {
		t.Fatal(err)
	}
	awaitCall(func(call systemCall) bool { return call.stack != 0 && !call.isAt(sleep) })
	if err := main.wake(sleep); !errors.Is(err, errMovedOn) {
		t.Error(err)
	}
	if got := rest(); got != "0" {
		t.Errorf("the next call has returned %q", got)
	}
}

// stopDriver stops a driver as oned does. The driver exits at the end of its input. It prints for each sleep that is ended
// whether that was in the first half of the second.
const stopDriver = `
def stop_driver(input):
    driver = subprocess.Popen("cat", stdin=input)
    while os.waitpid(driver.pid, os.WNOHANG)[0] == 0:
        began = time.monotonic()
        result = libc.usleep(1000000)
        if result != 0: say("early" if time.monotonic() - began < 0.5 else "late")
def start_driver():
    input, end = os.pipe()
    thread = threading.Thread(target=stop_driver, args=[input])
    thread.start()
    while open(f"/proc/self/task/{thread.native_id}/syscall").read().split()[0] != sys.argv[1]: pass
    return thread, end
`

func TestStopEndsTheWaitForDriversThatHaveExited(t *testing.T) {
	t.Parallel()
	pid, rest := startOned(t, stopDriver+`
say()
signal.sigwait([signal.SIGTERM])
thread, end = start_driver()
os.close(end)
thread.join()
`)
	if err := Stop(t.Context(), pid); err != nil || procs.Read().Runs(pid) {
		t.Error("oned still runs:", err)
	}
	if rest() == "" {
		t.Error("no sleep was ended")
	}
}

// Neither a driver that oned has replaced long ago nor one that exits now may shorten the time of a busy one.
func TestBusyDriverKeepsItsTime(t *testing.T) {
	t.Parallel()
	pid, rest := startOned(t, stopDriver+`
replaced = os.spawnlp(os.P_NOWAIT, "true", "true")
os.waitid(os.P_PID, replaced, os.WEXITED | os.WNOWAIT)
say()
signal.sigwait([signal.SIGTERM])
busy, _ = start_driver()
idle, end = start_driver()
os.close(end)
time.sleep(0.4)
os._exit(0)
`)
	if err := Stop(t.Context(), pid); err != nil {
		t.Error(err)
	}
	if got := rest(); strings.Contains(got, "early") {
		t.Errorf("sleeps were ended: %s", got)
	}
}

func TestWaitsAreBounded(t *testing.T) {
	t.Parallel()
	pid, _ := startOned(t, `start_thread(); say(); libc.usleep(60000000)`)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, err := range []error{ShortenStart(ctx, pid), Stop(ctx, pid)} {
		if !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	}
}

func TestParseCall(t *testing.T) {
	for text, want := range map[string]systemCall{
		"running\n":            {},
		"-1 0x7ffc10 0x7f20\n": {number: -1, arguments: []uint64{}, stack: 0x7ffc10, code: 0x7f20},
		"230 0x0 0x0 0x7ffc00 0x0 0x0 0x0 0x7ffc10 0x7f20\n": {number: 230, arguments: []uint64{0, 0, 0x7ffc00, 0, 0, 0}, stack: 0x7ffc10, code: 0x7f20},
	} {
		if got, err := parseCall(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "230 0x0", "sleep 0x1 0x2", "230 0x1 there"} {
		if got, err := parseCall(text); err == nil {
			t.Errorf("%q: %+v", text, got)
		}
	}
	if (thread{}).sleepsFor(systemCall{number: unix.SYS_CLOCK_NANOSLEEP}, stopSleep) {
		t.Error("a call without arguments is a sleep")
	}
}
