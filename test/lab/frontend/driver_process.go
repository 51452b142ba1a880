package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// This file starts, restarts and stops the processes of drivers as oned does.

// stopChecks is how often oned checks whether a driver has exited, with a second between two checks.
const stopChecks = 10

// driverProcess is a driver that has responded to INIT.
type driverProcess struct {
	process *os.Process
	in      io.WriteCloser
	ended   chan struct{} // is closed at the end of its output
}

// start returns when the driver has responded.
func (d driver) start() (*driverProcess, error) {
	out, toOned, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(d.program, d.arguments) //nolint:noctx // see stop. oned passes all arguments as one
	cmd.Stdout = toOned
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err = errors.Join(err, toOned.Close()); err != nil {
		return nil, errors.Join(err, out.Close())
	}
	p := &driverProcess{process: cmd.Process, in: in, ended: make(chan struct{})}
	_, _ = io.WriteString(in, "INIT\n")
	_ = out.SetReadDeadline(time.Now().Add(driverLimit))
	if line, err := bufio.NewReader(out).ReadString('\n'); !strings.HasPrefix(line, "INIT SUCCESS") {
		p.stop(0)
		return nil, errors.Join(fmt.Errorf("its response to INIT is %q", line), err, out.Close())
	}
	_ = out.SetReadDeadline(time.Time{})
	go func() {
		defer close(p.ended)
		_, _ = io.Copy(io.Discard, out)
		_ = out.Close()
	}()
	return p, nil
}

// stop tells the driver to exit, and kills it after some checks.
func (p *driverProcess) stop(checks int) {
	_, _ = io.WriteString(p.in, "FINALIZE\n")
	_ = p.in.Close()
	for range checks {
		if exited, _ := syscall.Wait4(p.process.Pid, nil, syscall.WNOHANG, nil); exited != 0 {
			_ = p.process.Release()
			return
		}
		sleepAsOned(time.Second)
	}
	_ = p.process.Kill()
	_, _ = p.process.Wait()
}

// keepRunning starts the driver and waits for its response. It starts the driver again whenever its output ends, without a
// pause, until stop is called. stop returns when the driver has exited.
func (d driver) keepRunning() (stop func(), err error) {
	p, err := d.start()
	if err != nil {
		return nil, fmt.Errorf("start driver %s: %w", d.program, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			if p == nil {
				p, _ = d.start()
				continue
			}
			select {
			case <-p.ended:
				p.stop(0)
				p = nil
			case <-ctx.Done():
			}
		}
		if p != nil {
			p.stop(stopChecks)
		}
	})
	return func() { cancel(); running.Wait() }, nil
}

// stoppedInTurn are the drivers whose managers oned stops one after the other. It stops all others beside them.
var stoppedInTurn = []string{monitord, "one_datastore", "one_market", "one_auth_mad"}

// startDrivers starts the drivers of a configuration file one after the other. stop is also valid after an error.
func startDrivers(conf string) (stop func(), err error) {
	var atOnce, inTurn []func()
	stop = func() {
		var stopping sync.WaitGroup
		defer stopping.Wait()
		for _, stopOne := range atOnce {
			stopping.Go(stopOne)
		}
		for _, stopOne := range inTurn {
			stopOne()
		}
	}
	all, err := readDrivers(conf)
	if err != nil {
		return stop, err
	}
	for _, d := range all {
		name := filepath.Base(d.program)
		if name == monitord {
			sleepAsOned(onedSleep)
		}
		stopOne, err := d.keepRunning()
		if err != nil {
			return stop, err
		}
		if slices.Contains(stoppedInTurn, name) {
			inTurn = append(inTurn, stopOne)
		} else {
			atOnce = append(atOnce, stopOne)
		}
	}
	return stop, nil
}
