package cephsetup

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/install/cephrotate"
)

// RotateOptions are the options of `keepone ceph rotate-key`.
type RotateOptions = cephrotate.Options

// RotateKey starts a rotation of keepone's Ceph key, or continues the one in progress. It returns
// api.ErrInProgress if the operator must act before the rotation can finish.
func RotateKey(ctx context.Context, c *console.Console, o RotateOptions) error {
	return cephrotate.Run(ctx, c, o)
}

// Register adds the rotation of the key to keeponed.
func Register(d *plugin.Daemon) { cephrotate.Register(d) }

// Status reports an unfinished rotation, and nodes that can't switch to the new key.
var Status = cephrotate.Status
