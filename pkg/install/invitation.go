package install

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
)

// LineFileFlag is the option that names a file with the join line. The line contains a secret, and every user can
// see the arguments of a running program.
const LineFileFlag = "line-file"

// readInvitation returns the line that `keepone node add` has printed: from the arguments, a file,
// or standard input. A line that is only a token is returned as such.
func readInvitation(ctx context.Context, c *console.Console, args []string, file string) (invitation pki.Invitation, token string, err error) {
	text := strings.Join(args, "")
	switch {
	case text != "" && file != "":
		return invitation, "", errors.New("give the line or --line-file, not both")
	case file != "":
		source, err := os.Open(file)
		if err != nil {
			return invitation, "", fmt.Errorf("read the line of `keepone node add`: %w", err)
		}
		defer source.Close()
		text, err = console.ReadPipedSecret(source)
		if err != nil {
			return invitation, "", fmt.Errorf("read the line of `keepone node add`: %w", err)
		}
	case text == "":
		if text, err = c.ReadSecret(ctx, "Line that `keepone node add` has printed: "); err != nil {
			return invitation, "", fmt.Errorf("no line: %w. `keepone node add` on a member prints one", err)
		}
		if !pki.IsInvitation(text) {
			return invitation, text, nil
		}
	}
	invitation, err = pki.ParseInvitation(text)
	return invitation, "", err
}

// hideArguments executes this program again with the join line in a pipe, because other users can see the
// arguments while it waits for an operator. It returns only if that fails, or if the line is not in the arguments
// of this process.
func hideArguments(line []string) error {
	if len(line) == 0 || len(os.Args) < 2 || !slices.Contains(os.Args[1:], line[0]) {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("hide the line from other users: %w", err)
	}
	read, write, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("hide the line from other users: %w", err)
	}
	_, err = write.WriteString(strings.Join(line, "") + "\n") // fits in the pipe's buffer
	err = errors.Join(err, write.Close())
	if err == nil {
		_, err = unix.FcntlInt(read.Fd(), unix.F_SETFD, 0) // the pipe stays open in the next program
	}
	if err == nil {
		args := slices.DeleteFunc(slices.Clone(os.Args), func(arg string) bool { return slices.Contains(line, arg) })
		args = append(args, fmt.Sprintf("--%s=/proc/self/fd/%d", LineFileFlag, read.Fd()))
		err = syscall.Exec(program, args, os.Environ())
	}
	return errors.Join(fmt.Errorf("hide the line from other users: %w", err), read.Close())
}

// invitationLine returns the command with which one new node can join within a day. It returns "" if the cluster
// can only invite nodes that its document lists.
func invitationLine(ctx context.Context, c *console.Console) string {
	var made struct{ Invitation string }
	if err := c.Query(ctx, api.MethodToken, api.Token{For: 24 * time.Hour}, &made); err != nil || made.Invitation == "" {
		return ""
	}
	return "keepone join " + made.Invitation
}

// PrintInvitation prints what a new node needs to join: a command, or a token if the cluster document already
// lists the node.
func PrintInvitation(ctx context.Context, c *console.Console, ask api.Token, quiet bool) error {
	var made api.TokenMade
	if err := c.CallAndFollow(ctx, api.MethodToken, ask, &made); err != nil {
		return err
	}
	lasts := phrase.DurationSetting(ask.For)
	next := fmt.Sprintf("The token works once, within %s. On %s run this command, with the address of a member. It asks for the token:\n"+
		"  keepone join --name %[2]s --server ADDRESS\n", lasts, ask.Node)
	if made.Invitation == "" {
		c.Printf("%s\n", made.Token)
	} else {
		c.Printf("keepone join %s\n", made.Invitation)
		next = fmt.Sprintf("Run this command as root on the new node, within %s. It works for one node.\n", lasts)
	}
	if !quiet {
		fmt.Fprint(c.Err, next)
	}
	return nil
}
