package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// AwaitCandidates waits until every running node without the service could take it.
func (c *Cluster) AwaitCandidates(ctx context.Context, bound time.Duration) error {
	return Await(ctx, bound, "every other node ready to take over", func() error {
		s, err := c.Status(ctx, c.AnyUp())
		if err != nil {
			return err
		}
		if !s.Seen.FromLeader || len(s.Services) == 0 { // a node that has just booted has no status yet, or an old one
			return errors.New("the leader is not heard yet")
		}
		for _, svc := range s.Services {
			if len(svc.Next) < c.countUp()-1 {
				return fmt.Errorf("only %v could take %s", svc.Next, svc.Name)
			}
		}
		return nil
	})
}

// Await repeats ok until it succeeds, and returns its last error otherwise. It pauses for longer
// than ok takes: an emulated machine would have no time for anything else.
func Await(ctx context.Context, bound time.Duration, what string, ok func() error) error {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	for {
		began := time.Now()
		err := ok()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s within %s: %w", what, bound, err)
		case <-time.After(lab.PollInterval(time.Since(began))):
		}
	}
}

// AwaitOnline waits until every running node is online.
func (c *Cluster) AwaitOnline(ctx context.Context, bound time.Duration) error {
	return Await(ctx, bound, "every node online", func() error {
		s, err := c.Status(ctx, c.AnyUp())
		if err != nil {
			return err
		}
		online := 0
		for _, n := range s.Nodes {
			if n.State == "online" {
				online++
			}
		}
		voters := 0
		for _, n := range s.Nodes {
			if n.Voter {
				voters++
			}
		}
		up := c.countUp()
		odd := up - (up+1)%2 // a second voter would not make two nodes safer
		if online < up || !s.Quorum || voters < min(up, 5) && voters%2 == 0 || voters < min(odd, 3) {
			return fmt.Errorf("%d of %d online, %d voters, quorum %v", online, up, voters, s.Quorum)
		}
		return nil
	})
}

// AwaitRunning waits until the service runs and answers.
func (c *Cluster) AwaitRunning(ctx context.Context, bound time.Duration) error {
	if err := Await(ctx, bound, "service running", func() error {
		_, _, err := c.Holder(ctx, c.AnyUp())
		return err
	}); err != nil {
		return err
	}
	_, err := lab.AwaitAnswer(ctx, c.Address, Session, bound)
	return err
}

// AwaitHolder waits until the service runs and answers on another node than not.
func (c *Cluster) AwaitHolder(ctx context.Context, bound time.Duration, not *lab.Node) (*lab.Node, error) {
	var found *lab.Node
	err := Await(ctx, bound, "service on another node than "+not.Name, func() error {
		n, _, err := c.Holder(ctx, c.AnyUp(not))
		if err == nil && n == not {
			err = fmt.Errorf("still on %s", not.Name)
		}
		found = n
		return err
	})
	return found, err
}

// AwaitAnew waits until the service runs with a newer grant than the given one. It does not query
// the named nodes.
func (c *Cluster) AwaitAnew(ctx context.Context, bound time.Duration, epoch uint64, not ...*lab.Node) error {
	return Await(ctx, bound, "service running again at a higher epoch", func() error {
		_, now, err := c.Holder(ctx, c.AnyUp(not...))
		if err == nil && now <= epoch {
			err = fmt.Errorf("still at epoch %d", now)
		}
		return err
	})
}

// AwaitSettled waits until the holder no longer leads and the other nodes can take over.
func (c *Cluster) AwaitSettled(ctx context.Context) error {
	return Await(ctx, FormLimit, "leader apart from holder", func() error {
		s, err := c.Status(ctx, c.AnyUp())
		if err != nil {
			return err
		}
		for _, svc := range s.Services {
			if svc.Holder == s.Leader {
				return fmt.Errorf("%s leads and holds", s.Leader)
			}
		}
		return nil
	})
}

// Pass waits, to give time to what must not happen.
func Pass(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// SaidBound is how soon status must report a problem with storage: two checks and one timeout of
// Ceph.
const SaidBound = 20 * time.Second

const TakeoverBound = 30 * time.Second

// AwaitDead waits until Ceph was told that the OSD of a node is dead. Ceph itself never decides that.
func (c *Cluster) AwaitDead(ctx context.Context, n *lab.Node) error {
	return Await(ctx, FormLimit, fmt.Sprintf("the OSD of %s to be dead for Ceph", n.Name), func() error {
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

// AwaitContained waits until a node that was suspended has no process of the service.
func (c *Cluster) AwaitContained(ctx context.Context, n *lab.Node) error {
	return Await(ctx, 8*time.Second, "containment on "+n.Name, func() error {
		if Populated(n) {
			return errors.New("the cgroup is populated")
		}
		return nil
	})
}

// InTurn runs steps until one fails.
func InTurn(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
