package ssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// Sudo makes the commands of a Client run as root, if its login is another user.
type Sudo struct {
	Password string // empty if sudo needs none
}

// exitNoSudo is the exit code of the scripts below if they can't become root.
const exitNoSudo = 77

// ErrNoSudo is returned if the login is not root, and sudo refuses it or needs a password. The command has not run.
var ErrNoSudo = errors.New("the user is not root, and can't use sudo without a password")

// These scripts run their arguments as root. sudo would remove SSH_CONNECTION.
const (
	asRoot = `-H -- env SSH_CONNECTION="$SSH_CONNECTION" "$@"`

	withoutPassword = `[ "$(id -u)" != 0 ] || exec "$@"; sudo -n true 2>/dev/null </dev/null || exit 77; exec sudo -n ` + asRoot
	// With -k sudo always reads the first line of standard input, so the password never reaches the command.
	passwordFromInput    = `exec sudo -S -k -p "" ` + asRoot
	passwordFromTerminal = `exec sudo ` + asRoot
)

// AsRoot returns a command line that runs a program as root, through a sudo that needs no password.
func AsRoot(argv ...string) string { return wrap(withoutPassword, argv...) }

func wrap(script string, argv ...string) string {
	return shell.Join(append([]string{"sh", "-c", script, "sh"}, argv...)...)
}

// apply returns the command line for the login shell, and what must precede the command's input.
func (s *Sudo) apply(line string, hasTerminal bool) (wrapped, input string) {
	switch {
	case s == nil:
		return line, ""
	case s.Password == "":
		return AsRoot("sh", "-c", line), ""
	case hasTerminal: // it would echo a password that is sent as input
		return wrap(passwordFromTerminal, "sh", "-c", line), ""
	}
	return wrap(passwordFromInput, "sh", "-c", line), s.Password + "\n"
}

// explain replaces the exit code with which the scripts report that they can't become root.
func (s *Sudo) explain(err error) error {
	var exit *exec.ExitError
	if s != nil && errors.As(err, &exit) && exit.ExitCode() == exitNoSudo {
		return ErrNoSudo
	}
	return err
}

// BecomeRoot returns a Client whose commands run as root. It calls readPassword only if sudo needs one. stderr receives the
// messages of ssh.
func (c Client) BecomeRoot(ctx context.Context, stderr io.Writer, readPassword func() (string, error)) (Client, error) {
	c.Sudo = &Sudo{}
	if err := c.Run(ctx, Command{Line: "true", Stderr: stderr}); !errors.Is(err, ErrNoSudo) {
		return c, err
	}
	c.Sudo = nil
	var exit *exec.ExitError
	if err := c.Run(ctx, Command{Line: wrap("command -v sudo >/dev/null"), Stderr: stderr}); errors.As(err, &exit) {
		return c, errors.New("the user is not root, and sudo is not installed there")
	} else if err != nil {
		return c, err
	}
	password, err := readPassword()
	if err != nil {
		return c, fmt.Errorf("%w: %w", ErrNoSudo, err)
	}
	if password == "" || strings.Contains(password, "\n") {
		return c, ErrNoSudo
	}
	c.Sudo = &Sudo{Password: password}
	// sudo would take further input for more attempts, so the password is tried with a command that has none.
	var messages strings.Builder
	err = c.Run(ctx, Command{Line: "true", Stderr: &messages})
	if errors.As(err, &exit) {
		lines := strings.Split(strings.TrimSpace(messages.String()), "\n")
		return c, fmt.Errorf("sudo refuses the user or the password: %s", strings.TrimSpace(lines[len(lines)-1]))
	}
	return c, err
}
