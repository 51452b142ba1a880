// Command fence_keepone is a fence agent for Pacemaker that implements ClusterLabs' FenceAgentAPI. It asks keepone
// to fence a node, and succeeds only when the whole node is proven harmless.
package main

import (
	"context"
	"os"
	"os/signal"

	"golang.org/x/sys/unix"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, unix.SIGTERM)
	code := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}
