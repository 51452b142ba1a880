package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/operate/console"
)

// sshNode is a node that is reached with the installed ssh. ssh uses the operator's configuration,
// keys and known hosts, and asks at the terminal.
type sshNode struct {
	target  string // as the operator wrote it
	host    string // of target
	options []string
	err     io.Writer
}

// errLostSSH is returned if ssh has no connection, or has lost it.
var errLostSSH = errors.New("ssh can't connect")

// IsTarget reports whether an argument names a node for ssh.
func IsTarget(target string) bool { return strings.Contains(target, "@") }

// newSSHNode parses USER@HOST or USER@HOST:PORT. An IPv6 address with a port needs brackets. All
// programs on the node share one connection, whose socket is in dir.
func newSSHNode(target, dir string, errs io.Writer) (sshNode, error) {
	const form = "write it as root@n2, root@n2:2222 or root@[fd00::2]:2222"
	at := strings.LastIndexByte(target, '@')
	user, host, port := target[:at], target[at+1:], ""
	if _, err := netip.ParseAddr(host); err != nil && strings.ContainsAny(host, ":[") {
		address := host
		if strings.HasSuffix(host, "]") {
			address += ":22"
		}
		if host, port, err = net.SplitHostPort(address); err == nil {
			_, err = strconv.ParseUint(port, 10, 16)
		}
		if err != nil {
			return sshNode{}, fmt.Errorf("%s: %w: %s", target, err, form)
		}
	}
	if user == "" || host == "" || user[0] == '-' || host[0] == '-' || strings.ContainsAny(target, " \t\r\n") {
		return sshNode{}, fmt.Errorf("%q is not a node for ssh: %s", target, form)
	}
	n := sshNode{target: target, host: host, err: errs, options: []string{
		"-o", "ControlMaster=auto", "-o", "ControlPath=" + filepath.Join(dir, "%C"), "-o", "ControlPersist=60", "-l", user,
	}}
	if port != "" {
		n.options = append(n.options, "-p", port)
	}
	n.options = append(n.options, "--", host)
	return n, nil
}

// newSSHNodes parses all targets, before anything is changed on one of them.
func newSSHNodes(targets []string, dir string, errs io.Writer) ([]sshNode, error) {
	nodes := make([]sshNode, len(targets))
	for i, target := range targets {
		if !IsTarget(target) {
			return nil, fmt.Errorf("%w: %s has no user: write it as root@%[2]s", console.ErrUsage, target)
		}
		var err error
		if nodes[i], err = newSSHNode(target, dir, errs); err != nil {
			return nil, fmt.Errorf("%w: %w", console.ErrUsage, err)
		}
	}
	return nodes, nil
}

// run runs a shell script on the node and returns its standard output. args are $1 and so on. input
// may be nil.
func (n sshNode) run(ctx context.Context, limit time.Duration, input io.Reader, script string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var out bytes.Buffer
	cmd := n.command(ctx, nil, script, args)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = input, &out, withoutReturns{n.err}
	if err := cmd.Run(); err != nil {
		return out.String(), n.explain(ctx, err)
	}
	return out.String(), nil
}

// runInteractive runs a shell script on the node with a terminal, if there is one here.
func (n sshNode) runInteractive(ctx context.Context, limit time.Duration, c *console.Console, script string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var options []string
	isTerminal := c.IsTerminal()
	if isTerminal {
		options = []string{"-t"}
	}
	cmd := n.command(ctx, options, script, args)
	cmd.Stdout, cmd.Stderr = c.Out, withoutReturns{c.Err}
	if terminal, ok := c.In.(*os.File); ok && isTerminal {
		cmd.Stdin = terminal
	}
	return n.explain(ctx, cmd.Run())
}

func (n sshNode) command(ctx context.Context, options []string, script string, args []string) *exec.Cmd {
	words := []string{"sh", "-c", quoteShell(script), "sh"}
	for _, arg := range args {
		words = append(words, quoteShell(arg))
	}
	line := append(append(options, n.options...), strings.Join(words, " ")) // ssh passes one line to the login shell
	cmd := exec.CommandContext(ctx, "ssh", line...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // so that ssh restores the terminal
	cmd.WaitDelay = 5 * time.Second
	return cmd
}

// explain returns what an exit code of ssh means.
func (n sshNode) explain(ctx context.Context, err error) error {
	const sshFailed = 255
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("%s did not answer in time, or you stopped it", n.target)
	case errors.Is(err, exec.ErrNotFound):
		return errors.New("ssh is not installed on this node: `apt install openssh-client`")
	case errors.As(err, &exit) && exit.ExitCode() == sshFailed:
		return fmt.Errorf("%w: try `ssh %s`", errLostSSH, n.target)
	}
	return err
}

// close ends the shared connection.
func (n sshNode) close() {
	const limit = 5 * time.Second
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_ = exec.CommandContext(ctx, "ssh", append([]string{"-O", "exit"}, n.options...)...).Run() // it ends by itself too
}

// withoutReturns removes the carriage returns with which ssh ends its lines.
type withoutReturns struct{ io.Writer }

func (w withoutReturns) Write(p []byte) (int, error) {
	if _, err := w.Writer.Write(bytes.ReplaceAll(p, []byte("\r"), nil)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// quoteShell returns text as one word of a shell.
func quoteShell(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
