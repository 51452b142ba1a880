//go:build cgo

// Command keeponed is the daemon of a node. It starts itself with the argument helper for calls to
// Ceph and LXC, which may hang.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, unix.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	if err != nil && !errors.As(err, new(streamedFailed)) {
		fmt.Fprintln(terminal.Writer(os.Stderr), "keeponed:", err)
	}
	os.Exit(exitCode(err))
}
