package cephcli

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// AllowReading lets a user read the pools, in addition to its other caps. It returns false if this machine lacks the key
// of Ceph's administrator.
func AllowReading(ctx context.Context, conf, user string, pools []string) (bool, error) {
	admin := Client{Conf: conf, Keyring: cephconf.AdminKeyring(conf), User: "admin"}
	if admin.Keyring == "" {
		return false, nil
	}
	var uses []ceph.Use
	for _, pool := range pools {
		uses = append(uses, ceph.Use{Pool: pool, ReadOnly: true})
	}
	caps := ceph.NewCaps(uses)
	_, err := admin.PutUser(ctx, user, Caps{Mon: caps.Mon, OSD: caps.OSD, Mgr: caps.Mgr})
	return err == nil, err
}
