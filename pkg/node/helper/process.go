package helper

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
)

// maxLine is the longest line of a helper's output.
const maxLine = 1 << 20

// Self is the running program, also after an upgrade replaced its file. Messages between versions
// may differ.
const Self = "/proc/self/exe"

// Command returns the command for one of binary's helpers. Process lists show it as keeponed.
func Command(binary string, args ...string) *exec.Cmd {
	cmd := exec.Command(binary, append([]string{"helper"}, args...)...)
	cmd.Args[0] = "keeponed"
	return cmd
}

// Helpers starts the daemon's helper processes: its own binary with the `helper` subcommand.
type Helpers struct {
	Binary string    // Self, except in tests
	Log    io.Writer // the helpers' standard error
	// Scope moves a new process to a systemd scope in the service's cgroup, and returns the scope's path. An empty
	// path means that there is no scope and that the process has not moved. After an error the process's cgroup is
	// unknown. A nil Scope is like one that returns an empty path.
	Scope func(ctx context.Context, service core.ServiceName, pid int) (string, error)
}

// startTimeout is hundreds of times as long as an exec takes.
const startTimeout = 10 * time.Second

// Process is a running helper. It reads lines of JSON, and writes one for each News.
type Process[News any] struct {
	cmd   *exec.Cmd
	stdin io.WriteCloser
	news  chan News
	once  sync.Once
}

// Spawn starts a helper in a session of its own, so that it can outlive the daemon. The caller must read News
// until it is closed, or call Leave or Kill. Lines that can't be decoded are dropped.
func Spawn[News any](ctx context.Context, h Helpers, name string) (*Process[News], error) {
	cmd := Command(h.Binary, name)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return spawn[News](ctx, h, cmd, nil)
}

// spawn starts cmd. garbled returns the replacement for a line that can't be decoded. If garbled is nil, such
// lines are dropped. started is called when the start has finished, even after its timeout.
func spawn[News any](ctx context.Context, h Helpers, cmd *exec.Cmd, garbled func(error) News, started ...func()) (*Process[News], error) {
	cmd.Stderr = h.Log
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	// The start has a timeout of its own. If ctx interrupted it, the next start would have to wait for it.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), startTimeout)
	defer cancel()
	if err := program.Start(ctx, cmd, started...); err != nil {
		return nil, err
	}
	const unread = 16 // lines, before the helper has to wait for the daemon
	p := &Process[News]{cmd: cmd, stdin: stdin, news: make(chan News, unread)}
	go p.read(stdout, garbled)
	return p, nil
}

// read forwards each line, and reaps the helper when its output is closed.
func (p *Process[News]) read(stdout io.Reader, garbled func(error) News) {
	defer close(p.news)
	lines := bufio.NewScanner(stdout)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		var news News
		if err := json.Unmarshal(lines.Bytes(), &news); err == nil {
			p.news <- news
		} else if garbled != nil {
			p.news <- garbled(err)
		}
	}
	if lines.Err() != nil { // it would wait for ever to write the rest
		_ = p.cmd.Process.Kill()
	}
	_ = p.cmd.Wait()
}

// News returns the helper's lines. The channel is closed when the helper has exited.
func (p *Process[News]) News() <-chan News { return p.news }

// Send writes one line to the helper. An error means that it has exited.
func (p *Process[News]) Send(order any) error { return json.NewEncoder(p.stdin).Encode(order) }

// CloseInput tells the helper that no further line follows.
func (p *Process[News]) CloseInput() { _ = p.stdin.Close() }

// Leave closes the helper's input, and discards its further output. The helper may continue.
func (p *Process[News]) Leave() {
	p.once.Do(func() {
		p.CloseInput()
		go func() {
			for range p.news { // until read has reaped it
				continue
			}
		}()
	})
}

// Kill kills the helper if it still runs.
func (p *Process[News]) Kill() {
	p.Leave()
	_ = p.cmd.Process.Kill()
}

// ReadOrder decodes one line of a helper's input, and leaves the rest in the reader.
func ReadOrder(in *bufio.Reader, into any) error {
	line, err := in.ReadBytes('\n')
	if err != nil && len(line) == 0 {
		return fmt.Errorf("read request: %w", err)
	}
	if err := json.Unmarshal(line, into); err != nil {
		return fmt.Errorf("read request: %w", err)
	}
	return nil
}

// Helper is the program of one helper process: `keeponed helper NAME`.
type Helper struct {
	Run HelperFunc
	// Inherited is true if the processes of a container inherit from this helper. Such a helper holds no keys, so
	// it is not concealed.
	Inherited bool
}

// HelperFunc is the main function of a helper process.
type HelperFunc func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error

// WithoutArguments returns a helper that reads its request from standard input.
func WithoutArguments(run func(ctx context.Context, stdin io.Reader, stdout io.Writer) error) HelperFunc {
	return func(ctx context.Context, _ []string, stdin io.Reader, stdout, _ io.Writer) error {
		return run(ctx, stdin, stdout)
	}
}
