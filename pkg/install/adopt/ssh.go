package adopt

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
)

const (
	// commandTimeout applies to a command on the old machine. The longest one stops or starts the
	// front-end and its database.
	commandTimeout = 5 * time.Minute
	// exitTimeout is how long a killed rsync may take to close its output.
	exitTimeout = 5 * time.Second
)

// ErrUnreachable is returned if the old machine can't be reached over SSH. The command may have run there
// nevertheless.
var ErrUnreachable = errors.New("the old machine can't be reached over SSH")

// exitError is returned for a command that failed on the old machine.
type exitError struct {
	code int
	text string
}

func (e *exitError) Error() string { return e.text }

// Machine is the machine with the old front-end. ssh reads the operator's own configuration, so a
// port or a jump host can be set there.
type Machine struct {
	Target string // user and host, as for ssh
	Dir    string // directory with the adoption's own key and the machine's host keys

	asLogin bool      // commands run without sudo
	sudo    *ssh.Sudo // nil: it needs no password
	isLocal bool      // it is this machine, so there is no Target
}

// sudoersFile lets the login use sudo without a password during the adoption. The operator writes it with sudoersCommand.
const (
	sudoersFile    = "/etc/sudoers.d/keepone-adopt"
	sudoersCommand = `echo "$USER ALL=(root) NOPASSWD: ALL" | sudo tee ` + sudoersFile
)

// needsSudo reports whether commands have to become root. A target without a user may have any, from ssh's configuration.
func (m Machine) needsSudo() bool { return !m.asLogin && !strings.HasPrefix(m.Target, "root@") }

// user returns the user of the target, or root.
func (m Machine) user() string {
	if at := strings.LastIndex(m.Target, "@"); at > 0 {
		return m.Target[:at]
	}
	return "root"
}

// CheckPrograms returns an error if this node lacks a program that an adoption runs.
func CheckPrograms() error {
	for _, program := range []string{"ssh", "ssh-keygen", "rsync"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%s is not installed on this node: apt install openssh-client rsync", program)
		}
	}
	return nil
}

// CheckTarget refuses a target that ssh or rsync would misread, for example as an option.
func CheckTarget(target string) error {
	host := target[strings.LastIndex(target, "@")+1:]
	switch {
	case host == "":
		return errors.New("the old machine is missing: specify it as you would for ssh, such as root@10.0.0.50")
	case strings.HasPrefix(target, "-") || strings.HasPrefix(host, "-") || strings.ContainsAny(target, " \t\n/'\"\\"):
		return fmt.Errorf("%q is not a machine: specify it as you would for ssh, such as root@10.0.0.50", target)
	}
	return nil
}

func (m Machine) keyFile() string   { return filepath.Join(m.Dir, "id_ed25519") }
func (m Machine) hostsFile() string { return filepath.Join(m.Dir, "known_hosts") }

// client returns the connection to the old machine. Once the adoption has its own key and the machine's
// host keys, nothing depends on the operator's agent or home directory.
func (m Machine) client() ssh.Client {
	// The front-end may be stopped while a command runs, so a dead connection must be noticed soon.
	options := []string{"-o", "ConnectTimeout=10", "-o", "ServerAliveInterval=5", "-o", "ServerAliveCountMax=3"}
	if _, err := os.Stat(m.hostsFile()); err == nil {
		options = append(options, "-o", "HostKeyAlias=keepone-adopt", "-o", "UserKnownHostsFile="+m.hostsFile(), "-o", "StrictHostKeyChecking=yes")
	}
	if _, err := os.Stat(m.keyFile()); err == nil {
		options = append(options, "-i", m.keyFile())
	}
	client := ssh.Client{Destination: m.Target, Socket: filepath.Join(m.Dir, "ssh"), Options: options}
	if m.needsSudo() {
		client.Sudo = cmp.Or(m.sudo, &ssh.Sudo{})
	}
	return client
}

// Run runs a program on the old machine and returns its standard output.
func (m Machine) Run(ctx context.Context, stdin io.Reader, argv ...string) (string, error) {
	_, out, err := m.run(ctx, stdin, argv...)
	return out, err
}

// outputBegins is printed before the output of a program.
const outputBegins = "keepone-adopt: output begins"

// errNoShell is returned if the old machine does not run commands, such as a cloud image that tells root
// to log in as another user.
var errNoShell = errors.New("the login on the old machine does not run commands")

// run is Run that also returns the greeting: what the login shell has printed before, such as a line in
// .bashrc.
func (m Machine) run(ctx context.Context, stdin io.Reader, argv ...string) (greeting, out string, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	all, err := m.runLine(ctx, stdin, "echo "+shell.Quote(outputBegins)+"; "+shell.Join(argv...))
	var failed *exitError
	if err != nil && !errors.As(err, &failed) {
		return "", "", err
	}
	greeting, out, found := strings.Cut(all, outputBegins+"\n")
	if !found {
		return "", "", fmt.Errorf("%w: it prints %q", errNoShell, phrase.FirstLine(all))
	}
	return greeting, out, err
}

// runLine runs a command line and returns its standard output, also with an *exitError.
func (m Machine) runLine(ctx context.Context, stdin io.Reader, line string) (string, error) {
	var out, messages bytes.Buffer
	err := m.runCommand(ctx, ssh.Command{Line: line, Stdin: stdin, Stdout: &out, Stderr: &messages})
	cause := lastLine(strings.TrimSpace(messages.String()))
	var exit *exec.ExitError
	switch {
	case err == nil:
		return out.String(), nil
	case errors.Is(err, ctx.Err()):
		return "", fmt.Errorf("%w: %w", ErrUnreachable, err)
	case errors.Is(err, ssh.ErrLost):
		return "", fmt.Errorf("%w: %s", ErrUnreachable, cause)
	case errors.Is(err, ssh.ErrNoSudo):
		return "", fmt.Errorf("%s: %w. Run this there: %s", m.Target, err, sudoersCommand)
	case errors.As(err, &exit):
		return out.String(), &exitError{exit.ExitCode(), cause}
	}
	return "", err
}

func (m Machine) runCommand(ctx context.Context, command ssh.Command) error {
	if !m.isLocal {
		return m.client().Run(ctx, command)
	}
	cmd := exec.CommandContext(ctx, "sh", "-c", command.Line)
	cmd.Stdin = command.Stdin
	cmd.Stdout = command.Stdout
	cmd.Stderr = command.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = exitTimeout
	if err := cmd.Run(); ctx.Err() == nil && !errors.Is(err, exec.ErrWaitDelay) {
		return err
	}
	return ctx.Err()
}

// lastLine returns the last line of a program's messages, which has the cause.
func lastLine(text string) string {
	return strings.TrimSpace(text[strings.LastIndex(text, "\n")+1:])
}

// Close closes the shared connection.
func (m Machine) Close() { m.client().Close() }

// rsyncHost returns the target in the form that rsync expects before a path.
func (m Machine) rsyncHost() string {
	user, host, found := strings.Cut(m.Target, "@")
	if !found {
		user, host = "", m.Target
	}
	if strings.Contains(host, ":") { // IPv6
		host = "[" + host + "]"
	}
	if user != "" {
		host = user + "@" + host
	}
	return host
}

// killWithParent makes the kernel terminate a program when this process exits, so that it does not keep the volume mounted.
func killWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
}
