//go:build cgo

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// helperRollback rolls back the image of a Plan, as the image's metadata says. It takes the lock like a mapper and
// leaves the same records, so that a stop knows whether its client has exited. It stops early, between two
// objects, if its standard input is closed. Its caller kills it if it makes no progress.
func helperRollback(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	signal.Ignore(unix.SIGHUP, unix.SIGPIPE)
	in := bufio.NewReader(stdin)
	var plan helper.Plan
	if err := helper.ReadOrder(in, &plan); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	avoidOOMKiller()
	approved := make(chan struct{})
	go func() { // returns when the parent exits or closes the pipe
		defer cancel()
		var order helper.Go
		if helper.ReadOrder(in, &order) == nil && order.Go {
			close(approved)
			_, _ = in.ReadByte()
		}
	}()
	var mu sync.Mutex
	lines := json.NewEncoder(stdout)
	say := func(p helper.RollbackProgress) {
		mu.Lock()
		defer mu.Unlock()
		_ = lines.Encode(p) // a missing parent cancels ctx
	}
	approve := func(address string) error {
		say(helper.RollbackProgress{Address: address})
		select {
		case <-approved:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("wait for the client's address to be committed: %w", ctx.Err())
		}
	}
	var err error
	if plan.Volume.Spec.LUN != "" {
		err = rollBackLUN(ctx, plan, approve)
	} else {
		err = (&mapped{plan: plan, rollsBack: true}).rollBack(ctx, approve, say)
	}
	last := helper.RollbackProgress{Done: err == nil}
	if err != nil {
		last.Failure = fault.AsFailure(err)
	}
	say(last)
	return nil
}

func (m *mapped) rollBack(ctx context.Context, approve func(address string) error, say func(helper.RollbackProgress)) (err error) {
	defer func() {
		if m.holder != nil {
			err = errors.Join(err, m.end())
		}
	}()
	limited, end := context.WithTimeout(ctx, m.plan.Limit)
	defer end()
	if err := m.acquire(limited); err != nil {
		return err
	}
	if err := approve(m.holder.Address()); err != nil {
		return err
	}
	said := progress{every: helper.RollbackReportEvery, say: func(percent int) {
		say(helper.RollbackProgress{Percent: percent})
		_ = release.SaveRollback(m.plan.Run, m.plan.Service, percent) // an operator would see less
	}}
	note, err := m.holder.RollBack(ctx, said.reached)
	_ = release.SaveRollback(m.plan.Run, m.plan.Service, 0)
	if note != "" {
		fmt.Fprintln(os.Stderr, note) // mapper.log
	}
	return err
}

// progress limits the rate at which the progress of a rollback is reported.
type progress struct {
	every time.Duration
	say   func(percent int)

	mu sync.Mutex
	at time.Time // of the last report
}

func (p *progress) reached(percent int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.at) >= p.every {
		p.at = time.Now()
		p.say(percent)
	}
}
