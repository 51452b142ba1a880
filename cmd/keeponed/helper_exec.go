//go:build cgo

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/driver/lxc"
)

// commandFailed is the exit code of a command in the container. keeponed returns the same.
type commandFailed int

func (c commandFailed) Error() string { return fmt.Sprintf("the command exited with code %d", int(c)) }

// ExitCode returns keeponed's exit code.
func (c commandFailed) ExitCode() int { return int(c) }

// streamedFailed is a commandFailed that prints no message, because the output belongs to the command.
type streamedFailed struct{ commandFailed }

func (s streamedFailed) Unwrap() error { return s.commandFailed }

// helperExec runs a command in a service's container, for exec probes and for operators.
func helperExec(_ context.Context, args []string, _ io.Reader, _, stderr io.Writer) error {
	flags := flag.NewFlagSet("keeponed helper exec", flag.ContinueOnError)
	flags.SetOutput(stderr)
	service := flags.String("service", "", "the service whose container it is")
	volumes := flags.String("volumes", "/var/lib/keepone/volumes", "directory of mount points")
	streamed := flags.Bool("streamed", false, "print nothing but the command's output")
	uid := flags.Int("uid", 0, "run the command as this user of the container")
	gid := flags.Int("gid", 0, "run the command with this group of the container")
	if err := flags.Parse(args); err != nil {
		return fmt.Errorf("%w: %w", errHelper, err)
	}
	if *service == "" || flags.NArg() == 0 {
		return errors.New("usage: keeponed helper exec --service NAME [--volumes DIR] [--uid UID] [--gid GID] -- COMMAND [ARG...]")
	}
	if *streamed {
		go endWithParent(os.Getppid())
	}
	code, err := lxc.Exec(*volumes, *service, *uid, *gid, flags.Args())
	if err != nil {
		return err
	}
	if code != 0 && *streamed {
		return streamedFailed{commandFailed(code)}
	}
	if code != 0 {
		return commandFailed(code)
	}
	return nil
}

// endWithParent terminates the command in the container when the daemon exits. The command is in this process's group.
func endWithParent(daemon int) {
	const every = time.Second / 2
	for os.Getppid() == daemon {
		time.Sleep(every)
	}
	_ = unix.Kill(0, unix.SIGTERM)
}
