// Command controller is the resource agent ocf:keepone:controller, an anonymous clone. It reports keeponed's
// health to Pacemaker, and makes keeponed publish as node attributes which services the node may run.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/controller"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node"
)

func main() { os.Exit(execute()) }

func execute() int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return int(controller.New(node.Open).Run(ctx, ocf.Process()))
}
