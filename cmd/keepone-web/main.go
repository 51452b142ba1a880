// Command keepone-web serves keepone's web page. keeponed starts it with a listening socket as file
// descriptor 3, and its settings on standard input.
package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/base/journal"
	"github.com/keepone-ha/keepone/pkg/web/server"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	log := slog.New(journal.New("keepone-web", os.Stderr, slog.LevelInfo))
	server.Yield()
	const listener = 3
	err := server.Process{Setup: os.Stdin, Listener: os.NewFile(listener, "listener"), Views: features.Views, Log: log}.Run(ctx)
	if errors.Is(err, server.ErrAlone) {
		fmt.Fprintln(os.Stderr, "keepone-web:", err)
		os.Exit(2)
	}
	if err != nil {
		log.Error("keepone-web failed", "err", err)
		os.Exit(1)
	}
}
