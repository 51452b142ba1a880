package volume

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// managedGrow grows the volume of a service that Pacemaker manages, while its front-end is written to.
// Then Pacemaker moves the service after its image grew alone, as after an interruption.
func managedGrow(ctx context.Context, m *pcmk.Managed) error {
	before, err := m.Stand(ctx)
	if err != nil {
		return err
	}
	_, written, err := m.Writing(ctx)
	if err != nil {
		return err
	}
	out, err := m.Keepone(ctx, m.AnyUp(before.Node), "volume", "grow", harness.Service, "--size", "640M")
	if err := errors.Join(err, harness.Contains("volume grow", out, []string{"have grown from 320 MiB to 640 MiB"}), m.AwaitVolume(ctx, 640*harness.MiB), written()); err != nil {
		return err
	}
	after, err := m.Stand(ctx)
	if err == nil && after != before {
		err = fmt.Errorf("the service was %s, and is %s", before, after)
	}
	if err != nil {
		return err
	}
	if _, err := m.RBD(ctx, "resize", lab.Pool+"/one", "--size", "900M", "--no-progress"); err != nil {
		return err
	}
	if _, err := m.Keepone(ctx, before.Node, "switchover", harness.Service, "--to", m.AnyUp(before.Node).Name, "--yes"); err != nil {
		return err
	}
	return errors.Join(m.AwaitManaged(ctx, pcmk.Bound), m.AwaitVolume(ctx, 900*harness.MiB), pcmk.NothingShot(m.Cluster))
}
