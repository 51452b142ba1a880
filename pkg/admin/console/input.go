package console

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/config"
)

// Confirm prints what will happen and asks for a "yes". Without a terminal it returns an error,
// unless --yes is set.
func (c *Console) Confirm(ctx context.Context, what string) error {
	if c.Yes {
		return nil
	}
	if !c.IsTerminal() {
		return fmt.Errorf("%w: %s To confirm it, add --yes", ErrNotConfirmed, what)
	}
	return c.ConfirmByTyping(ctx, what, "yes")
}

// ConfirmByTyping prints what will happen and waits until word is typed at the terminal. Ctrl-C
// cancels the wait.
func (c *Console) ConfirmByTyping(ctx context.Context, what, word string) error {
	c.Notice("%s", what)
	fmt.Fprintf(c.Err, "Type %s to continue: ", word)
	in, _ := c.In.(*os.File)
	if err := waitForInput(ctx, int(in.Fd())); err != nil {
		fmt.Fprintln(c.Err)
		return err
	}
	answer, err := bufio.NewReader(c.In).ReadString('\n')
	if err != nil || strings.TrimSpace(answer) != word {
		return fmt.Errorf("%w: nothing was done", ErrNotConfirmed)
	}
	return nil
}

// ReadLine asks a question at the terminal and returns one line, without spaces around it. Standard
// input must be a terminal.
func (c *Console) ReadLine(ctx context.Context, question string) (string, error) {
	if c.errWidth > 0 {
		question = terminal.Wrap(question, c.errWidth)
	}
	fmt.Fprint(c.Err, question+" ")
	in, _ := c.In.(*os.File)
	if err := waitForInput(ctx, int(in.Fd())); err != nil {
		fmt.Fprintln(c.Err)
		return "", err
	}
	line, err := bufio.NewReader(in).ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("%w: nothing was typed", ErrNotConfirmed)
	}
	return strings.TrimSpace(line), nil
}

// IsTerminal reports whether standard input is a terminal.
func (c *Console) IsTerminal() bool {
	file, ok := c.In.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// ReadSudoPassword prompts for the password with which a user on another machine uses sudo. It needs a terminal.
func (c *Console) ReadSudoPassword(ctx context.Context, target string) (string, error) {
	if !c.IsTerminal() {
		return "", errors.New("run the command on a terminal, where it prompts for the password")
	}
	return c.ReadSecret(ctx, "Password for sudo of "+target+": ")
}

// ReadSecret reads one line. A terminal does not show the input.
func (c *Console) ReadSecret(ctx context.Context, prompt string) (string, error) {
	pki.Conceal()
	if !c.IsTerminal() {
		return ReadPipedSecret(c.In)
	}
	in, _ := c.In.(*os.File)
	fd := int(in.Fd())
	original, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err != nil {
		return "", fmt.Errorf("read terminal settings: %w", err)
	}
	quiet := *original
	quiet.Lflag &^= unix.ECHO
	if err := unix.IoctlSetTermios(fd, unix.TCSETS, &quiet); err != nil {
		return "", fmt.Errorf("turn off the terminal's echo: %w", err)
	}
	defer func() {
		_ = unix.IoctlSetTermios(fd, unix.TCSETS, original)
		fmt.Fprintln(c.Err)
	}()
	fmt.Fprint(c.Err, prompt)
	if err := waitForInput(ctx, fd); err != nil {
		return "", err
	}
	line := make([]byte, 4096) // the longest line that a terminal returns
	n, err := in.Read(line)
	if err != nil {
		return "", fmt.Errorf("%w: nothing was typed", ErrNotConfirmed)
	}
	return strings.TrimRight(string(line[:n]), "\r\n"), nil
}

// ReadPipedSecret reads the first line of a file or pipe. It removes a byte-order mark, which is
// not part of the password.
func ReadPipedSecret(from io.Reader) (string, error) {
	line, err := config.ReadLine("standard input", from)
	switch {
	case errors.Is(err, io.EOF):
		return "", fmt.Errorf("%w: standard input is empty", ErrNotConfirmed)
	case err != nil:
		return "", fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return line, nil
}

// waitForInput waits for the next line of a terminal. Ctrl-C cancels the wait, so that the caller can
// restore the echo.
func waitForInput(ctx context.Context, fd int) error {
	const interval = 100 // ms, until Ctrl-C is noticed
	for ctx.Err() == nil {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, interval) //nolint:gosec // a file descriptor
		switch {
		case err != nil && !errors.Is(err, unix.EINTR):
			return fmt.Errorf("wait for the terminal: %w", err)
		case n > 0:
			return nil
		}
	}
	return fmt.Errorf("%w: nothing was done", ErrNotConfirmed)
}
