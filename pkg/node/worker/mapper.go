package worker

import (
	"context"

	"github.com/keepone-ha/keepone/internal/base/cephkey"
	"github.com/keepone-ha/keepone/pkg/drive/dmcache"
)

// CheckKernelMapper returns why the mapper krbd can't map an image on this node with the key in ceph.Keyring, or
// nil if it can. It loads the kernel's modules.
func CheckKernelMapper(ctx context.Context, ceph Ceph) error {
	if err := dmcache.CheckKernel(ctx, nil); err != nil {
		return err
	}
	return cephkey.CheckKeyring(ceph.Keyring, ceph.User)
}
