// Package launch is keeponed's side of the web page: it starts keepone-web, restarts it, and passes it the
// newest certificate.
package launch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	firstPause   = time.Second // before a restart
	longestPause = time.Minute
	healthyAfter = time.Minute // a process that ran for longer is restarted after firstPause
	startTimeout = 10 * time.Second
	certifyEvery = time.Minute
	stopTimeout  = 2 * time.Second
	// memoryLimit is the soft limit for Go's garbage collector. The program needs a tenth of it.
	memoryLimit = "128MiB"
)

// Nobody is the user and group of the program, if keeponed runs as root.
const Nobody = 65534

// Options of a Launcher.
type Options struct {
	Program string // path of keepone-web
	Node    core.NodeName
	Web     config.Web
	Links   []netip.Addr
	Socket  string // serves web.Method
	Keys    Keys
	Log     *slog.Logger
	Stderr  io.Writer
}

// Launcher keeps keepone-web running.
type Launcher struct {
	o            Options
	certificates certificates

	mu      sync.Mutex
	problem string // why the page is not served; empty if it is
}

// New returns a Launcher. Run starts the program.
func New(o Options) *Launcher {
	l := &Launcher{o: o, problem: "keepone-web has not started yet"}
	l.certificates = certificates{node: o.Node, web: o.Web, links: o.Links, keys: o.Keys}
	return l
}

// Problem returns why the page is not served, or why it is not served with the configured certificate. It returns
// "" if all is well.
func (l *Launcher) Problem() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.problem != "" {
		return l.problem
	}
	return l.certificates.problemNow()
}

func (l *Launcher) note(problem string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.problem = problem
}

// Run serves the page until ctx is cancelled. After an error it retries with a back-off, because the daemon can
// work without the page.
func (l *Launcher) Run(ctx context.Context) {
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		began := time.Now()
		err := l.listenAndRun(ctx)
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > healthyAfter {
			pause = firstPause
		}
		l.note(fmt.Sprintf("not served: %v", err))
		l.o.Log.Warn("the web page is not served", "err", err, "retry", pause)
		if clock.Pause(ctx, pause) != nil {
			return
		}
	}
}

// listenAndRun runs the program once.
func (l *Launcher) listenAndRun(ctx context.Context) error {
	address, err := netip.ParseAddrPort(l.o.Web.Listen)
	if err != nil {
		return err
	}
	listener, err := rpc.Listen(ctx, address) // also works while the link is still down
	if err != nil {
		return err
	}
	defer func() { _ = listener.Close() }()
	file, err := listener.(*net.TCPListener).File()
	if err != nil {
		return fmt.Errorf("pass the port on: %w", err)
	}
	defer func() { _ = file.Close() }()
	first, err := l.certificates.read(ctx)
	if err != nil {
		return err
	}
	p, err := l.start(ctx, file)
	if err != nil {
		return err
	}
	defer p.end()
	if err := p.send(l.setup(first)); err != nil {
		return err
	}
	l.note("")
	l.o.Log.Info("the web page is served", "listen", l.o.Web.Listen)
	return l.renew(ctx, p, first)
}

func (l *Launcher) setup(c certificate) Setup {
	return Setup{Node: l.o.Node, Socket: l.o.Socket, Certificate: string(c.chain), Key: string(c.key), OpenNebulaURL: l.o.Web.OpenNebulaURL}
}

// renew passes each new certificate to the program, until the program exits.
func (l *Launcher) renew(ctx context.Context, p *process, has certificate) error {
	reported := ""
	for {
		if problem := l.certificates.problemNow(); problem != reported {
			reported = problem
			if problem != "" {
				l.o.Log.Warn("web page: " + problem)
			}
		}
		which, err := clock.Wait(ctx, certifyEvery, p.ended)
		switch {
		case err != nil:
			return err
		case which != clock.None:
			return fmt.Errorf("keepone-web exited: %w", p.err)
		}
		next, err := l.certificates.read(ctx)
		if err != nil || next.equals(has) {
			continue
		}
		if err := p.send(l.setup(next)); err != nil {
			return err
		}
		has = next
	}
}

// process is the running program.
type process struct {
	cmd   *exec.Cmd
	stdin io.WriteCloser
	ended chan struct{}
	err   error // set when ended is closed
}

func (l *Launcher) start(ctx context.Context, listener *os.File) (*process, error) {
	cmd := exec.Command(l.o.Program)
	cmd.ExtraFiles = []*os.File{listener}
	cmd.Stderr = l.o.Stderr
	cmd.WaitDelay = stopTimeout
	cmd.Dir = "/"
	cmd.Env = []string{"GOMEMLIMIT=" + memoryLimit, "GOMAXPROCS=1"}
	for _, name := range []string{"TZ", "JOURNAL_STREAM"} {
		if value, has := os.LookupEnv(name); has {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: Nobody, Gid: Nobody}
	}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, fmt.Errorf("start keepone-web: %w", err)
	}
	limited, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := program.Start(limited, cmd); err != nil {
		return nil, fmt.Errorf("start keepone-web: %w", err)
	}
	p := &process{cmd: cmd, stdin: stdin, ended: make(chan struct{})}
	go func() { // returns when the program exits
		defer close(p.ended)
		p.err = cmd.Wait()
		if p.err == nil {
			p.err = errors.New("without an error")
		}
	}()
	return p, nil
}

// send writes one line. The line is much smaller than the pipe's buffer, so the write does not block.
func (p *process) send(setup Setup) error {
	if err := json.NewEncoder(p.stdin).Encode(setup); err != nil {
		return fmt.Errorf("pass settings to keepone-web: %w", err)
	}
	return nil
}

// end stops the program. It waits only briefly, because a program that hangs in the kernel never exits.
func (p *process) end() {
	_ = p.stdin.Close()
	_ = p.cmd.Process.Kill()
	select {
	case <-p.ended:
	case <-time.After(2 * stopTimeout):
	}
}

// OpenSocket permits the program's user, and no other user but root, to connect to the socket at this path.
func OpenSocket(path string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	if err := errors.Join(os.Chmod(path, 0o600), os.Chown(path, Nobody, 0)); err != nil {
		return fmt.Errorf("open %s to keepone-web: %w", path, err)
	}
	return nil
}

// Setup is one line that keepone-web reads from standard input: its settings at first, and later
// each new certificate.
type Setup struct {
	Node        core.NodeName
	Socket      string // serves web.Method
	Certificate string // PEM
	Key         string // PEM

	OpenNebulaURL string `json:",omitempty"` // see config.Web
}
