package hooks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/procs"
)

// The sizes of what ZeroMQ 4.3 sends for the hook server.
const (
	handshakeOfRequester = 104
	fewestSubscriptions  = 191
)

// The driver prints its port, and reads whatever arrives. The server sends as many bytes as each line of its input says.
const (
	driverScript = `
import socket
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
connection = listener.accept()[0]
while data := connection.recv(1000): print(len(data), flush=True)`
	serverScript = `
import socket, sys
connection = socket.create_connection(("127.0.0.1", int(sys.argv[1])))
for line in sys.stdin: connection.sendall(bytes(int(line)))`
)

type process struct {
	pid int
	in  io.WriteCloser
	out io.Reader
}

func start(t *testing.T, argv ...string) process {
	t.Helper()
	if _, err := exec.LookPath(argv[0]); err != nil {
		t.Skip(argv[0] + " is not installed")
	}
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	return process{cmd.Process.Pid, in, out}
}

func (p process) readNumber(t *testing.T) (n int) {
	t.Helper()
	if _, err := fmt.Fscanln(p.out, &n); err != nil {
		t.Fatal(err)
	}
	return n
}

// newHold returns a hold, and oned's end of the driver's input.
func newHold(t *testing.T, driver, server int) (Hold, *os.File) {
	t.Helper()
	input, oned, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = input.Close(), oned.Close() })
	if _, err := oned.WriteString("INIT\n"); err != nil {
		t.Fatal(err)
	}
	return Hold{Driver: driver, Input: input, Server: func() int { return server }, Limits: Limits{Start: time.Hour, Subscribe: time.Hour}}, oned
}

// keepsWaiting reports whether a wait lasts for several polls.
func keepsWaiting(t *testing.T, wait func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(t.Context(), 6*pollInterval)
	defer cancel()
	return errors.Is(wait(ctx), context.DeadlineExceeded)
}

func TestEventsWaitForTheSubscriptionsOfTheHookServer(t *testing.T) {
	driver := start(t, "python3", "-c", driverScript)
	client := start(t, "python3", "-c", serverScript, fmt.Sprint(driver.readNumber(t)))
	send := func(size int) {
		fmt.Fprintln(client.in, size)
		driver.readNumber(t)
	}
	hold, _ := newHold(t, driver.pid, client.pid)
	send(handshakeOfRequester)
	if !keepsWaiting(t, hold.Await) {
		t.Error("a handshake counts as a subscription")
	}
	send(fewestSubscriptions - handshakeOfRequester)
	if other, _ := newHold(t, driver.pid, os.Getpid()); !keepsWaiting(t, other.Await) {
		t.Error("the subscriptions of another program count")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := hold.Await(ctx); err != nil {
		t.Error(err)
	}
}

func TestEventsDoNotWaitWhenOnedStops(t *testing.T) {
	hold, oned := newHold(t, os.Getpid(), 0)
	if !keepsWaiting(t, hold.Await) {
		t.Error("it does not wait for the start of the hook server")
	}
	if err := errors.Join(oned.Close(), hold.Await(t.Context())); err != nil {
		t.Error(err)
	}
}

func TestEventsWaitOnlyUntilALimit(t *testing.T) {
	for server, limits := range map[int]Limits{0: {Subscribe: time.Hour}, os.Getpid(): {Start: time.Hour}} {
		hold, _ := newHold(t, os.Getpid(), server)
		hold.Limits = limits
		if err := hold.Await(t.Context()); err == nil || !strings.Contains(err.Error(), "has not subscribed") {
			t.Errorf("%+v: %v", limits, err)
		}
	}
}

func TestStopWaitsForAHookThatRuns(t *testing.T) {
	server := start(t, "sh", "-c", "sh -c 'echo 1; read line'; read line")
	server.readNumber(t)
	wait := func(ctx context.Context) error { return AwaitRunning(ctx, server.pid) }
	if !keepsWaiting(t, wait) {
		t.Error("it does not wait")
	}
	fmt.Fprintln(server.in)
	if err := wait(t.Context()); err != nil || !procs.Read().Runs(server.pid) {
		t.Error("it has waited for the exit of the server:", err)
	}
}
