package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"syscall"
	"time"
)

// Under the name oned the front-end starts as OpenNebula 7.4 does: it starts the drivers of
// oned.conf one after the other, sleeps, and starts onemonitord, which has drivers of its own. The
// processor times make it as slow as a real one on a 2.0 GHz Xeon.
const (
	onedCPU     = 250 * time.Millisecond
	driverCPU   = 250 * time.Millisecond
	onedSleep   = 2500 * time.Millisecond
	driverLimit = 10 * time.Second // for the answer to INIT

	driverDir = "/usr/lib/one/mads"
	monitord  = "onemonitord"
)

// runAsOned runs the front-end between a start and a stop like those of oned. It fails if a driver does not respond.
func runAsOned(ctx context.Context, _ []string) error {
	if err := catchGlibcSignal(); err != nil {
		return err
	}
	compute(onedCPU)
	stopDrivers, err := startDrivers("/etc/one/oned.conf")
	defer stopDrivers()
	if err != nil {
		return err
	}
	return serve(ctx, "/var/lib/one")
}

// runAsMonitord is a driver that responds when its own drivers have.
func runAsMonitord(context.Context, []string) error {
	if err := catchGlibcSignal(); err != nil {
		return err
	}
	stopDrivers, err := startDrivers("/etc/one/monitord.conf")
	defer stopDrivers()
	if err != nil {
		return err
	}
	return answerInit(os.Stdin, os.Stdout)
}

// runDriver takes as long to load as a driver in Ruby.
func runDriver(in io.Reader, out io.Writer) error {
	compute(driverCPU)
	return answerInit(in, out)
}

// answerInit answers each INIT until the input ends.
func answerInit(in io.Reader, out io.Writer) error {
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		if lines.Text() == "INIT" {
			fmt.Fprintln(out, "INIT SUCCESS - -")
		}
	}
	return lines.Err()
}

// compute returns when the process has used that much processor time. A sleep would hide that
// drivers which load together share the processors.
func compute(total time.Duration) {
	for {
		used, err := processorTime(syscall.RUSAGE_SELF)
		if err != nil || used >= total {
			return
		}
	}
}

// useProcessor is like compute for the calling goroutine.
func useProcessor(d time.Duration) {
	const thisThread = 1 // RUSAGE_THREAD
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	began, err := processorTime(thisThread)
	for used := began; err == nil && used-began < d; {
		used, err = processorTime(thisThread)
	}
}

func processorTime(who int) (time.Duration, error) {
	var used syscall.Rusage
	err := syscall.Getrusage(who, &used)
	return time.Duration(used.Utime.Nano() + used.Stime.Nano()), err
}

// driver is an entry of oned.conf or monitord.conf.
type driver struct{ program, arguments string }

var driverEntry = regexp.MustCompile(`EXECUTABLE\s*=\s*"([^"]+)",\s*ARGUMENTS\s*=\s*"([^"]*)"`)

func readDrivers(path string) ([]driver, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read drivers: %w", err)
	}
	var all []driver
	for _, match := range driverEntry.FindAllStringSubmatch(string(text), -1) {
		d := driver{match[1], match[2]}
		if !filepath.IsAbs(d.program) {
			d.program = filepath.Join(driverDir, d.program)
		}
		all = append(all, d)
	}
	return all, nil
}

// notifyReady tells systemd that the ports are open, if it waits for that.
func notifyReady() error {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	_, err = io.WriteString(conn, "READY=1")
	return errors.Join(err, conn.Close())
}
