// Command keepone-guard sends a node's heartbeats, keeps its leases, and stops its services when
// their leases end.
package main

import (
	"context"
	"flag"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/keepone-ha/keepone/pkg/base/journal"
	"github.com/keepone-ha/keepone/pkg/driver/sdnotify"
	"github.com/keepone-ha/keepone/pkg/driver/watchdog"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

func main() {
	runDir := flag.String("run-dir", release.DefaultRunDir, "directory of guard.conf, records and sockets")
	conf := flag.String("conf", "", "`file` that keepone host add has written, on a KVM host without keeponed")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	lines := journal.NewLossy("keepone-guard", os.Stderr, slog.LevelInfo)
	log := slog.New(lines)
	if err := run(ctx, *runDir, *conf, log, lines.ReportDropped); err != nil {
		log.Error("the guard can't start: this node can't run services", "err", err) // not to stderr, which may block
		os.Exit(1)
	}
}

// run runs the guard until ctx ends. reportLost logs how many messages the journal did not take.
func run(ctx context.Context, runDir, conf string, log *slog.Logger, reportLost func()) error {
	notify := sdnotify.New(daemon.SdNotifyReady + "\n" + daemon.SdNotifyWatchdog) // systemd ignores all but the first READY
	guard.Harden(log)
	p, err := guard.NewProcess(guard.Options{
		RunDir: runDir, ConfFile: conf, Log: log, OpenWatchdog: openWatchdog, OnBeat: func() { notify(); reportLost() },
	})
	if err != nil {
		return err
	}
	if conf != "" {
		return p.RunOnHost(ctx)
	}
	return p.Run(ctx)
}

func openWatchdog(device string, timeout time.Duration) (guard.Watchdog, error) {
	w, err := watchdog.Open(device, timeout)
	if err != nil {
		return nil, err // w would be a nil pointer in a non-nil interface
	}
	return w, nil
}
