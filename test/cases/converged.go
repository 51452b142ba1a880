package cases

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("converged/nodes-lost", kind{spread: true, timing: lab.CephDefaults}, nodesLost)
	add("converged/no-right", kind{spread: true, timing: lab.CephDefaults, edit: limitsByDefault}, noRight)
}

// nodesLost loses a node that runs a monitor and an OSD: first one that only holds data, then the
// holder. Ceph has its default timing. Each time keepone tells it that the node is off, so that it does not
// wait for the node's OSD. The front-end is neither restarted for the first loss, nor does a start fail
// while the monitors elect.
func nodesLost(ctx context.Context, c *cluster) error {
	if _, err := loseBystander(ctx, c); err != nil {
		return fmt.Errorf("lose a node that only holds data: %w", err)
	}
	if err := errors.Join(c.awaitCandidates(ctx, formLimit), c.awaitSettled(ctx)); err != nil {
		return err
	}
	f, err := c.failOver(ctx, time.Minute, powerCut)
	if err != nil {
		return err
	}
	c.Logf("%s → %s in %.2f s, event %+v", f.From.Name, f.To.Name, f.took().Seconds(), f.Event)
	return errors.Join(nothingLost(f.Verdict), c.awaitDead(ctx, f.From), c.neverFailed(ctx, f.To))
}

// loseBystander cuts the power of a node that neither leads nor holds the service, and powers it on
// again. It returns for how long the front-end's clients got no answer.
func loseBystander(ctx context.Context, c *cluster) (sample, error) {
	if err := c.awaitSettled(ctx); err != nil {
		return sample{}, err
	}
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return sample{}, err
	}
	s, err := c.status(ctx, holder)
	if err != nil {
		return sample{}, err
	}
	n := c.anyUp(holder, c.named(s.Leader))
	client := c.Client(ctx, c.address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), 5*time.Second); err != nil {
		return sample{}, err
	}
	began := time.Now()
	if err := errors.Join(n.PowerCut(ctx), c.awaitDead(ctx, n)); err != nil {
		return sample{}, err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), time.Minute); err != nil {
		return sample{}, err
	}
	client.Stop()
	v, err := client.Verify(ctx)
	return sample{Value: client.GapAround(began).Length().Seconds()},
		errors.Join(err, nothingLost(v), n.PowerOn(ctx), c.awaitOnline(ctx, formLimit))
}

// noRight takes the right to mark OSDs down away. Ceph then notices the loss by itself. The front-end
// comes back as soon as Ceph answers, and no start fails.
func noRight(ctx context.Context, c *cluster) error {
	if err := c.SetCaps(ctx, lab.CephUser, "mon", "profile rbd", "osd", "profile rbd"); err != nil {
		return err
	}
	if err := c.awaitSettled(ctx); err != nil {
		return err
	}
	t, err := c.failOver(ctx, 90*time.Second, powerCut)
	if err != nil {
		return err
	}
	return errors.Join(nothingLost(t.Verdict), c.neverFailed(ctx, t.To))
}

// limitsByDefault gives a start the time that it has on a real cluster. It may wait for Ceph for half of that.
func limitsByDefault(c *cluster) {
	c.document = strings.Replace(c.text(), "start_limit = \"30s\"\n", "", 1)
}

// awaitDead waits until Ceph was told that the OSD of a node is dead. Ceph itself never decides that.
func (c *cluster) awaitDead(ctx context.Context, n *lab.Node) error {
	return await(ctx, formLimit, fmt.Sprintf("the OSD of %s to be dead for Ceph", n.Name), func() error {
		text, err := c.Ceph(ctx, "osd", "dump", "--format", "json")
		if err != nil {
			return err
		}
		var dump struct {
			OSDs []struct {
				OSD  int `json:"osd"`
				Dead int `json:"dead_epoch"`
			} `json:"osd_xinfo"`
		}
		if err := json.Unmarshal([]byte(text), &dump); err != nil {
			return fmt.Errorf("read Ceph's OSDs: %w", err)
		}
		for _, osd := range dump.OSDs {
			if osd.OSD == n.Index-1 && osd.Dead > 0 {
				return nil
			}
		}
		return fmt.Errorf("%+v", dump.OSDs)
	})
}

// neverFailed returns an error if the history has a failed start or run.
func (c *cluster) neverFailed(ctx context.Context, n *lab.Node) error {
	events, err := c.history(ctx, n)
	if err != nil {
		return err
	}
	for _, e := range events {
		if e.Kind == "failed" {
			return fmt.Errorf("the history has a failure: %+v", e)
		}
	}
	return nil
}
