// Command container is the resource agent ocf:keepone:container. It runs a service's container, alone or with its
// lock and mount. A start needs a grant, and a stop needs only the kernel.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/container"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node"
)

func main() { os.Exit(execute()) }

func execute() int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return int(container.New(node.Open).Run(ctx, ocf.Process()))
}
