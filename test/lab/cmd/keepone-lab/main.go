// Command keepone-lab runs keepone clusters for the demo, for benchmarks, for fault storms and by
// hand.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	_ "github.com/keepone-ha/keepone/test/bench"          // the command bench
	_ "github.com/keepone-ha/keepone/test/demo"           // demo and cluster
	_ "github.com/keepone-ha/keepone/test/harness/script" // share
	"github.com/keepone-ha/keepone/test/lab"
	_ "github.com/keepone-ha/keepone/test/storm" // chaos
	_ "github.com/keepone-ha/keepone/test/vmlab" // virtual machines as nodes
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := lab.Main(ctx, os.Args, lab.Stdio{Out: os.Stdout, Err: os.Stderr})
	stop()
	os.Exit(code)
}
