// Package sleeps ends the fixed sleeps in the start and the stop of oned. It runs as root in the front-end's container.
//
// oned sleeps for 2.5 s before it opens its port. In versions 6 and 7 that protects nothing, because each manager has already
// waited for its drivers. During its stop it checks once a second whether a driver has exited, for one manager after the other.
//
// A sleep is ended only if it is certain, see thread.go. In any doubt, and after any error, oned sleeps as it does without keepone.
package sleeps

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/procs"
)

const (
	startSleep = 2500 * time.Millisecond
	stopSleep  = time.Second

	pollInterval = 10 * time.Millisecond
)

// ErrNoSleep means that oned has finished its start, or has exited, before the sleep was seen.
var ErrNoSleep = errors.New("oned's start has no sleep of 2.5 s")

// ShortenStart waits until a starting oned begins its sleep, and ends it.
func ShortenStart(ctx context.Context, oned int) error {
	main := thread{pid: oned, tid: oned}
	for {
		call, err := main.call()
		if err != nil {
			return err
		}
		if call.awaitsSignal() {
			return ErrNoSleep
		}
		if main.sleepsFor(call, startSleep) {
			return main.wake(call)
		}
		if err := clock.Pause(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait for the sleep of oned: %w", err)
		}
	}
}

// AwaitStart returns when oned has finished its start.
func AwaitStart(ctx context.Context, oned int) error {
	main := thread{pid: oned, tid: oned}
	for {
		call, err := main.call()
		if err != nil || call.awaitsSignal() {
			return err
		}
		if err := clock.Pause(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait for the start of oned: %w", err)
		}
	}
}

// Stop tells oned to stop, and returns when it has exited. A driver that is busy keeps the time that oned gives it.
func Stop(ctx context.Context, oned int) error {
	// oned never waits for a driver that it has replaced, so those are no news.
	handled := map[int]bool{}
	for _, p := range procs.Read() {
		handled[p.PID] = procs.HasExited(p)
	}
	if err := unix.Kill(oned, unix.SIGTERM); err != nil {
		return fmt.Errorf("stop oned: %w", err)
	}
	for table := procs.Read(); table.Runs(oned); table = procs.Read() {
		endWaitsForDrivers(table, oned, handled)
		for _, driver := range table.ChildrenOf(oned) {
			if driver.Comm == "onemonitord" { // it stops its own drivers in the same way
				endWaitsForDrivers(table, driver.PID, handled)
			}
		}
		if err := clock.Pause(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait for the exit of oned: %w", err)
		}
	}
	return nil
}

// endWaitsForDrivers wakes the threads of a daemon that wait for drivers, once all of those drivers have exited. It is not known
// which thread waits for which driver, and a thread kills its driver after ten sleeps, however short they were.
func endWaitsForDrivers(table procs.Table, daemon int, handled map[int]bool) {
	var exited []int
	for _, driver := range table.ChildrenOf(daemon) {
		if procs.HasExited(driver) && !handled[driver.PID] {
			exited = append(exited, driver.PID)
		}
	}
	if len(exited) == 0 {
		return
	}
	sleeping := map[thread]systemCall{}
	for _, stat := range procs.Threads(daemon) {
		t := thread{pid: daemon, tid: stat.PID}
		if call, err := t.call(); err == nil && t.sleepsFor(call, stopSleep) {
			sleeping[t] = call
		}
	}
	if len(sleeping) == 0 || len(sleeping) > len(exited) {
		return
	}
	for _, driver := range exited {
		handled[driver] = true
	}
	for t, call := range sleeping {
		_ = t.wake(call) // otherwise it sleeps for the rest of its second
	}
}
