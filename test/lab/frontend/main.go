// Command keepone-frontend replaces the OpenNebula front-end in a lab's container. It answers XML-RPC
// calls as oned does (port 2633), and a plain page. It monitors KVM hosts, runs hooks, and starts
// virtual machines, which are processes on the lab's nodes. On port 2634 it appends records to a
// database like that of oned, and acknowledges each one after its commit. It is a module of its
// own, so that keepone does not depend on SQLite.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	start := run
	switch name := filepath.Base(os.Args[0]); name {
	case "virsh", "runuser":
		start = func(ctx context.Context, args []string) error { return runAs(ctx, name, args) }
	case "ssh":
		stop() // a signal must end it as it ends ssh
		ctx, start = context.Background(), runAsSSH
	case "mv":
		ctx, start = context.Background(), runAsMove
	case "oned":
		start = runAsOned
	case monitord:
		stop() // it reads its input until a signal ends it
		ctx, start = context.Background(), runAsMonitord
	}
	err := start(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "keepone-frontend: %v\n", err)
		os.Exit(1)
	}
}

// run runs the front-end. With "commits DIR N" it prints how many milliseconds each of N commits to
// a database in DIR took. "kvm" runs on the nodes, and starts "guest ID". "host-error" is the
// front-end's hook. "say SOCKET TEXT" sends a line to a Unix socket and prints the answer. "driver"
// is a driver of oned.
func run(ctx context.Context, args []string) error {
	switch {
	case len(args) == 0:
		return serveAtPace(ctx, "/var/lib/one")
	case len(args) == 1 && args[0] == "driver":
		signal.Reset()
		return runDriver(os.Stdin, os.Stdout)
	case len(args) == 1 && args[0] == "kvm":
		return serveHost(ctx)
	case len(args) == 2 && args[0] == "guest":
		return runVM(ctx, vmFolder, args[1], os.Stdout)
	case len(args) == 1 && args[0] == "host-error":
		return hostErrorHook(ctx, os.Stdin, os.Stdout)
	case len(args) == 3 && args[0] == "say":
		return say(ctx, args[1], args[2], os.Stdout)
	case len(args) == 3 && args[0] == "commits":
		if n, err := strconv.Atoi(args[2]); err == nil {
			return timeCommits(os.Stdout, args[1], n)
		}
	}
	return errors.New("usage: keepone-frontend [driver | kvm | guest ID | host-error | say SOCKET TEXT | commits DIR N]")
}

func timeCommits(out io.Writer, dir string, n int) error {
	dir, err := os.MkdirTemp(dir, "commits")
	if err != nil {
		return fmt.Errorf("make folder: %w", err)
	}
	defer os.RemoveAll(dir)
	r, err := openRecords(filepath.Join(dir, "one.db"))
	if err != nil {
		return err
	}
	defer r.close()
	for i := range n {
		began := time.Now()
		if err := r.append(int64(i)); err != nil {
			return fmt.Errorf("commit: %w", err)
		}
		fmt.Fprintf(out, "%.3f\n", float64(time.Since(began).Microseconds())/1000)
	}
	return nil
}

func say(ctx context.Context, socket, text string, out io.Writer) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", socket)
	if err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	// A server that refuses the line may answer and close the connection before it has read it.
	_, sent := fmt.Fprintln(conn, text)
	n, err := io.Copy(out, conn)
	if n == 0 {
		return fmt.Errorf("no answer: %w", errors.Join(sent, err))
	}
	return nil
}
