//go:build cgo

package main

import (
	"context"
	"io"

	"github.com/keepone-ha/keepone/cmd/keeponed/app"
	"github.com/keepone-ha/keepone/pkg/config"
)

// helperRestoreMonitors removes the settings that a daemon has left in this node's Ceph monitors. Its argument is the
// node file. systemd runs it after keeponed has exited, because no further daemon may start.
func helperRestoreMonitors(ctx context.Context, args []string, _ io.Reader, _, _ io.Writer) error {
	if len(args) != 1 {
		return errHelper
	}
	file, err := config.LoadNode(args[0])
	if err != nil {
		return err
	}
	return app.MonitorOverrides(file.RunDir).Restore(ctx)
}
