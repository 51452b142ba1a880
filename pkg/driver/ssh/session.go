package ssh

import (
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"time"
)

// Session is a command that keeps running while the caller writes its input and reads its output.
type Session struct {
	Stdin  io.WriteCloser
	Stdout io.Reader

	ctx context.Context // stops ssh
	cmd *exec.Cmd
}

// Start starts a command line. The caller must call Wait.
func (c Client) Start(ctx context.Context, line string, stderr io.Writer) (*Session, error) {
	line, password := c.Sudo.apply(line, false)
	cmd := c.command(ctx, nil, line)
	cmd.Stderr = stderr
	session, err := start(ctx, cmd)
	if err == nil && password != "" {
		_, _ = io.WriteString(session.Stdin, password) // if ssh has exited, Wait reports why
	}
	return session, err
}

func start(ctx context.Context, cmd *exec.Cmd) (*Session, error) {
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &Session{Stdin: stdin, Stdout: stdout, ctx: ctx, cmd: cmd}, nil
}

// Wait waits until the command has exited, and returns an error as Run does.
func (s *Session) Wait() error { return classify(s.ctx, s.cmd.Wait()) }

// Dial connects to a TCP address from the other machine. If nothing listens there, the first read fails.
func (c Client) Dial(ctx context.Context, address string) (net.Conn, error) {
	session, err := start(ctx, c.command(ctx, []string{"-W", address}))
	if err != nil {
		return nil, err
	}
	return tunnel{session}, nil
}

// tunnel is a connection through the standard input and output of ssh.
type tunnel struct{ session *Session }

func (t tunnel) Read(p []byte) (int, error)  { return t.session.Stdout.Read(p) }
func (t tunnel) Write(p []byte) (int, error) { return t.session.Stdin.Write(p) }

// A tunnel has no addresses and no deadlines. Its users close it to interrupt a read.
func (tunnel) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (tunnel) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (tunnel) SetDeadline(time.Time) error      { return os.ErrNoDeadline }
func (tunnel) SetReadDeadline(time.Time) error  { return os.ErrNoDeadline }
func (tunnel) SetWriteDeadline(time.Time) error { return os.ErrNoDeadline }

// Close stops ssh.
func (t tunnel) Close() error {
	err := t.session.Stdin.Close()
	_ = t.session.cmd.Process.Kill()
	_ = t.session.Wait() // reports the kill
	return err
}
