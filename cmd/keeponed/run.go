//go:build cgo

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"runtime/debug"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/keepone-ha/keepone/cmd/keeponed/app"
	"github.com/keepone-ha/keepone/pkg/base/journal"
	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/sdnotify"
	"github.com/keepone-ha/keepone/pkg/node/helper"
)

// The exit codes of keeponed. docs/reference/commands.md lists them. systemd restarts it after each of them.
const (
	exitOK      = 0
	exitFailed  = 1
	exitUsage   = 2
	exitDisk    = 6 // the disk under the data directory is full, has failed or hangs
	exitVersion = 7 // the cluster committed what this version does not know
)

var errUsage = errors.New("usage: keeponed [--node-file FILE] [recover | reset] | keeponed helper NAME | keeponed --version")

func exitCode(err error) int {
	var command commandFailed
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &command):
		return command.ExitCode()
	case errors.Is(err, errUsage):
		return exitUsage
	case errors.Is(err, replica.ErrDisk):
		return exitDisk
	case errors.Is(err, replica.ErrHalt):
		return exitVersion
	}
	return exitFailed
}

func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	if len(args) > 0 && args[0] == "helper" {
		return runHelper(ctx, args[1:], stdin, stdout, stderr)
	}
	flags := flag.NewFlagSet("keeponed", flag.ContinueOnError)
	flags.SetOutput(stderr)
	path := flags.String("node-file", config.DefaultNodePath, "`file` with this node's settings")
	show := flags.Bool("version", false, "print the version")
	err := flags.Parse(args)
	if err != nil || flags.NArg() > 1 {
		return errUsage
	}
	switch flags.Arg(0) {
	case "":
	case "recover": // see keepone recover
		return runRecover(*path, stdout)
	case "reset": // see keepone reset
		return runReset(*path)
	default:
		return errUsage
	}
	if *show {
		_, err := fmt.Fprintf(stdout, "keeponed %s (%s), level %d\n", version.Version, version.Commit, core.Level)
		return err
	}
	file, err := config.LoadNode(*path)
	if err != nil {
		return err
	}
	log := slog.New(journal.New("keeponed", stderr, file.Log))
	return serve(ctx, file, log, stderr)
}

// serve runs the daemon until ctx is done or a fatal error occurs.
func serve(ctx context.Context, file config.NodeFile, log *slog.Logger, stderr io.Writer) error {
	// The daemon is idle most of the time. With more processors Go would wake a second thread for
	// each event, which costs as much as the work itself. System calls still run in parallel.
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(200) // a small heap: a collection costs more than the memory that it saves
	a, err := app.New(app.Options{File: file, Binary: helper.Self, Log: log, Stderr: stderr, Turn: sdnotify.New(daemon.SdNotifyWatchdog)})
	if err != nil {
		return err
	}
	if err := a.Start(ctx); err != nil {
		return err
	}
	log.Info("ready", "node", string(file.Name), "version", version.Version)
	sdnotify.New(daemon.SdNotifyReady)()
	select {
	case <-ctx.Done():
		log.Info("stopping; containers continue")
		a.Stop()
		return nil
	case err := <-a.Fatal():
		a.Stop()
		return err
	}
}
