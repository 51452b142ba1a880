package volume

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
)

const (
	// usageEvery is the pause between two readings of the volumes' usage.
	usageEvery   = 10 * time.Second
	usageTimeout = 2 * time.Second
)

// usage tracks the size and the usage of the volumes that are mounted on this node.
type usage struct {
	runDir string
	log    *slog.Logger

	mu  sync.Mutex
	use map[core.ServiceName]Use
}

// newest returns the newest reading. The map must not be changed.
func (v *usage) newest() map[core.ServiceName]Use {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.use
}

// watch runs until ctx is done. While a volume's storage hangs, its last reading stays.
func (v *usage) watch(ctx context.Context) {
	for ctx.Err() == nil {
		use := map[core.ServiceName]Use{}
		records, err := release.List(v.runDir)
		if err != nil {
			v.log.Debug("read records for volumes", "err", err)
		}
		for _, r := range records {
			if facts, err := release.ReadFacts(v.runDir, r); err != nil || !facts.Mounted {
				continue
			}
			is, err := readUse(ctx, r.Storage)
			if err != nil {
				v.log.Debug("read the usage of a volume", "service", string(r.Service), "err", err)
				is = v.newest()[r.Service]
			}
			if is.Size > 0 {
				use[r.Service] = is
			}
		}
		v.mu.Lock()
		v.use = use
		v.mu.Unlock()
		_ = clock.Pause(ctx, usageEvery)
	}
}

func readUse(ctx context.Context, s release.Storage) (Use, error) {
	size, err := blockfs.DeviceSize(s.Device)
	if err != nil {
		return Use{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	is, err := blockfs.UsageOf(ctx, s.Mount)
	use := Use{Size: size, FileSystem: is.Size, Used: is.Used, Free: is.Free}
	if err == nil && s.Kind == release.KindLUN {
		use.ThinPool, err = lun.PoolUsage(ctx, s.Device)
	}
	return use, err
}

// Use is the size of a mounted volume, and how much of it is used, in bytes.
type Use struct {
	Size       uint64 // of the block device
	FileSystem uint64 // without its own data, such as the journal
	Used, Free uint64
	ThinPool   float64 `json:",omitempty"`
}
