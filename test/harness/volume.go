package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// SmallestXFS is the size of a volume with XFS, which needs at least 300 MB.
const SmallestXFS = "320M"

// VolumeDir returns where a holder mounts the service's volume.
const VolumeDir = "/var/lib/keepone/volumes/" + Service

type Mount struct {
	Dir     string
	Options []string
}

// volumeUse is services[].volume of `keepone status -o json`.
type volumeUse struct {
	SizeBytes, FileSystemBytes, UsedBytes, FreeBytes uint64
}

const MiB = 1 << 20

// MountsOf lists a node's mounts.
func MountsOf(n *lab.Node) ([]Mount, error) {
	path, err := n.LivePath("/proc/1/mounts")
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read mounts of %s: %w", n.Name, err)
	}
	var all []Mount
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		all = append(all, Mount{f[1], strings.Split(f[3], ",")})
	}
	return all, nil
}

// KeepsNames returns an error unless the service's volume is mounted with dirsync (I8). With
// Pacemaker its agent does that.
func KeepsNames(n *lab.Node) error {
	mounts, err := MountsOf(n)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(mounts, func(m Mount) bool { return m.Dir == VolumeDir && slices.Contains(m.Options, "dirsync") }) {
		return fmt.Errorf("the volume of %s is not mounted with dirsync on %s", Service, n.Name)
	}
	return nil
}

// AwaitVolume waits until the status shows a volume of the size, and a file system that fills it.
func (c *Cluster) AwaitVolume(ctx context.Context, size uint64) error {
	return Await(ctx, 2*time.Minute, fmt.Sprintf("a volume of %d MiB in the status", size/MiB), func() error {
		var s struct{ Services []struct{ Volume volumeUse } }
		out, err := c.Keepone(ctx, c.AnyUp(), Look...)
		if err != nil {
			return err
		}
		if err := json.NewDecoder(strings.NewReader(out)).Decode(&s); err != nil || len(s.Services) == 0 {
			return fmt.Errorf("read status: %w", err)
		}
		if v := s.Services[0].Volume; v.SizeBytes != size || v.FileSystemBytes < size*3/4 || v.UsedBytes+v.FreeBytes < size/2 {
			return fmt.Errorf("it shows %+v", v)
		}
		return Contains("it", out, nil)
	})
}
