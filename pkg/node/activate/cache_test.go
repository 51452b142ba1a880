package activate

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/dmcache"
)

// TestCacheCostsNothing: with any fault of the node's disk the volume is soon used without a cache.
// Only a cache that is still active prevents that.
func TestCacheCostsNothing(t *testing.T) {
	image := helper.Mapped{Device: "/dev/rbd0", Address: "10.0.0.1:0/7"}
	for _, c := range []struct {
		name   string
		fails  string // the command that fails
		hangs  bool
		plain  bool // without a cache
		device string
		says   string
		err    error
	}{
		{name: "well", device: "/dev/dm-3"},
		{name: "none is wanted", plain: true, device: "/dev/dm-3"},
		{name: "no group", fails: "lvs", device: "/dev/dm-3", says: "volume group ssd"},
		{name: "the disk can't be written", fails: "dd", device: "/dev/dm-3", says: "empty the cache"},
		{name: "the disk hangs", fails: "dd", hangs: true, device: "/dev/dm-3", says: "deadline"},
		{name: "no such target", fails: "dmsetup create keepone-one-7-cache", device: "/dev/dm-3", says: "create device"},
		{name: "no device mapper", plain: true, fails: "dmsetup create", device: "/dev/rbd0", err: errBroken},
		{name: "it stays", fails: "dmsetup", device: "/dev/rbd0", says: "not removed", err: dmcache.ErrNotRemoved},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				on := cacheOf(helper.Plan{Service: "one", Epoch: 7, Volume: storage.Volume{Spec: core.VolumeSpec{Cache: core.CacheSpec{Group: "ssd", Size: 64 << 20}}}})
				if c.plain {
					on.Spec = core.CacheSpec{}
				}
				on.Run = func(ctx context.Context, argv ...string) ([]byte, error) {
					if line := strings.Join(argv, " "); c.fails != "" && strings.HasPrefix(line, c.fails) {
						if c.hangs {
							<-ctx.Done()
							return nil, ctx.Err()
						}
						return nil, errBroken
					} else if strings.HasPrefix(line, "dmsetup info") {
						return []byte("dm-3\n"), nil
					}
					return map[string][]byte{"lvs": []byte(`{"report":[{"lv":[]}]}`), "blockdev": []byte("2048\n")}[argv[0]], nil
				}
				began := time.Now()
				m, err := beginCache(t.Context(), on, time.Second).Over(t.Context(), image)
				if took := time.Since(began); took > 2*time.Second {
					t.Errorf("it took %v", took)
				}
				if !errors.Is(err, c.err) || m.Device != c.device || !strings.Contains(m.NoCache, c.says) || m.NoCache != "" && c.says == "" {
					t.Errorf("%+v, %v", m, err)
				}
				if over := m.Device != image.Device; over != (m.Image == image.Device) {
					t.Errorf("the image's own device is %q", m.Image)
				}
			})
		})
	}
}

var errBroken = errors.New("broken")
