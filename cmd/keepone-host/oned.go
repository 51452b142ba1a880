package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/driver"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/hooks"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/procs"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/sleeps"
)

// This file contains the commands that systemd runs when oned starts and stops.

const (
	// startLimit covers the creation of a new database.
	startLimit = 3 * time.Minute
	// stopLimit is below systemd's timeout, after which it sends its own signal.
	stopLimit = time.Minute
	// hookLimit is how long a planned stop waits for hooks that still run. The API is away meanwhile.
	hookLimit = 5 * time.Second
	// firstRequests is how long oned needs for the clients that have waited for its start.
	firstRequests = 200 * time.Millisecond
)

var commandsOfUnits = map[string]func(context.Context, io.Writer) error{"wake-oned": wakeOned, "stop-oned": stopOned, "finish-hooks": finishHooks}

func wakeOned(ctx context.Context, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	if runtime.GOMAXPROCS(0) <= driver.FewProcessors {
		if release, err := driver.OnedStart.Hold(); err != nil {
			fmt.Fprintln(out, err)
		} else {
			defer release()
		}
	}
	oned := procs.Read().Oned()
	for ; oned == 0; oned = procs.Read().Oned() {
		if err := clock.Pause(ctx, 30*time.Millisecond); err != nil {
			return fmt.Errorf("wait for oned: %w", err)
		}
	}
	if err := sleeps.ShortenStart(ctx, oned); err != nil {
		return err
	}
	fmt.Fprintln(out, "ended the sleep in the start of oned")
	if err := sleeps.AwaitStart(ctx, oned); err != nil {
		return err
	}
	return clock.Pause(ctx, firstRequests)
}

func stopOned(ctx context.Context, _ io.Writer) error {
	oned := procs.Read().Oned()
	if oned == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stopLimit)
	defer cancel()
	return sleeps.Stop(ctx, oned)
}

// finishHooks stops oned before the hook server, and lets the hooks of its last calls finish.
func finishHooks(ctx context.Context, out io.Writer) error {
	stopErr := stopOned(ctx, out)
	ctx, cancel := context.WithTimeout(ctx, hookLimit)
	defer cancel()
	return errors.Join(stopErr, hooks.AwaitRunning(ctx, procs.Read().HookServer()))
}
