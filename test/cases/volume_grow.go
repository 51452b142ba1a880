package cases

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	addBothStyles("volume-grow", managedKind{edit: withGrowingFS}, managedGrow)
}

// withFS sets the file system of the service's volume.
func withFS(fs string) edit {
	return func(c *cluster) {
		c.document = strings.Replace(c.document, `fs = "ext4"`, fmt.Sprintf("fs = %q", fs), 1)
		c.volumeSize = ackSize
	}
}

// withGrowingFS selects XFS if this machine does not allow ext4 to grow.
func withGrowingFS(c *cluster) {
	withFS("ext4")(c)
	if allowed, _ := unix.PrctlRetInt(unix.PR_CAPBSET_READ, unix.CAP_SYS_RESOURCE, 0, 0, 0); allowed == 0 {
		c.Logf("this machine lacks CAP_SYS_RESOURCE, without which Linux does not grow ext4: the volume has XFS. vm/kernel/grow grows ext4")
		withFS("xfs")(c)
	}
}

// volumeUse is services[].volume of `keepone status -o json`.
type volumeUse struct {
	SizeBytes, FileSystemBytes, UsedBytes, FreeBytes uint64
}

const mib = 1 << 20

// awaitVolume waits until the status shows a volume of the size, and a file system that fills it.
func (c *cluster) awaitVolume(ctx context.Context, size uint64) error {
	return await(ctx, 2*time.Minute, fmt.Sprintf("a volume of %d MiB in the status", size/mib), func() error {
		var s struct{ Services []struct{ Volume volumeUse } }
		out, err := c.keepone(ctx, c.anyUp(), look...)
		if err != nil {
			return err
		}
		if err := json.NewDecoder(strings.NewReader(out)).Decode(&s); err != nil || len(s.Services) == 0 {
			return fmt.Errorf("read status: %w", err)
		}
		if v := s.Services[0].Volume; v.SizeBytes != size || v.FileSystemBytes < size*3/4 || v.UsedBytes+v.FreeBytes < size/2 {
			return fmt.Errorf("it shows %+v", v)
		}
		return contains("it", out, nil)
	})
}

// managedGrow grows the volume of a service that Pacemaker manages, while its front-end is written to.
// Then Pacemaker moves the service after its image grew alone, as after an interruption.
func managedGrow(ctx context.Context, m *managed) error {
	before, err := m.stand(ctx)
	if err != nil {
		return err
	}
	_, written, err := m.writing(ctx)
	if err != nil {
		return err
	}
	out, err := m.keepone(ctx, m.anyUp(before.node), "volume", "grow", service, "--size", "640M")
	if err := errors.Join(err, contains("volume grow", out, []string{"have grown from 320 MiB to 640 MiB"}), m.awaitVolume(ctx, 640*mib), written()); err != nil {
		return err
	}
	after, err := m.stand(ctx)
	if err == nil && after != before {
		err = fmt.Errorf("the service was %s, and is %s", before, after)
	}
	if err != nil {
		return err
	}
	if _, err := m.RBD(ctx, "resize", lab.Pool+"/one", "--size", "900M", "--no-progress"); err != nil {
		return err
	}
	if _, err := m.keepone(ctx, before.node, "switchover", service, "--to", m.anyUp(before.node).Name, "--yes"); err != nil {
		return err
	}
	return errors.Join(m.awaitManaged(ctx, managedBound), m.awaitVolume(ctx, 900*mib), m.nothingShot())
}
