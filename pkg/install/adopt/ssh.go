package adopt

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
	"syscall"
	"time"
)

const (
	// sshLost is ssh's exit code for a connection that was not made, or was lost.
	sshLost = 255
	// commandLimit bounds a command on the old machine. The longest one stops or starts the
	// front-end and its database.
	commandLimit = 5 * time.Minute
	// endDelay is how long a killed program may take to end.
	endDelay = 5 * time.Second
)

// ErrUnreachable is returned if the old machine can't be reached over SSH. A command may have been
// carried out there nevertheless.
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

// CheckTarget refuses a target that ssh or rsync would take for something else.
func CheckTarget(target string) error {
	host := target[strings.LastIndex(target, "@")+1:]
	switch {
	case host == "":
		return errors.New("the old machine is missing: name it as for ssh, such as root@10.0.0.50")
	case strings.HasPrefix(target, "-") || strings.HasPrefix(host, "-") || strings.ContainsAny(target, " \t\n/'\"\\"):
		return fmt.Errorf("%q is not a machine: name it as for ssh, such as root@10.0.0.50", target)
	}
	return nil
}

func (m Machine) keyFile() string   { return filepath.Join(m.Dir, "id_ed25519") }
func (m Machine) hostsFile() string { return filepath.Join(m.Dir, "known_hosts") }

// options returns ssh's options. All commands share one connection. Once the adoption has its own
// key and the machine's host keys, nothing depends on the operator's agent or home directory.
func (m Machine) options() []string {
	options := []string{
		"-o", "ConnectTimeout=10", "-o", "ServerAliveInterval=5", "-o", "ServerAliveCountMax=3",
		"-o", "ControlMaster=auto", "-o", "ControlPersist=60", "-o", "ControlPath=" + filepath.Join(m.Dir, "ssh"),
	}
	if _, err := os.Stat(m.hostsFile()); err == nil {
		options = append(options, "-o", "HostKeyAlias=keepone-adopt", "-o", "UserKnownHostsFile="+m.hostsFile(), "-o", "StrictHostKeyChecking=yes")
	}
	if _, err := os.Stat(m.keyFile()); err == nil {
		options = append(options, "-i", m.keyFile())
	}
	return options
}

// quote returns words as one command line for the shell of the old machine.
func quote(words []string) string {
	quoted := make([]string, 0, len(words))
	for _, word := range words {
		quoted = append(quoted, "'"+strings.ReplaceAll(word, "'", `'\''`)+"'")
	}
	return strings.Join(quoted, " ")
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
var errNoShell = errors.New("the login on the old machine runs no commands")

// run is Run that also returns the greeting: what the login shell has printed before, such as a line in
// .bashrc.
func (m Machine) run(ctx context.Context, stdin io.Reader, argv ...string) (greeting, out string, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	all, err := m.ssh(ctx, stdin, "--", m.Target, "echo '"+outputBegins+"'; "+quote(argv))
	var failed *exitError
	if err != nil && !errors.As(err, &failed) {
		return "", "", err
	}
	greeting, out, found := strings.Cut(all, outputBegins+"\n")
	if !found {
		return "", "", fmt.Errorf("%w: it prints %q", errNoShell, firstLine(all))
	}
	return greeting, out, err
}

// ssh runs ssh in the foreground, because it may ask for a password.
func (m Machine) ssh(ctx context.Context, stdin io.Reader, args ...string) (string, error) {
	var out, messages bytes.Buffer
	cmd := exec.CommandContext(ctx, "ssh", append(m.options(), args...)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, &out, &messages
	cmd.WaitDelay = endDelay // the shared connection keeps standard error open
	err := cmd.Run()
	var exit *exec.ExitError
	text := strings.TrimSpace(messages.String())
	switch {
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		return out.String(), nil
	case ctx.Err() != nil:
		return "", fmt.Errorf("%w: %w", ErrUnreachable, ctx.Err())
	case !errors.As(err, &exit):
		return "", fmt.Errorf("run ssh: %w", err)
	case exit.ExitCode() == sshLost || exit.ExitCode() < 0:
		return "", fmt.Errorf("%w: %s", ErrUnreachable, lastLine(text))
	}
	return out.String(), &exitError{exit.ExitCode(), lastLine(text)}
}

// lastLine returns the last line of a program's messages, which has the cause.
func lastLine(text string) string {
	return strings.TrimSpace(text[strings.LastIndex(text, "\n")+1:])
}

// Close ends the shared connection.
func (m Machine) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), endDelay)
	defer cancel()
	_, _ = m.ssh(ctx, nil, "-O", "exit", "--", m.Target) // it would end by itself
}

// rsyncHost returns the target as rsync wants it before a path.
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

// child makes a program end with this process, so that it does not keep the volume mounted.
func child(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
}
