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

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
)

// sshNode is a node that is reached over SSH.
type sshNode struct {
	target string // as the operator wrote it
	user   string
	client ssh.Client
	err    io.Writer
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
	user := target[:at]
	host, port, err := splitPort(target[at+1:])
	if err != nil {
		return sshNode{}, fmt.Errorf("%s: %w: %s", target, err, form)
	}
	if !isPlainArgument(user) || !isPlainArgument(host) {
		return sshNode{}, fmt.Errorf("%q is not a valid ssh destination: %s", target, form)
	}
	client := ssh.Client{Destination: host, Socket: filepath.Join(dir, "%C"), Options: []string{"-l", user}}
	if port != "" {
		client.Options = append(client.Options, "-p", port)
	}
	return sshNode{target: target, user: user, client: client, err: errs}, nil
}

// splitPort splits HOST, HOST:PORT, [HOST] or [HOST]:PORT. Without a port or brackets it returns no port,
// so that the operator's configuration of ssh applies.
func splitPort(address string) (host, port string, err error) {
	if _, err := netip.ParseAddr(address); err == nil || !strings.ContainsAny(address, ":[") {
		return address, "", nil
	}
	if strings.HasSuffix(address, "]") {
		address += ":22"
	}
	host, port, err = net.SplitHostPort(address)
	if err != nil {
		return "", "", err
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "", "", err
	}
	return host, port, nil
}

// isPlainArgument reports whether text is one word that ssh can't take for an option.
func isPlainArgument(text string) bool {
	return text != "" && text[0] != '-' && !strings.ContainsAny(text, " \t\r\n")
}

// newSSHNodes parses all targets, before anything is changed on one of them.
func newSSHNodes(targets []string, dir string, errs io.Writer) ([]sshNode, error) {
	nodes := make([]sshNode, len(targets))
	for i, target := range targets {
		if !IsTarget(target) {
			return nil, fmt.Errorf("%w: %s has no user: write it as root@%[2]s, or with a user who may use sudo", console.ErrUsage, target)
		}
		var err error
		if nodes[i], err = newSSHNode(target, dir, errs); err != nil {
			return nil, fmt.Errorf("%w: %w", console.ErrUsage, err)
		}
	}
	return nodes, nil
}

// asRoot returns the node with commands that run as root. It prompts for the password of sudo if that needs one.
func (n sshNode) asRoot(ctx context.Context, c *console.Console) (sshNode, error) {
	if n.user == "root" {
		return n, nil
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	var err error
	n.client, err = n.client.BecomeRoot(ctx, withoutReturns{n.err}, func() (string, error) { return c.ReadSudoPassword(ctx, n.target) })
	return n, n.explain(ctx, err)
}

// run runs a shell script on the node and returns its standard output. args are $1 and so on. input
// may be nil.
func (n sshNode) run(ctx context.Context, timeout time.Duration, input io.Reader, script string, args ...string) (string, error) {
	var out bytes.Buffer
	command := ssh.Command{Line: scriptLine(script, args), Stdin: input, Stdout: &out, Stderr: withoutReturns{n.err}}
	err := n.runCommand(ctx, timeout, command)
	return out.String(), err
}

// runInteractive runs a shell script on the node with a terminal, if there is one here.
func (n sshNode) runInteractive(ctx context.Context, timeout time.Duration, c *console.Console, script string, args ...string) error {
	command := ssh.Command{Line: scriptLine(script, args), Stdout: c.Out, Stderr: withoutReturns{c.Err}, Terminal: c.IsTerminal()}
	if terminal, ok := c.In.(*os.File); ok && command.Terminal {
		command.Stdin = terminal
	}
	return n.runCommand(ctx, timeout, command)
}

// scriptLine returns a command line that runs a script with sh, whatever the login shell is.
func scriptLine(script string, args []string) string {
	return shell.Join(append([]string{"sh", "-c", script, "sh"}, args...)...)
}

func (n sshNode) runCommand(ctx context.Context, timeout time.Duration, command ssh.Command) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return n.explain(ctx, n.client.Run(ctx, command))
}

// explain words a failure of ssh for the operator.
func (n sshNode) explain(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("%s did not respond in time, or you stopped it", n.target)
	case errors.Is(err, exec.ErrNotFound):
		return errors.New("ssh is not installed on this node: `apt install openssh-client`")
	case errors.Is(err, ssh.ErrLost), errors.Is(err, context.Canceled): // putSecrets cancels a session that hangs
		return fmt.Errorf("%w: try `ssh %s`", errLostSSH, n.target)
	}
	return err
}

// withoutReturns removes the carriage returns with which ssh ends its lines.
type withoutReturns struct{ io.Writer }

func (w withoutReturns) Write(p []byte) (int, error) {
	if _, err := w.Writer.Write(bytes.ReplaceAll(p, []byte("\r"), nil)); err != nil {
		return 0, err
	}
	return len(p), nil
}
