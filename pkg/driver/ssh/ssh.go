// Package ssh runs commands on another machine with the installed ssh program, so that the operator's
// configuration, keys and known hosts apply. ssh runs in the foreground, because it may ask for a password.
package ssh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// ExitLost is ssh's exit code if it could not connect, or lost the connection.
const ExitLost = 255

// exitTimeout is how long ssh may take to exit and to close its output.
const exitTimeout = 5 * time.Second

// ErrLost is returned if ssh could not connect, lost the connection, or was killed. The command may
// have run nevertheless.
var ErrLost = errors.New("no SSH connection")

// Client reaches one machine. All its commands share a connection, so the operator logs in once.
type Client struct {
	Destination string   // HOST or USER@HOST. ssh never takes it for an option
	Socket      string   // path of the shared connection's socket; may contain tokens such as %C
	Options     []string // further arguments of ssh
	Sudo        *Sudo    // nil: commands run as the user of the login
}

// Command is a command line for the login shell of the other machine. Quote its words with package shell.
type Command struct {
	Line           string
	Stdin          io.Reader // nil: no input
	Stdout, Stderr io.Writer // Stderr also receives ssh's own messages
	Terminal       bool      // allocate a terminal on the other machine
}

// Args returns the arguments of ssh that precede the destination, for programs that start ssh themselves.
func (c Client) Args() []string {
	shared := []string{"-o", "ControlMaster=auto", "-o", "ControlPath=" + c.Socket, "-o", "ControlPersist=60"}
	return append(shared, c.Options...)
}

// Run runs a command and waits for it. The caller sets a timeout with ctx.
//
// The error is that of ctx, ErrLost, ErrNoSudo, an *exec.ExitError with the command's exit code, or the reason why
// ssh could not be started.
func (c Client) Run(ctx context.Context, command Command) error {
	var flags []string
	if command.Terminal {
		flags = []string{"-t"}
	}
	line, password := c.Sudo.apply(command.Line, command.Terminal)
	cmd := c.command(ctx, flags, line)
	cmd.Stdin = command.Stdin
	if password != "" {
		cmd.Stdin = io.MultiReader(strings.NewReader(password), cmp.Or[io.Reader](command.Stdin, strings.NewReader("")))
	}
	cmd.Stdout = command.Stdout
	cmd.Stderr = command.Stderr
	return c.Sudo.explain(classify(ctx, cmd.Run()))
}

// classify turns the result of the ssh process into one of the errors that Run describes.
func classify(ctx context.Context, err error) error {
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, exec.ErrWaitDelay):
		// The command has succeeded. The process of the shared connection may keep standard error open.
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case !errors.As(err, &exit):
		return fmt.Errorf("run ssh: %w", err)
	case exit.ExitCode() == ExitLost || !exit.Exited():
		return ErrLost
	}
	return exit
}

// Close closes the shared connection. If that fails, the connection expires after a minute without use.
func (c Client) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), exitTimeout)
	defer cancel()
	_ = c.command(ctx, []string{"-O", "exit"}).Run()
}

func (c Client) command(ctx context.Context, flags []string, line ...string) *exec.Cmd {
	args := slices.Concat(c.Args(), flags, []string{"--", c.Destination}, line)
	cmd := exec.CommandContext(ctx, "ssh", args...)
	// SIGKILL would leave the terminal raw, or without echo after a prompt for a password. It follows
	// after WaitDelay.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = exitTimeout
	return cmd
}
